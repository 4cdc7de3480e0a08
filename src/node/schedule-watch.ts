// Finds the schedules that do not run, for the status. A look at a cron calendar is slow, so each check looks at only a
// few, and the next check continues after them.

import type { Timing } from '../store/coordination-command.ts'
import type { Schedule, Schedules } from '../store/schedules.ts'
import { nextDueMs, timingProblem } from './calendar.ts'
import type { SchedulesStatus } from './contract.ts'
import { maxLateMs } from './scheduler.ts'

type Findings = Omit<SchedulesStatus, 'count'>

const checkEveryMs = 1000
const maxLooks = 10

export class ScheduleWatch {
  /** A schedule that has run or was changed is a new object. */
  readonly #cronDueMs = new WeakMap<Schedule, number | null>()
  /** Why this machine cannot read a timing. The timing stays the same object while another leader runs its schedule. */
  readonly #unreadable = new WeakMap<Timing, string>()
  #position = 0
  #checkedMs = Number.NEGATIVE_INFINITY
  #findings: Findings = { overdue: null, unreadable: null }

  describe(schedules: Pick<Schedules, 'size' | 'all'>, nowMs: number, unixMs: number): SchedulesStatus {
    if (nowMs - this.#checkedMs >= checkEveryMs) {
      const all = schedules.all()
      this.#checkedMs = nowMs
      this.#lookAtCalendars(all)
      this.#findings = { overdue: this.#findOverdue(all, unixMs), unreadable: this.#findUnreadable(all) }
    }
    return { count: schedules.size, ...this.#findings }
  }

  #lookAtCalendars(all: readonly Schedule[]): void {
    for (let seen = 0, looks = 0; seen < all.length && looks < maxLooks; seen++) {
      this.#position = (this.#position + 1) % all.length
      const schedule = all[this.#position] as Schedule
      const { timing, startMs, throughMs } = schedule
      if (timing.kind !== 'cron' || this.#cronDueMs.has(schedule)) continue
      looks++
      const dueMs = nextDueMs(schedule, throughMs)
      this.#cronDueMs.set(schedule, dueMs)
      // The question is about its start, because a schedule whose last date has passed is not a problem.
      const reason = dueMs === null ? timingProblem(timing, startMs) : null
      if (reason !== null) this.#unreadable.set(timing, reason)
    }
  }

  #findOverdue(all: readonly Schedule[], unixMs: number): Findings['overdue'] {
    const found = { count: 0, name: '', lateMs: 0 }
    for (const schedule of all) {
      const { name, timing, startMs, throughMs } = schedule
      const dueMs = timing.kind === 'cron' ? this.#cronDueMs.get(schedule) : nextDueMs(schedule, throughMs)
      // A schedule for a time in the past is late only from its start.
      const lateMs = Math.round(unixMs - Math.max(dueMs ?? unixMs, startMs))
      if (lateMs <= maxLateMs) continue
      found.count++
      if (lateMs > found.lateMs) Object.assign(found, { name, lateMs })
    }
    return found.count === 0 ? null : found
  }

  #findUnreadable(all: readonly Schedule[]): Findings['unreadable'] {
    const found = all.filter(({ timing }) => this.#unreadable.has(timing))
    const [first] = found
    if (first === undefined) return null
    return { count: found.length, name: first.name, reason: this.#unreadable.get(first.timing) as string }
  }
}
