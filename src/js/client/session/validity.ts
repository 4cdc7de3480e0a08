// How long the locks of a session are valid. After a blocked event loop, timers fire before the data that has arrived
// meanwhile is read. So the time is over only when the stream has nothing more to say.

import { pause } from '../calls/waiting.ts'
import { type Cancel, inBackgroundAfter, nextTurn, nowMs } from '../clock.ts'

/** The operating system buffers this much. After more, the sidecar may still hold further events. */
const backlogBytes = 32 * 1024
/** The sidecar leaves out `alive` while it holds many events. The next one follows within this time. */
const backlogPatienceMs = 1500
/** Deno reads a socket some time after the event loop has resumed, not in its next turn. */
const readPatienceMs = 20

export class Validity {
  readonly #expired: () => void
  #untilMs = Number.NEGATIVE_INFINITY
  #cancelTimer: Cancel | undefined
  /** What was read after the time was over, and when. */
  #lateBytes = 0
  #readMs = 0

  constructor(expired: () => void) {
    this.#expired = expired
  }

  get isValid(): boolean {
    return nowMs() < this.#untilMs
  }

  extend(untilMs: number): void {
    this.#untilMs = Math.max(this.#untilMs, untilMs)
    if (this.isValid) this.#lateBytes = 0
    this.#checkAt(this.#untilMs)
  }

  /** The time is also over if nothing has extended it by then. */
  expectBy(atMs: number): void {
    this.#checkAt(atMs)
  }

  /** Call it after each part of a stream on which the sidecar extends the time without being asked. */
  read(sizeBytes: number): void {
    this.#readMs = nowMs()
    if (this.#readMs >= this.#untilMs) this.#lateBytes += sizeBytes
  }

  /** The session has ended, and its time does not count for the next one. */
  reset(): void {
    this.#untilMs = Number.NEGATIVE_INFINITY
    this.#cancelTimer?.()
  }

  #checkAt(atMs: number): void {
    this.#cancelTimer?.()
    this.#cancelTimer = inBackgroundAfter(atMs - nowMs(), () => void this.#check())
  }

  async #check(): Promise<void> {
    if (this.isValid) return this.#checkAt(this.#untilMs)
    const before = this.#lateBytes
    await pause(readPatienceMs)
    // The first turn may only resume a paused socket.
    await nextTurn()
    await nextTurn()
    if (this.isValid) return
    const quietMs = this.#readMs + (this.#lateBytes > backlogBytes ? backlogPatienceMs : 0)
    if (this.#lateBytes !== before || nowMs() < quietMs) this.#checkAt(quietMs)
    else this.#expired()
  }
}
