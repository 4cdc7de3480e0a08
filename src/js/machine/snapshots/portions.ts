// Shares the event loop between a snapshot or a digest and the application's own requests. The node waits only for
// APP_TIMEOUT_MS, so the work must also finish in a busy process.

import { after, nextTurn, nowMs } from '../../client/clock.ts'

/**
 * A slice of work lasts this many times as long as the application's turn before it. Requests pile up during a slice
 * and lengthen the next turn, so the urgent factor can make slices grow to their limit.
 */
const sliceFactors = { patient: 0.25, urgent: 3 }
/** A request needs several turns, and Node accepts only one connection in each. */
const shortestSliceMs = 1
/** One long pause of the application must not cause a second one. */
const longestSliceMs = 250
/** After a turn that has served requests, patient work rests. The node may need the same core to answer them. */
const restMs = 2
const idleTurnMs = 0.5

/** The time of all slices in this process. Two snapshots must not take each other for a busy application. */
let workedMs = 0

/** Yields the bytes of each slice of work. */
export async function* inSlices(portions: Iterable<string>, isUrgent: () => boolean): AsyncGenerator<Buffer> {
  let startMs = nowMs()
  let sliceMs = shortestSliceMs
  let parts: Buffer[] = []
  for (const text of portions) {
    parts.push(Buffer.from(text))
    if (nowMs() < startMs + sliceMs) continue
    workedMs += nowMs() - startMs
    yield Buffer.concat(parts)
    parts = []
    const otherMsBefore = nowMs() - workedMs
    await nextTurn()
    const turnMs = nowMs() - workedMs - otherMsBefore
    const factor = isUrgent() ? sliceFactors.urgent : sliceFactors.patient
    sliceMs = Math.min(Math.max(factor * turnMs, shortestSliceMs), longestSliceMs)
    if (turnMs > idleTurnMs && sliceMs === shortestSliceMs) await new Promise<void>((end) => after(restMs, end))
    startMs = nowMs()
  }
  yield Buffer.concat(parts)
}
