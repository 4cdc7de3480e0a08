// Caches the due times that the calendar has found. A look is one search for the next time of a cron expression. It
// takes about 0.2 ms, so callers limit their looks. Schedules with the same expression share the results, so thousands
// that are due together need only a few looks.

import type { Timing } from '../../../store/commands/schedule-commands.ts'
import type { Schedule } from '../../../store/schedules.ts'
import { nextDueMs } from './calendar.ts'

/**
 * How many searches for a cron expression's next time the caller may still make. The limit keeps the node responsive.
 */
export interface Looks {
  left: number
}

/** A cached search result: `dueMs` is the first due time after `afterMs`. */
interface Gap {
  readonly afterMs: number
  readonly dueMs: number
}

/**
 * Estimated cost of a search for the next due time. A long cron expression costs more, because each item in its list of
 * years may stand for thousands.
 */
export function looksFor(timing: Timing): number {
  return timing.kind === 'cron' ? Math.ceil(timing.cron.length / 25) : 0
}

const maxExpressions = 1000
/**
 * Number of search results cached per cron expression. Schedules that share an expression may ask about different
 * times, for example after missed runs.
 */
const gapsPerExpression = 4

/**
 * Cache of due times. Its methods return Infinity when no due time follows, and undefined when the search budget
 * (`looks`) is used up.
 */
export class DueTimes {
  /**
   * The next due time of each schedule. It is never stale, because a schedule that runs or changes becomes a new
   * object.
   */
  readonly #nextMs = new WeakMap<Schedule, number>()
  readonly #gaps = new Map<string, readonly Gap[]>()

  /** Returns the schedule's first due time that has been neither run nor skipped. */
  next(schedule: Schedule, looks: Looks): number | undefined {
    const known = this.#nextMs.get(schedule)
    if (known !== undefined) return known
    const dueMs = this.after(schedule, schedule.throughMs, looks)
    if (dueMs !== undefined) this.#nextMs.set(schedule, dueMs)
    return dueMs
  }

  /** Returns the schedule's first due time after `afterMs`. */
  after(schedule: Schedule, afterMs: number, looks: Looks): number | undefined {
    const { timing } = schedule
    if (timing.kind !== 'cron') return nextDueMs(schedule, afterMs) ?? Number.POSITIVE_INFINITY
    const expression = `${timing.timezone} ${timing.cron}`
    const gaps = this.#gaps.get(expression) ?? []
    const known = gaps.find((gap) => gap.afterMs <= afterMs && afterMs < gap.dueMs)
    if (known !== undefined || looks.left <= 0) return known?.dueMs
    looks.left -= looksFor(timing)
    const dueMs = nextDueMs(schedule, afterMs) ?? Number.POSITIVE_INFINITY
    if (this.#gaps.size >= maxExpressions) this.#gaps.clear()
    const others = gaps.filter((gap) => gap.dueMs !== dueMs)
    this.#gaps.set(expression, [{ afterMs, dueMs }, ...others].slice(0, gapsPerExpression))
    return dueMs
  }
}

/**
 * Visits every schedule with its next due time. Each pass starts where the previous pass ran out of its search budget.
 * Otherwise frequent schedules would use the whole budget, and later schedules would never run.
 */
export class Rounds {
  readonly #dueTimes: DueTimes
  #position = 0

  constructor(dueTimes: DueTimes) {
    this.#dueTimes = dueTimes
  }

  /** Calls `visit` for each schedule with its next due time, or with undefined if the search budget did not suffice. */
  pass(all: readonly Schedule[], looks: Looks, visit: (schedule: Schedule, dueMs: number | undefined) => void): void {
    let firstUnknown: number | undefined
    for (let seen = 0; seen < all.length; seen++) {
      const position = (this.#position + seen) % all.length
      const schedule = all[position] as Schedule
      const dueMs = this.#dueTimes.next(schedule, looks)
      if (dueMs === undefined) firstUnknown ??= position
      visit(schedule, dueMs)
    }
    this.#position = firstUnknown ?? 0
  }
}
