// The clock of delivery. Time stands still during a request, and otherwise jumps to the next timer. So pauses take no
// time, and a busy machine causes no time-outs.

import type { Clock } from '../../../../src/server/node/ports.ts'

/** Time-out of each request. It is longer than every pause of delivery, so the clock recognises a request by it. */
export const requestTimeoutMs = 24 * 60 * 60 * 1000

interface Timer {
  readonly dueMs: number
  readonly run: () => void
}

export class JumpingClock implements Clock {
  #nowMs = 0
  readonly #pauses = new Set<Timer>()
  /** Time-outs of the requests in progress. */
  readonly #requests = new Set<Timer>()
  #isJumping = false

  monotonicMs(): number {
    return this.#nowMs
  }

  unixMs(): number {
    return this.#nowMs
  }

  defer(run: () => void): void {
    setImmediate(run)
  }

  after(delayMs: number, run: () => void): () => void {
    const timer = { dueMs: this.#nowMs + delayMs, run }
    const timers = delayMs === requestTimeoutMs ? this.#requests : this.#pauses
    timers.add(timer)
    this.#jumpSoon()
    return () => {
      timers.delete(timer)
      this.#jumpSoon()
    }
  }

  /** Ends the requests in progress, because they get no complete answer. */
  timeOutRequests(): void {
    for (const timer of this.#requests) this.#run(timer, this.#requests)
  }

  #jumpSoon(): void {
    if (this.#isJumping || this.#requests.size > 0 || this.#pauses.size === 0) return
    this.#isJumping = true
    setImmediate(() => {
      this.#isJumping = false
      const [next] = [...this.#pauses].sort((a, b) => a.dueMs - b.dueMs)
      if (next !== undefined && this.#requests.size === 0) this.#run(next, this.#pauses)
      this.#jumpSoon()
    })
  }

  #run(timer: Timer, timers: Set<Timer>): void {
    timers.delete(timer)
    this.#nowMs = Math.max(this.#nowMs, timer.dueMs)
    timer.run()
  }
}
