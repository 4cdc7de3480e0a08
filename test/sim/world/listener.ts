// A simulated listener. It may be slow or down, and lose answers. It checks that commands come in order, that `after`
// names the previous one, and that none is left out without `missed` or without a reason.

import { since } from '../../../src/base/cluster-version.ts'
import type { ListenerOutcome } from '../../../src/delivery/answers.ts'
import type { ListenerHook, ListenerRequest } from '../../../src/delivery/listener/listener.ts'
import type { Invariants } from '../invariants/invariants.ts'
import type { Profile } from '../profile.ts'
import type { Random } from './random.ts'
import type { Owner, World } from './world.ts'

const unavailable: ListenerOutcome = { type: 'failed', kind: 'unavailable', reason: 'it is down', retryAfterMs: null }

interface Surroundings {
  readonly world: World
  readonly invariants: Invariants
  readonly profile: Profile
}

export class SimListener {
  /** The newest command that it has taken. */
  position = 0
  /** Whether a request has left out commands. */
  hasMissed = false
  /** Its node's disk went back, so that node may need a snapshot that is ahead of this listener. */
  hasLostLog = false
  isDown = false
  delayMs = 0.2
  failureChance = 0
  readonly #around: Surroundings
  readonly #random: Random
  readonly #name: string

  constructor(around: Surroundings, name: string) {
    this.#around = around
    this.#name = name
    this.#random = around.world.random(`listener ${name}`)
  }

  /**
   * It must get every command, unless a disk is full, its node's disk went back, or the members change. A day's
   * absence is such a change.
   */
  get mayMiss(): boolean {
    const {
      profile: { faults, fleet },
      invariants,
    } = this.#around
    if (this.hasLostLog || invariants.hasEverDeparted(this.#name)) return true
    return fleet !== null || faults.has('full-disk') || faults.has('membership')
  }

  /** Its position is durable. */
  restart(): void {}

  heal(): void {
    this.isDown = false
    this.delayMs = 0.2
    this.failureChance = 0
  }

  /** What an operator does when the status says this. Where no gap is allowed, the listener stays blocked. */
  followAdvice(blocked: string | null | undefined): void {
    if (this.mayMiss && blocked?.includes('set its position to 0 to accept the gap')) this.position = 0
  }

  hookFor(owner: Owner): ListenerHook {
    const { world } = this.#around
    const latencyMs = () => this.delayMs * (0.5 + this.#random.exponential(0.5))
    return {
      post: (request) =>
        new Promise((resolve) => {
          world.after(world.nature, latencyMs(), () => {
            const outcome = this.#take(request)
            world.after(owner, latencyMs(), () => resolve(outcome))
          })
        }),
      close: async () => {},
    }
  }

  #take(request: ListenerRequest): ListenerOutcome {
    const { after, isMissed, commands } = request
    this.#checkOrder(request)
    if (this.isDown || this.#random.chance(this.failureChance)) return unavailable
    if (after > this.position) {
      this.hasMissed = true
      const gap = `is at ${this.position}, and gets the commands after ${after}`
      if (!isMissed) this.#violated('a listener is told of each gap', gap)
      if (this.position > 0 && !this.mayMiss) this.#violated('the log is kept for listeners', gap)
    } else if (after < this.position && this.#around.profile.listener === 'strict') {
      return { type: 'elsewhere', position: this.position }
    }
    this.position = Math.max(this.position, commands.at(-1)?.index ?? 0)
    return this.#random.chance(this.failureChance) ? unavailable : { type: 'acknowledged' }
  }

  #checkOrder({ after, isMissed, commands }: ListenerRequest): void {
    const { invariants } = this.#around
    let previous = after
    for (const { index, term } of commands) {
      if (invariants.committed(index)?.entry.term !== term)
        this.#violated('state machine safety', `gets entry ${index} of term ${term}, which is not committed`)
      const wanted = invariants.lastTaken(index - 1)
      // A snapshot does not know the commands from before the cluster version of listeners.
      const mayBeUnknown =
        isMissed && previous === after && after < wanted && wanted < invariants.model.indexOfVersion(since.listeners)
      if (previous !== wanted && !mayBeUnknown)
        this.#violated('commands are delivered in order', `gets ${index} after ${previous}, not after ${wanted}`)
      previous = index
    }
  }

  #violated(invariant: string, message: string): void {
    this.#around.world.violated(invariant, `The listener of ${this.#name} ${message}`)
  }
}
