// Gives turns to many streams that have something to send, and keeps them to a small share of a busy node's time. A
// write to a socket costs about the same for one event as for a hundred, so a stream that waits becomes cheaper.

import { performance } from 'node:perf_hooks'
import { setTimeout } from 'node:timers/promises'

/** Streams that write in one turn of the event loop. Requests wait for that long. */
const streamsPerTurn = 16
const busyShare = 0.02
/** Saved time. It lets a change on a quiet node reach all streams without a pause. */
const maxCreditMs = 50
/** A garbage collection or a paused process during one turn must not stop the streams for long. */
const maxDebtMs = 8
const pauseMs = 10

export class FanOut {
  /** Waiting streams by topic. Topics take turns, so that a busy one does not hold back the others. */
  readonly #lines = new Map<string, (() => void)[]>()
  #isServing = false
  #creditMs = maxCreditMs
  #loop = performance.eventLoopUtilization()
  /** Whether the stream that came last had more than it could send in its turn. */
  #isBehind = false

  /** Resolves when the stream may send. It must write without waiting for anything else. */
  turn(topic: string, isBehind: boolean): Promise<void> {
    this.#isBehind = isBehind
    return new Promise((resolve) => {
      this.#lines.getOrInsert(topic, []).push(resolve)
      if (!this.#isServing) void this.#serve()
    })
  }

  async #serve(): Promise<void> {
    this.#isServing = true
    // The loop also visits a topic that it has moved to the end.
    for (const [topic, line] of this.#lines) {
      for (this.#earn(); this.#creditMs <= 0; this.#earn()) await setTimeout(pauseMs)
      const spentMs = await timeOf(() => {
        for (const resolve of line.splice(0, streamsPerTurn)) resolve()
      })
      this.#creditMs = Math.max(-maxDebtMs, this.#creditMs - spentMs)
      this.#loop = performance.eventLoopUtilization()
      this.#lines.delete(topic)
      if (line.length > 0) this.#lines.set(topic, line)
    }
    this.#isServing = false
  }

  /**
   * Besides their share, streams get spare time when other work takes less than a tenth of the time. Streams that are
   * behind gain nothing by waiting, and get it when other work takes less than half.
   */
  #earn(): void {
    const loop = performance.eventLoopUtilization()
    const [idleMs, activeMs] = [loop.idle - this.#loop.idle, loop.active - this.#loop.active]
    const spareMs = Math.max(0, idleMs - activeMs * (this.#isBehind ? 1 : 9))
    this.#creditMs = Math.min(maxCreditMs, this.#creditMs + busyShare * (idleMs + activeMs) + spareMs)
    this.#loop = loop
  }
}

/** Includes the promises and the writes that `work` causes, because Node finishes them between two immediates. */
function timeOf(work: () => void): Promise<number> {
  return new Promise((resolve) => {
    let beganMs = 0
    setImmediate(() => {
      beganMs = performance.now()
      work()
    })
    setImmediate(() => resolve(performance.now() - beganMs))
  })
}
