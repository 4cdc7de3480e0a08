// One timer for all links. A timer for each link would wake an idle process many times as often. While every answer
// comes in time, the ticks share the wake-ups of the node, and the timer never ends.

/**
 * How much longer than its interval a tick may wait for the node. The default heartbeat fits into that. At twice the
 * interval, a peer would miss its pong.
 */
const maxStretch = 1.4

/** `elapsedMs` leaves out a pause of this process. */
type Listener = (elapsedMs: number) => void

export class Ticker {
  readonly intervalMs: number
  readonly #listeners = new Set<Listener>()
  #timer: NodeJS.Timeout | undefined
  #lastMs = 0
  #isHurried = false

  constructor(intervalMs: number) {
    this.intervalMs = intervalMs
  }

  /** Returns a function that ends the calls. */
  add(tick: Listener): () => void {
    if (this.#listeners.size === 0) this.#wait(this.intervalMs)
    this.#listeners.add(tick)
    return () => {
      if (this.#listeners.delete(tick) && this.#listeners.size === 0) clearTimeout(this.#timer)
    }
  }

  /** The process is awake anyway. */
  share(): void {
    if (performance.now() - this.#lastMs >= this.intervalMs) this.#tick()
  }

  /** Call it during a tick when an answer is missing. The next tick then does not wait for the node. */
  hurry(): void {
    this.#isHurried = true
  }

  #tick(): void {
    const longestMs = maxStretch * this.intervalMs
    const elapsedMs = Math.min(performance.now() - this.#lastMs, longestMs)
    this.#isHurried = false
    for (const tick of this.#listeners) tick(elapsedMs)
    if (this.#listeners.size > 0) this.#wait(this.#isHurried ? this.intervalMs : longestMs)
  }

  #wait(delayMs: number): void {
    clearTimeout(this.#timer)
    this.#lastMs = performance.now()
    this.#timer = setTimeout(() => this.#tick(), delayMs).unref()
  }
}
