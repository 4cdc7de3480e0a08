// One timer for all links. A timer for each link would wake an idle process many times as often.

export class Ticker {
  readonly intervalMs: number
  readonly #listeners = new Set<() => void>()
  #timer: NodeJS.Timeout | undefined

  constructor(intervalMs: number) {
    this.intervalMs = intervalMs
  }

  /** Returns a function that ends the calls. */
  add(tick: () => void): () => void {
    if (this.#listeners.size === 0) this.#timer = setInterval(() => this.#tick(), this.intervalMs).unref()
    this.#listeners.add(tick)
    return () => {
      if (this.#listeners.delete(tick) && this.#listeners.size === 0) clearInterval(this.#timer)
    }
  }

  #tick(): void {
    for (const tick of this.#listeners) tick()
  }
}
