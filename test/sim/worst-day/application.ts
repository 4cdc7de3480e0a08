// The application beside one node, as hooks or as a listener. Its rows show all that a command came with: index, time
// and version. Invariant: it never gets a command on top of rows from another history, or after an untold gap.

import type { ApplicationHooks, ApplyAnswer } from '../../../src/server/delivery/hooks.ts'
import type { ListenerOutcome } from '../../../src/server/delivery/http/answers.ts'
import { undescribed } from '../../../src/server/delivery/release/machine.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { maxBatchCommands } from '../clusters/machine.ts'
import type { Call, Probing, SimHook } from '../listeners/probes.ts'
import type { Random } from '../world/random.ts'
import type { Owner, World } from '../world/world.ts'
import { type Era, poison, type Row, rowOf, textOf } from './era.ts'
import type { Receiver } from './plan.ts'

const failure = (reason: string) => ({ type: 'failed', kind: 'unavailable', reason, retryAfterMs: 100 }) as const

interface Surroundings {
  readonly world: World
  readonly receiver: Receiver
  readonly probing: Probing
  readonly era: Era
}

export class Application {
  rows: readonly Row[] = []
  release = 1
  /** It takes no commands, so it lags. */
  isDown = false
  /** Share of the batches whose answer is lost. */
  lossShare = 0
  /** It answers with an error to each batch with this command. */
  failsOn = 0
  /** The poison that it has last been offered. */
  refused = 0
  restores = 0
  /** A listener without a timestamp names this one for this position, because its operator has told it to. */
  vouched: Pick<Row, 'index' | 'timestampMs'> | null = null
  /** A listener without a position may be told of a gap that begins before this position. */
  mayMissBefore = Number.POSITIVE_INFINITY
  readonly #around: Surroundings
  readonly #name: string
  readonly #random: Random

  constructor(around: Surroundings, name: string) {
    this.#around = around
    this.#name = name
    this.#random = around.world.random(`application of ${name}`)
  }

  get position(): number {
    return this.rows.at(-1)?.index ?? 0
  }

  get probing(): Probing {
    return this.#around.probing
  }

  /** An operator replaces its database. */
  load(rows: readonly Row[]): void {
    this.rows = rows
    this.vouched = null
    this.#tell(`gets a database at ${this.position}`)
  }

  hooksFor(owner: Owner): ApplicationHooks {
    const { lacksPositionHook, hasSnapshots, isMachine } = this.#around.receiver
    const machine = () => ({ version: this.release, deterministic: true, digest: false })
    const position = () => this.#answer(owner, () => this.position)
    return {
      position: lacksPositionHook ? () => this.#answer(owner, () => 404).then(position) : position,
      get description() {
        return isMachine ? { machine: machine(), problem: null } : undescribed
      },
      isReconnected: false,
      digest: () => Promise.reject(new Error('no digest is offered')),
      apply: (after, commands, versionAt) => this.#answer(owner, () => this.#apply(after, commands, versionAt)),
      snapshot: () =>
        this.#answer(owner, () => (hasSnapshots ? { position: this.position, body: bodyOf(this.rows) } : null)),
      restore: async ({ body, version }) => {
        if (!hasSnapshots) return { type: 'not-offered' }
        const parts: Uint8Array[] = []
        for await (const part of body) parts.push(Buffer.from(part))
        return this.#answer(owner, () => this.#restore(JSON.parse(Buffer.concat(parts).toString()), version))
      },
      close: async () => {},
    }
  }

  hookFor(owner: Owner): SimHook {
    return { post: (call) => this.#answer(owner, () => this.#listen(call)) }
  }

  /** The node may die after the request has taken effect. */
  #answer<T>(owner: Owner, act: () => T): Promise<T> {
    const { world } = this.#around
    return new Promise((resolve) => {
      world.after(owner, 2, () => {
        const answer = act()
        world.after(owner, 2, () => resolve(answer))
      })
    })
  }

  #restore(rows: readonly Row[], version: number | undefined) {
    const { era, world } = this.#around
    this.restores++
    this.load(rows)
    this.#check()
    const [last, next] = [rows.at(-1)?.version ?? 1, era.rows[rows.length]?.version ?? this.release]
    if (version !== undefined && (version < last || version > next))
      world.violated('a state keeps its version', `${this.#name} gets version ${version}, not ${last} to ${next}`)
    return { type: 'restored' } as const
  }

  #apply(after: number, commands: readonly Entry[], versionAt?: (index: number) => number): ApplyAnswer {
    if (after !== this.position) return { type: 'elsewhere', position: this.position }
    const rows = commands.map((command) => rowOf(command, versionAt?.(command.index)))
    return this.#take(rows) ?? { type: 'applied', results: rows.map((row) => JSON.stringify(textOf(row))) }
  }

  #listen({ after, isMissed, commands, through }: Call): ListenerOutcome {
    const { receiver, era, world } = this.#around
    const { position } = this
    const last = receiver.hasTimestamp ? this.rows.at(-1) : this.vouched
    this.#tell(`is at ${position}, and gets ${commands.length} commands after ${after}${isMissed ? ', missed' : ''}`)
    if (receiver.hasPosition && after !== position)
      return { type: 'elsewhere', position, ...(last?.index === position && { timestampMs: last.timestampMs }) }
    if (!receiver.hasPosition && isMissed && !this.isDown) {
      // It rebuilds its rows from another source, as the manual demands.
      this.load(era.rows.filter(({ index }) => index <= through))
      if (this.position > position && position >= this.mayMissBefore)
        world.violated('a listener continues from any kept command', `${this.#name} is told of a gap after ${position}`)
    }
    const refusal = this.#take(commands.map((command) => rowOf(command)))
    return refusal?.type === 'rejected' ? failure('it answered 500') : (refusal ?? { type: 'acknowledged' })
  }

  /** Null: the answer is a success. Without a position, it recognises a repeat by its index. */
  #take(rows: readonly Row[]) {
    if (rows.length > maxBatchCommands) this.#around.world.violated('batches have a limit', `${rows.length} commands`)
    if (this.isDown) return failure('it is down')
    if (rows.some(({ index }) => index === this.failsOn)) return failure('it answered 500')
    const refused = rows.find(({ json }) => json === poison)
    if (refused !== undefined) {
      this.refused = refused.index
      return { type: 'rejected', index: refused.index, reason: 'it is poison' } as const
    }
    this.rows = [...this.rows, ...rows.filter(({ index }) => index > this.position)]
    this.#tell(`takes ${rows.map(({ index }) => index)}`)
    this.#check()
    return this.#random.chance(this.lossShare) ? failure('the answer was lost') : null
  }

  #check(): void {
    const { era, world } = this.#around
    if (era.beginsWith(this.rows)) return
    const wanted = era.rows
    const at = this.rows.findIndex((row, at) => textOf(row) !== textOf(wanted[at]))
    const difference = `${textOf(this.rows[at])} where the history has ${textOf(wanted[at])}`
    world.violated('an application has the commands of its history', `${this.#name} has ${difference}`)
  }

  #tell(what: string): void {
    this.#around.world.tell(this.#name, `app   ${what}`)
  }
}

async function* bodyOf(rows: readonly Row[]): AsyncGenerator<Uint8Array> {
  yield Buffer.from(JSON.stringify(rows))
}
