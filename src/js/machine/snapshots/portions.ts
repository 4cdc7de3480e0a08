// Shares the event loop between a snapshot or a digest and the application's own requests. The node waits only for
// APP_TIMEOUT_MS, so the work must also finish in a busy process.

import { nextTurn, nowMs } from '../../client/clock.ts'

/** A slice of work lasts this many times as long as the turn of the event loop before it. */
const sliceFactor = 3
const shortestSliceMs = 10
/** One long pause of the application must not cause a second one. */
const longestSliceMs = 250
/** Commands wait while a snapshot writes this much, for some tens of milliseconds. */
const firstBytes = 1024 * 1024

/** Yields the bytes of each slice of work. */
export async function* inSlices(portions: Iterable<string>): AsyncGenerator<Buffer> {
  let sliceEndMs = nowMs() + shortestSliceMs
  let parts: Buffer[] = []
  for (const text of portions) {
    parts.push(Buffer.from(text))
    if (nowMs() < sliceEndMs) continue
    yield Buffer.concat(parts)
    parts = []
    const pausedAtMs = nowMs()
    await nextTurn()
    const turnMs = nowMs() - pausedAtMs
    sliceEndMs = nowMs() + Math.min(Math.max(sliceFactor * turnMs, shortestSliceMs), longestSliceMs)
  }
  yield Buffer.concat(parts)
}

/**
 * Gives snapshots to the hooks. A failure before the first part reaches the node with its message. After it, the stream
 * only breaks off. So a small state is written before its first part, and so is the next one after such a failure.
 */
export class SnapshotStreams {
  #hasBrokenOff = false

  async open(portions: Iterable<string>): Promise<AsyncIterable<Buffer>> {
    const slices = inSlices(portions)
    const first: Buffer[] = []
    for (let sizeBytes = 0; sizeBytes < firstBytes || this.#hasBrokenOff; ) {
      const { done, value } = await slices.next()
      if (done) break
      first.push(value)
      sizeBytes += value.length
    }
    this.#hasBrokenOff = false
    return this.#stream(first, slices)
  }

  async *#stream(first: readonly Buffer[], rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    try {
      yield* first
      yield* rest
    } catch (error) {
      this.#hasBrokenOff = error instanceof TypeError || error instanceof RangeError
      throw error
    }
  }
}
