// Proposes an empty command when a timer is due and no other command comes. Timers run only by the timestamps of the
// log, so a wrong clock here can make them late, but never early.

import { backoffMs } from '../client/calls/retries.ts'
import { nowMs } from '../client/clock.ts'
import { Chore, idle } from './chore.ts'
import { tick } from './log-commands.ts'
import { type MachineParts, takeOverMs } from './parts.ts'

export class Alarm {
  readonly #parts: MachineParts
  readonly #chore: Chore
  #dueMs = idle
  #lastTimestampMs = 0
  /** The time of the cluster is at least this much after the monotonic clock. */
  #offsetMs = Number.NEGATIVE_INFINITY
  /** Counts the empty commands that came too early for the same timer, because this clock is ahead. */
  #earlyTicks = 0

  constructor(parts: MachineParts) {
    this.#parts = parts
    this.#chore = new Chore(() => this.#step(), parts.report)
  }

  /** Whether a timer is due that has not run. */
  get isDue(): boolean {
    return this.#dueMs <= this.#clusterTimeMs()
  }

  /** Call it after each command. */
  applied(timestampMs: number): void {
    if (timestampMs !== this.#lastTimestampMs) this.#offsetMs = Math.max(this.#offsetMs, timestampMs - nowMs())
    this.#lastTimestampMs = timestampMs
    if (this.#dueMs !== (this.#parts.replica.contents?.timers.nextDueMs ?? idle)) this.plan()
  }

  /** Call it after a restore, and after a change of leadership. */
  plan(): void {
    this.#dueMs = this.#parts.replica.contents?.timers.nextDueMs ?? idle
    this.#earlyTicks = 0
    this.#chore.runIn(this.#waitMs())
  }

  stop(): void {
    this.#chore.stop()
  }

  /** An estimate. The timestamps of commands correct a clock that is slower than the leader's. */
  #clusterTimeMs(): number {
    return Math.max(Date.now(), nowMs() + this.#offsetMs)
  }

  #waitMs(): number {
    return this.#dueMs - this.#clusterTimeMs() + (this.#parts.isLeader() ? 0 : takeOverMs)
  }

  async #step(): Promise<number> {
    const { client, isLeader } = this.#parts
    // During a replay, this instance sees timers that have run long ago.
    if (this.#waitMs() <= 0 && !isLeader()) await client.barrier()
    if (this.#waitMs() > 0) return this.#waitMs()
    const dueMs = this.#dueMs
    await client.propose(tick)
    return this.#dueMs === dueMs ? 5 * backoffMs(this.#earlyTicks++, null, 1) : this.#waitMs()
  }
}
