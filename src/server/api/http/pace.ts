// Bounds the requests that begin in one turn of the event loop. Otherwise a flood of commands would delay heartbeats,
// and the leader would lose its leadership.

/** About 10 ms of reading and checking. */
const bytesPerTurn = 2 * 1024 * 1024
/** Cost of a request without its body, expressed in bytes of body. 256 small requests fill a turn. */
const requestBytes = 8 * 1024
/** Each waiting request holds up to 64 KiB that came with its headers. */
const maxWaiting = 1_000

interface Waiting {
  readonly bytes: number
  readonly begin: () => void
}

export class Pace {
  #spentBytes = 0
  #isScheduled = false
  readonly #waiting: Waiting[] = []

  /**
   * Calls `begin`, which must not throw, now or in one of the next turns, in order. False: too many wait already, so it
   * is never called.
   */
  take(bodyBytes: number, begin: () => void): boolean {
    const bytes = requestBytes + bodyBytes
    if (this.#waiting.length === 0 && this.#spentBytes < bytesPerTurn) {
      this.#begin(bytes, begin)
      return true
    }
    if (this.#waiting.length >= maxWaiting) return false
    this.#waiting.push({ bytes, begin })
    return true
  }

  #begin(bytes: number, begin: () => void): void {
    this.#spentBytes += bytes
    if (!this.#isScheduled) {
      this.#isScheduled = true
      setImmediate(() => this.#turn())
    }
    begin()
  }

  #turn(): void {
    this.#isScheduled = false
    this.#spentBytes = 0
    while (this.#spentBytes < bytesPerTurn) {
      const next = this.#waiting.shift()
      if (next === undefined) return
      this.#begin(next.bytes, next.begin)
    }
  }
}
