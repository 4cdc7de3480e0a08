// Frees the empty outboxes of a machine that has many, and deletes the keys with their marks.

import { machineLimits } from '../../common/machine-limits.ts'
import { nowMs } from '../client/clock.ts'
import { Chore, idle } from './chore.ts'
import type { LogCommand } from './log-commands.ts'
import { type Mark, markPrefix } from './outbox.ts'
import type { MachineParts } from './parts.ts'

const manyOutboxes = machineLimits.queues / 2
/** A freed outbox that is used again costs three entries in the log. */
const pauseAfterSweepMs = 60_000
const askAgainMs = 5000

export class OutboxSweeper {
  readonly #parts: MachineParts
  readonly #chore: Chore
  #pausedUntilMs = 0

  constructor(parts: MachineParts) {
    this.#parts = parts
    this.#chore = new Chore(() => this.#step(), parts.report)
  }

  wake(): void {
    if (this.#hasMany) this.#chore.runIn(this.#pausedUntilMs - nowMs())
  }

  stop(): void {
    this.#chore.stop()
  }

  get #hasMany(): boolean {
    const { replica } = this.#parts
    return !replica.isDamaged && (replica.contents?.outboxes.size ?? 0) >= manyOutboxes
  }

  async #step(): Promise<number> {
    const { client, replica, catchUp, isLeader } = this.#parts
    if (!this.#hasMany || !isLeader()) return idle
    if (nowMs() < this.#pausedUntilMs) return this.#pausedUntilMs - nowMs()
    this.#pausedUntilMs = nowMs() + askAgainMs
    await catchUp()
    const hasEmpty = [...(replica.contents?.outboxes.values() ?? [])].some(({ jobs }) => jobs.length === 0)
    if (!this.#hasMany || !hasEmpty) return 0
    await client.propose({ machine: 'free-outboxes' } satisfies LogCommand)
    if (!this.#hasMany) this.#pausedUntilMs = nowMs() + pauseAfterSweepMs
    await this.#deleteMarks()
    return 0
  }

  /**
   * The keys are read first. An outbox that begins later writes its key again, which fails the condition. A key that
   * stays after an error does no harm, and goes with the next sweep.
   */
  async #deleteMarks(): Promise<void> {
    const { client, replica, catchUp } = this.#parts
    const marks = await Array.fromAsync(client.kv.list<Mark | null>({ prefix: markPrefix }))
    await catchUp()
    const { outboxes, firstCount = 0 } = replica.contents ?? {}
    const freed = marks.filter(
      ({ key, value }) => Number(value?.count) < firstCount && !outboxes?.has(key.slice(markPrefix.length)),
    )
    await Promise.all(
      freed.map(({ key, modifiedIndex }) =>
        client.transaction({ if: [{ key, modifiedIndex }], then: [{ delete: key }] }),
      ),
    )
  }
}
