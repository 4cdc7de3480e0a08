// Schedules, and how far the log has dealt with the due times of each. The store knows no calendar, because two
// machines may have different rules for a time zone. The leader finds the due times (node/scheduler.ts).

import type { Proposal } from '../raft/entry.ts'
import { type Now, scheduleFields, unixMs } from './coordination-command.ts'
import { object, orNull, type ValueOf } from './shape.ts'

export const ScheduleHead = object({
  ...scheduleFields,
  /** When it got its timing. Intervals count from here. */
  startMs: unixMs,
  /** Every due time through this one has run or was missed. */
  throughMs: unixMs,
  /** The due time that ran last. */
  lastMs: orNull(unixMs),
})
export type Schedule = ValueOf<typeof ScheduleHead> & { readonly json: string }

export interface Due {
  readonly name: string
  /** Null: missed due times are skipped, and nothing runs. */
  readonly dueMs: number | null
  /** Later than `dueMs` when this run stands for several missed ones. */
  readonly throughMs: number
}

/** Approximate memory of a schedule without its command or data. */
const overheadBytes = 512

export class Schedules {
  readonly #byName = new Map<string, Schedule>()
  #sizeBytes = 0
  #changeCount = 0

  get size(): number {
    return this.#byName.size
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** Rises with every change. It is not part of the replicated state. */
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
   * With the same timing, the due times stay. So every instance of an application can set its schedules at each start.
   */
  define({ name, timing, missed, job, json }: Omit<Schedule, 'startMs' | 'throughMs' | 'lastMs'>, now: Now): void {
    const old = this.get(name)
    const isSame = old !== undefined && JSON.stringify(old.timing) === JSON.stringify(timing)
    const fromMs = timing.kind === 'at' ? Math.max(timing.atMs - 1, 0) : now.timestampMs
    const { startMs, throughMs } = isSame ? old : { startMs: now.timestampMs, throughMs: fromMs }
    this.put({ name, timing, missed, job, startMs, throughMs, lastMs: old?.lastMs ?? null, json })
  }

  /** Returns the schedule. Undefined when it does not exist, or when the due time is dealt with already. */
  advance({ name, dueMs, throughMs }: Due): Schedule | undefined {
    const schedule = this.get(name)
    if (schedule === undefined || (dueMs ?? throughMs) <= schedule.throughMs) return undefined
    this.put({ ...schedule, throughMs, lastMs: dueMs ?? schedule.lastMs })
    return schedule
  }

  put(schedule: Schedule): void {
    this.#sizeBytes += scheduleBytes(schedule) - scheduleBytes(this.get(schedule.name))
    this.#byName.set(schedule.name, schedule)
    this.#changeCount++
  }

  delete(name: string): boolean {
    this.#sizeBytes -= scheduleBytes(this.get(name))
    this.#changeCount++
    return this.#byName.delete(name)
  }
}

export function scheduleBytes(schedule: Pick<Schedule, 'json'> | undefined): number {
  return schedule === undefined ? 0 : overheadBytes + Buffer.byteLength(schedule.json)
}

/**
 * The key of the entry of a due command. Only the leader's own entries have the origin 0, so no client can imitate it.
 */
export function dueKey({ name, dueMs, throughMs }: Due): string {
  return `schedule/${name}/${dueMs}/${throughMs}`
}

/** Null when no schedule has proposed this command. */
export function dueOf(entry: Pick<Proposal, 'origin' | 'key'>): (Due & { readonly dueMs: number }) | null {
  if (entry.origin !== 0) return null
  const [, name, due, through] = /^schedule\/([\w.:-]+)\/(\d+)\/(\d+)$/.exec(entry.key ?? '') ?? []
  const [dueMs, throughMs] = [Number(due), Number(through)]
  return name !== undefined && unixMs(dueMs) && unixMs(throughMs) ? { name, dueMs, throughMs } : null
}
