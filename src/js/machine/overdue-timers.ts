// Decides which timers of an atomic machine may be due in the past. After an outage, the timer that opens an auction
// runs late, and sets the one that ends it. That one must run before the next bid, and in the order of the dates.
//
// All of this happens within one command of the log, so it must end. These rules decide results, and may never change.

import type { Timer } from './timers.ts'

/** Limits a chain of timers that never reaches the present. The rest of the chain runs with the next commands. */
const spareTimers = 100_000
const timersForEachDueOne = 10

/** It lives while the timers of one command of the log run. */
export class OverdueTimers {
  /** The date for which each timer has last run. -Infinity: it was set for the past, and has not run yet. */
  readonly #dates = new Map<string, number>()
  #left = spareTimers

  runs({ name, dueMs }: Timer): void {
    if (!this.#dates.has(name)) this.#left += timersForEachDueOne
    this.#dates.set(name, dueMs)
  }

  /** A timer that sets itself again must move forward. */
  admits(name: string, dueMs: number): boolean {
    if (this.#left === 0 || dueMs <= (this.#dates.get(name) ?? Number.NEGATIVE_INFINITY)) return false
    this.#left--
    if (!this.#dates.has(name)) this.#dates.set(name, Number.NEGATIVE_INFINITY)
    return true
  }
}
