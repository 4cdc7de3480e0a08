// Finds the schedules that do not run as their authors expect, for the status. Every node does so from its own store
// and log, so the findings outlast a change of the leader.

import type { Entry } from '../../../raft/entry.ts'
import { parseStoreCommand } from '../../../store/command.ts'
import type { Timing } from '../../../store/commands/schedule-commands.ts'
import { type Due, dueOf, type Schedule, type Schedules } from '../../../store/schedules.ts'
import type { SchedulesStatus } from '../../contract.ts'
import { timingProblem } from './calendar.ts'
import { ambiguityOf } from './cron-dialects.ts'
import { type DueTimes, type Looks, looksFor, Rounds } from './due-times.ts'
import { maxLateMs } from './scheduler.ts'

type Findings = Omit<SchedulesStatus, 'count'>
type StoredSchedules = Pick<Schedules, 'size' | 'all' | 'get'>

const checkEveryMs = 1000
/** Limit for the calendar searches of one check. The next check continues where this one has stopped. */
const maxLooks = 100
/** How long the status reports due times that did not run. */
const skippedReportMs = 3_600_000

/** Finds the schedules that are overdue, have skipped due times, or have an invalid or ambiguous timing. */
export class ScheduleWatch {
  readonly #rounds: Rounds
  /**
   * Caches why this machine cannot read a schedule's timing, or null if it can. The key stays valid, because a schedule
   * keeps its `timing` object when it runs.
   */
  readonly #unreadable = new WeakMap<Timing, string | null>()
  readonly #ambiguous = new WeakMap<Timing, string | null>()
  /** When each schedule last skipped due times. */
  readonly #skippedMs = new Map<string, number>()
  #checkedMs = Number.NEGATIVE_INFINITY
  #findings: Findings = { overdue: null, skipped: null, unreadable: null, ambiguous: null }

  constructor(dueTimes: DueTimes) {
    this.#rounds = new Rounds(dueTimes)
  }

  /** Records which schedules skipped due times in these entries, which the store has just applied. */
  applied(entries: readonly Entry[], schedules: StoredSchedules): void {
    if (schedules.size === 0) return
    for (const entry of entries) {
      const due = dueIn(entry)
      if (due === null || due.dueMs === due.throughMs) continue
      // Due times that were missed during a pause are not reported, because the operator chose the pause.
      if (due.throughMs > (schedules.get(due.name)?.resumedMs ?? 0)) this.#skippedMs.set(due.name, entry.timestampMs)
    }
  }

  /** Returns the status of the schedules. The problems are recomputed at most once a second. */
  describe(schedules: StoredSchedules, nowMs: number, unixMs: number): SchedulesStatus {
    if (nowMs - this.#checkedMs >= checkEveryMs) {
      this.#checkedMs = nowMs
      this.#findings = { ...this.#check(schedules.all(), unixMs), skipped: this.#findSkipped(schedules, unixMs) }
    }
    return { count: schedules.size, ...this.#findings }
  }

  /** Finds the schedules that are overdue, or whose timing is unreadable or ambiguous. */
  #check(all: readonly Schedule[], unixMs: number): Omit<Findings, 'skipped'> {
    let count = 0
    let latest: Omit<NonNullable<Findings['overdue']>, 'count'> = { name: '', lateMs: 0 }
    const looks = { left: maxLooks }
    this.#rounds.pass(all, looks, (schedule, dueMs = unixMs) => {
      const { name, timing, startMs, resumedMs = 0, job } = schedule
      if (!this.#ambiguous.has(timing)) this.#ambiguous.set(timing, ambiguityOf(timing))
      if (dueMs === Number.POSITIVE_INFINITY) this.#explainEnd(schedule, looks)
      // Count lateness from the due time, or from the schedule's start or the end of its pause if that is later.
      const lateMs = Math.round(unixMs - Math.max(dueMs, startMs, resumedMs))
      if (lateMs <= maxLateMs || schedule.isPaused) return
      count++
      if (lateMs > latest.lateMs) latest = { name, lateMs, ...(job && { queue: job.queue }) }
    })
    return {
      overdue: count === 0 ? null : { count, ...latest },
      unreadable: summarizeReasons(all, this.#unreadable),
      ambiguous: summarizeReasons(all, this.#ambiguous),
    }
  }

  /**
   * Records why a schedule has no next due time, if its cron expression is at fault. The search begins at the
   * schedule's start, because a schedule whose last date has passed is not a problem.
   */
  #explainEnd({ timing, startMs }: Schedule, looks: Looks): void {
    if (timing.kind !== 'cron' || this.#unreadable.has(timing) || looks.left <= 0) return
    looks.left -= looksFor(timing)
    this.#unreadable.set(timing, timingProblem(timing, startMs))
  }

  /** Counts the schedules that skipped due times in the last hour, and names the latest. Forgets older skips. */
  #findSkipped(schedules: StoredSchedules, unixMs: number): Findings['skipped'] {
    let latest: { readonly name: string; readonly agoMs: number } | null = null
    for (const [name, skippedMs] of this.#skippedMs) {
      const agoMs = Math.max(Math.round(unixMs - skippedMs), 0)
      const schedule = schedules.get(name)
      if (agoMs >= skippedReportMs || schedule === undefined || schedule.isPausedByOperator)
        this.#skippedMs.delete(name)
      else if (latest === null || agoMs < latest.agoMs) latest = { name, agoMs }
    }
    return latest && { count: this.#skippedMs.size, ...latest }
  }
}

/**
 * Returns the due time that the entry records, or null. Only entries that the leader created itself (origin 0) can
 * record a due time.
 */
function dueIn(entry: Entry): Due | null {
  if (entry.origin !== 0) return null
  if (entry.kind !== 'store') return dueOf(entry)
  const command = parseStoreCommand(entry.payload)
  return command?.op === 'due' ? command : null
}

/** Counts the schedules whose timing has a fault in `reasons`, and returns the first as an example. Null if none. */
function summarizeReasons(all: readonly Schedule[], reasons: WeakMap<Timing, string | null>): Findings['unreadable'] {
  const found = all.filter(({ timing }) => typeof reasons.get(timing) === 'string')
  const [first] = found
  if (first === undefined) return null
  return { count: found.length, name: first.name, reason: reasons.get(first.timing) as string }
}
