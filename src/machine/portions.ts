// Shares the event loop between a snapshot or a digest and the application's own requests. The hooks apply no command
// meanwhile, and the node waits only for APP_TIMEOUT_MS, so the work must also finish in a busy process.

import { nextTurn, nowMs } from '../client/clock.ts'

/** A slice of work lasts this many times as long as the turn of the event loop before it. */
const sliceFactor = 3
const shortestSliceMs = 10
/** One long pause of the application must not cause a second one. */
const longestSliceMs = 250

export async function takePortions(portions: Iterable<string>, take: (text: string) => void): Promise<void> {
  let sliceEndMs = nowMs() + shortestSliceMs
  for (const text of portions) {
    if (text !== '') take(text)
    const pausedAtMs = nowMs()
    if (pausedAtMs < sliceEndMs) continue
    await nextTurn()
    const turnMs = nowMs() - pausedAtMs
    sliceEndMs = nowMs() + Math.min(Math.max(sliceFactor * turnMs, shortestSliceMs), longestSliceMs)
  }
}
