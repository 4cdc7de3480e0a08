// How much time a drain has skipped, and how much of that a job's due time does not know of.
//
// After a skip of 7 days, a delay of 6 days ends on day 13, and so does the date of day 13. The node shows only a due
// time for both, so the kind is told from the digits. People add round durations to a reading of the clock, and the
// time that was skipped before that reading is missing from the sum.

import { performance } from 'node:perf_hooks'
import { nowMs } from '../client/clock.ts'

const minuteMs = 60_000
/** A smaller unit would take more random delays for dates. */
const roundMs = 5 * minuteMs

export class TimeSkips {
  readonly #skips: { readonly atMs: number; readonly totalMs: number }[] = []

  get totalMs(): number {
    return this.#skips.at(-1)?.totalMs ?? 0
  }

  skipTo(dueMs: number): void {
    const atMs = unixMs()
    this.#skips.push({ atMs, totalMs: Math.max(this.totalMs, dueMs - atMs) })
  }

  /** The skipped time to add to the due time of a job that has not started. */
  before(untilMs: number, addedMs: number): number {
    const delayMs = untilMs - addedMs
    const isDelay = delayMs % (delayMs < 60 * minuteMs ? 1000 : minuteMs) === 0
    const isFromCalendar = untilMs % minuteMs === 0
    if (isDelay) return this.totalMs
    if (isFromCalendar) return 0
    // The last moment that lies a round duration before the due time. The second allows for the node's clock.
    const readMs = untilMs - Math.ceil((untilMs - unixMs() - 1000) / roundMs) * roundMs
    if (readMs < performance.timeOrigin) return untilMs % 1000 === 0 ? 0 : this.totalMs
    return this.#skips.findLast(({ atMs }) => atMs <= readMs)?.totalMs ?? 0
  }
}

/** `Date` may be faked. */
function unixMs(): number {
  return Math.floor(performance.timeOrigin + nowMs())
}
