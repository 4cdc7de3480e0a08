// The schedules, each with the time up to which its runs have been handled. The store computes no due times, because
// two machines may have different rules for a time zone. The leader computes them
// (node/services/schedules/scheduler.ts).

import { since } from '../../common/cluster-version.ts'
import type { Proposal } from '../raft/entry.ts'
import { unixMs } from './commands/fields.ts'
import { scheduleFields } from './commands/schedule-commands.ts'
import type { Now } from './entry-context.ts'
import type { QueueNames } from './jobs/queue-names.ts'
import { object, oneOf, optional, orNull, type ValueOf } from './shape.ts'
import { Size } from './size.ts'

export const ScheduleHead = object({
  ...scheduleFields,
  /** When the schedule's timing was last changed. Intervals count from this time. */
  startMs: unixMs,
  /** Every due time up to and including this Unix time has run or was missed. */
  throughMs: unixMs,
  /** The due time that ran last. */
  lastMs: orNull(unixMs),
  /** While set, the leader does not run the schedule. Setting the schedule again does not resume it. */
  isPaused: optional(oneOf(true)),
  /** Set with `isPaused` if an operator paused the schedule. Otherwise a restore paused it (restore-pause.ts). */
  isPausedByOperator: optional(oneOf(true)),
  /** When an operator's pause last ended. The status does not report earlier due times as late or skipped. */
  resumedMs: optional(unixMs),
})
export type Schedule = ValueOf<typeof ScheduleHead> & { readonly json: string }

export interface Due {
  readonly name: string
  /** The due time that runs. Null if missed due times are only skipped, and nothing runs. */
  readonly dueMs: number | null
  /** The time up to which due times are now handled. Later than `dueMs` if one run stands for several missed runs. */
  readonly throughMs: number
}

/** Approximate memory of a schedule without its command or data. */
const overheadBytes = 512

export class Schedules {
  readonly #byName = new Map<string, Schedule>()
  readonly memory = new Size()
  #changeCount = 0
  readonly #pausedByRestore = new Set<string>()
  readonly #queueNames: QueueNames

  constructor(queueNames: QueueNames) {
    this.#queueNames = queueNames
  }

  get size(): number {
    return this.#byName.size
  }

  get pausedByRestoreCount(): number {
    return this.#pausedByRestore.size
  }

  /** How much the memory would grow if this schedule was set. */
  growthOf(schedule: Pick<Schedule, 'name' | 'json'>, version: number): number {
    const growth = new Size()
    count(growth, schedule, 1)
    count(growth, this.get(schedule.name), -1)
    return growth.total(version)
  }

  /** The number of changes to the schedules on this node. It is not part of the replicated state. */
  get changeCount(): number {
    return this.#changeCount
  }

  get(name: string): Schedule | undefined {
    return this.#byName.get(name)
  }

