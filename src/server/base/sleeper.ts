// The pause of a loop, which ends early when something has changed.

interface Timer {
  /** Runs once after a delay. The returned function cancels it. */
  readonly after: (delayMs: number, run: () => void) => () => void
}

export class Sleeper {
  readonly #clock: Timer
  #wake: () => void = () => {}

  constructor(clock: Timer) {
    this.#clock = clock
  }

  /** Resolves after the time-out or when `wake` is called. With null, there is no time-out. One call at a time. */
  sleep(timeoutMs: number | null = null): Promise<void> {
    return new Promise((resolve) => {
      const cancel = timeoutMs === null ? () => {} : this.#clock.after(timeoutMs, resolve)
      this.#wake = () => {
        cancel()
        resolve()
      }
    })
  }

  wake(): void {
    this.#wake()
  }
}
