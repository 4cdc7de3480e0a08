// An application whose state shows everything that a command came with: its index, version and time.

import type { ApplicationHooks, ApplyAnswer } from '../../../src/server/delivery/hooks.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { Random } from '../world/random.ts'
import type { Owner, World } from '../world/world.ts'
import { Database } from './database.ts'
import { maxBatchCommands } from './machine.ts'

const lost = { type: 'failed', kind: 'unavailable', reason: 'the answer was lost', retryAfterMs: 100 } as const

export class Ledger extends Database {
  release = 1
  /** Share of the batches at which it restarts without its state, or whose answer is lost. */
  faultShare = 0
  /** It answers with an error to each batch with this command. */
  failsOn = 0
  restores = 0
  #restoredVersion = 0
  readonly #world: World
  readonly #random: Random

  constructor(world: World, name: string) {
    super(world)
    this.#world = world
    this.#random = world.random(`ledger of ${name}`)
  }

  override reset(): void {
    super.reset()
    this.#restoredVersion = 0
  }

  override hooksFor(owner: Owner): ApplicationHooks {
    const hooks = super.hooksFor(owner)
    const machine = () => ({ version: this.release, deterministic: true, digest: false })
    return {
      ...hooks,
      get description() {
        return { machine: machine(), problem: null }
      },
      apply: (after, commands, versionAt = () => 0) =>
        new Promise(
          (resolve) => void this.#world.after(owner, 5, () => resolve(this.#take(after, commands, versionAt))),
        ),
      restore: (state) => {
        this.restores++
        this.#restoredVersion = state.version ?? 0
        return hooks.restore(state)
      },
    }
  }

  #take(after: number, commands: readonly Entry[], versionAt: (index: number) => number): ApplyAnswer {
    if (commands.length > maxBatchCommands) this.#world.violated('batches have a limit', `${commands.length} commands`)
    if (this.#random.chance(this.faultShare / 4)) this.reset()
    if (after !== this.position) return { type: 'elsewhere', position: this.position }
    if (versionAt(commands[0]?.index ?? 0) < this.#restoredVersion)
      this.#world.violated('versions only rise', `A state of version ${this.#restoredVersion} gets an older command`)
    if (commands.some(({ index }) => index === this.failsOn)) return { ...lost, reason: 'it answered 500' }
    const poison = commands.find(({ payload }) => String(payload) === '"poison"')
    if (poison !== undefined) return { type: 'rejected', index: poison.index, reason: 'it is poison' }
    const lines = commands.map(
      ({ index, timestampMs, payload }) => `${index} v${versionAt(index)} ${timestampMs} ${payload}`,
    )
    this.writes = new Set([...this.writes, ...lines])
    this.position = commands.at(-1)?.index ?? after
    if (this.#random.chance(this.faultShare)) return lost
    return { type: 'applied', results: lines.map((line) => JSON.stringify(line)) }
  }
}