  all(): readonly Schedule[] {
    return [...this.#byName.values()]
  }

  /**
   * Creates or replaces a schedule. An unchanged timing keeps its due times, so every instance of an application can
   * set its schedules at each start.
   */
  define(
    { name, timing, missed, job, json }: Omit<Schedule, 'startMs' | 'throughMs' | 'lastMs'>,
    now: Now,
    version: number,
  ): void {
    const old = this.get(name)
    const isSame = old !== undefined && JSON.stringify(old.timing) === JSON.stringify(timing)
    // An older instance of the application may set a one-time schedule back to a time that has run. Do not repeat it.
    const ranMs = version >= since.pastScheduleTimes ? (old?.lastMs ?? 0) : 0
    const fromMs = timing.kind === 'at' ? Math.max(timing.atMs - 1, ranMs) : now.timestampMs
    const { startMs, throughMs } = isSame ? old : { startMs: now.timestampMs, throughMs: fromMs }
    const pause = {
      ...(old?.isPaused && { isPaused: old.isPaused }),
      ...(old?.isPausedByOperator && { isPausedByOperator: old.isPausedByOperator }),
      ...(old?.resumedMs !== undefined && { resumedMs: old.resumedMs }),
    }
    this.put({ name, timing, missed, job, startMs, throughMs, lastMs: old?.lastMs ?? null, json, ...pause })
  }

  /** Pauses the schedule for an operator, even if a restore has paused it. Returns false if an operator already has. */
  pause(schedule: Schedule): boolean {
    if (schedule.isPausedByOperator) return false
    this.put({ ...schedule, isPaused: true, isPausedByOperator: true })
    return true
  }

  /** Ends a pause of either kind. Returns whether the schedule was paused. */
  resume(name: string, now: Now): boolean {
    const paused = this.get(name)
    if (!paused?.isPaused) return false
    const { isPaused: _, isPausedByOperator, ...schedule } = paused
    this.put(isPausedByOperator ? { ...schedule, resumedMs: now.timestampMs } : schedule)
    return true
  }

  /**
   * Records that the due times through `throughMs` are handled, and returns the schedule as it was. Undefined when it
   * does not exist, or the due time was already handled.
   */
  advance({ name, dueMs, throughMs }: Due): Schedule | undefined {
    const schedule = this.get(name)
    if (schedule === undefined || (dueMs ?? throughMs) <= schedule.throughMs) return undefined
    this.put({ ...schedule, throughMs, lastMs: dueMs ?? schedule.lastMs })
    return schedule
  }

  /** Stores the schedule as given, replacing any schedule with its name. Unlike `define`, it computes no times. */
  put(schedule: Schedule): void {
    const old = this.get(schedule.name)
    // One entry may pause or resume all schedules, which must not measure their data again.
    if (old?.json !== schedule.json || old.job !== schedule.job) {
      this.#count(old, -1)
      this.#count(schedule, 1)
    }
    this.#byName.set(schedule.name, schedule)
    if (isPausedByRestore(schedule)) this.#pausedByRestore.add(schedule.name)
    else this.#pausedByRestore.delete(schedule.name)
    this.#changeCount++
  }

  delete(name: string): boolean {
    this.#count(this.get(name), -1)
    this.#changeCount++
    this.#pausedByRestore.delete(name)
    return this.#byName.delete(name)
  }

  /** Adds a schedule's memory and the queues that it names to their counts, or subtracts them if `sign` is -1. */
  #count(schedule: Schedule | undefined, sign: number): void {
    count(this.memory, schedule, sign)
    for (const name of queuesOf(schedule?.job)) this.#queueNames.count(name, sign)
  }
}

export function isPausedByRestore({ isPaused, isPausedByOperator }: Schedule): boolean {
  return isPaused === true && isPausedByOperator !== true
}

/** Returns the names of the queues that a schedule's job uses: its own queue, and that of its `onFailure`. */
export function queuesOf(job: Schedule['job'] | undefined): readonly (string | undefined)[] {
  return [job?.queue, job?.settings?.onFailure?.queue]
}

/** Adds the memory of a schedule to `size`, or subtracts it if `sign` is -1. */
function count(size: Size, schedule: Pick<Schedule, 'json'> | undefined, sign: number): void {
  if (schedule === undefined) return
  size.countFixed(overheadBytes, sign)
  size.countJson(schedule.json, sign)
}

/**
 * Returns the `key` of the log entry for a scheduled command. A client cannot imitate such an entry, because `dueOf`
 * also requires the origin 0, which only the leader's own entries have.
 */
export function dueKey({ name, dueMs, throughMs }: Due): string {
  return `schedule/${name}/${dueMs}/${throughMs}`
}

/** Returns the schedule and due time for which the leader proposed this entry. Null for any other entry. */
export function dueOf(entry: Pick<Proposal, 'origin' | 'key'>): (Due & { readonly dueMs: number }) | null {
  if (entry.origin !== 0) return null
  const [, name, due, through] = /^schedule\/([\w.:-]+)\/(\d+)\/(\d+)$/.exec(entry.key ?? '') ?? []
  const [dueMs, throughMs] = [Number(due), Number(through)]
  return name !== undefined && unixMs(dueMs) && unixMs(throughMs) ? { name, dueMs, throughMs } : null
}
