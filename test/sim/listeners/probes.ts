// Connects the production delivery to a simulated listener, with or without probes, and checks when a probe is sent.

import { ListenerDelivery } from '../../../src/server/delivery/listener/listener.ts'
import type { ListenerHook, ListenerOptions, ListenerRequest } from '../../../src/server/delivery/listener/parts.ts'
import type { ProbeSetting } from '../../../src/server/delivery/listener/probing.ts'
import { Random } from '../world/random.ts'
import type { World } from '../world/world.ts'
import { SimHealthCheck } from './health.ts'

/** Whether the listener takes probes, and whether its node has APP_HEALTH. */
export type Probing = 'no probes' | 'probes' | 'probes and a health check'

export function drawProbing(seed: number): Probing {
  return new Random(seed, 'probing').pick(['no probes', 'no probes', 'probes', 'probes', 'probes and a health check'])
}

/** A listener that saves its position answers 409, and so gets probes under `auto`. Only a plain one can know none. */
export function drawsAuto(seed: number, listener: string | null, probing: Probing): boolean {
  return (probing !== 'no probes' || listener === 'plain') && new Random(seed, 'auto').chance(0.7)
}

/** `isAuto`: the node has the default, and learns whether the listener takes probes. Otherwise its operator says so. */
export function probeSetting(probing: Probing, isAuto = false): ProbeSetting {
  return isAuto ? 'auto' : probing !== 'no probes'
}

export function isProbe({ commands }: ListenerRequest): boolean {
  return commands.length === 0
}

export interface Call extends ListenerRequest {
  /** The entry before the commands. For a probe, it is the last entry that the node has delivered or left out. */
  readonly through: number
}

export interface SimHook {
  post(call: Call): ReturnType<ListenerHook['post']>
}

interface Connection extends Omit<ListenerOptions, 'hook' | 'gate' | 'probes'> {
  readonly world: World
  readonly name: string
  readonly probing: Probing
  readonly isProbeAuto?: boolean | undefined
  readonly hook: SimHook
  readonly isDown: () => boolean
  readonly healthEveryMs: number
}

/** The delivery of one process of a node. */
export class WatchedDelivery extends ListenerDelivery {
  readonly #connection: Connection
  /** Whether the node has refused the listener's position, as one of another history. */
  readonly #hasRefused: () => boolean
  #commitIndex = 0
  #unanswered: ListenerRequest | null = null

  constructor(connection: Connection) {
    const { probing, clock, isDown, healthEveryMs, place } = connection
    let saved = place.load()
    super({
      ...connection,
      hook: { post: (request) => this.#post(request), close: async () => {} },
      place: {
        load: () => saved,
        save(now) {
          saved = now
          return place.save(now)
        },
      },
      gate: probing === 'probes and a health check' ? new SimHealthCheck(clock, isDown, healthEveryMs) : null,
      probes: probeSetting(probing, connection.isProbeAuto),
    })
    this.#connection = connection
    this.#hasRefused = () => saved.foreign > 0
  }

  override commit(index: number): void {
    this.#commitIndex = index
    super.commit(index)
  }

  #post(request: ListenerRequest): ReturnType<ListenerHook['post']> {
    const { world, name, probing, isProbeAuto, hook } = this.#connection
    const through = (request.commands[0]?.index ?? this.progress.deliveredIndex + 1) - 1
    if (this.#unanswered !== null) {
      const hasBoth = isProbe(request) !== isProbe(this.#unanswered)
      const invariant = hasBoth ? 'a probe never overlaps a batch' : 'a listener gets one request at a time'
      world.violated(invariant, `${name} sends a request before the last one has ended`)
    }
    if (isProbe(request) && !isProbeAuto) checkProbe(world, name, probing, request)
    // A listener at a position of another history must get no commands, so only a probe can show its new database.
    if (isProbe(request) && through < this.#commitIndex && !this.#hasRefused())
      world.violated('commands come before probes', `${name} has delivered ${through} of ${this.#commitIndex} entries`)
    this.#unanswered = request
    const answer = hook.post({ ...request, through })
    void answer.then(() => {
      this.#unanswered = null
    })
    return answer
  }
}

export function checkProbe(world: World, name: string, probing: Probing, { after }: ListenerRequest): void {
  if (probing === 'no probes') world.violated('only a listener that allows probes gets one', `${name} sends a probe`)
  if (after !== Number.MAX_SAFE_INTEGER) world.violated('a probe matches no position', `${name} names ${after}`)
}
