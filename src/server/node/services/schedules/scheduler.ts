// The leader appends an entry for each due time of a schedule. It does so only when its store has applied all earlier
// such entries, and it never retries an entry through another leader. So each due time enters the log once.

import type { Proposal } from '../../../raft/entry.ts'
import { changedSchedule } from '../../../store/command.ts'
import { limits } from '../../../store/commands/limits.ts'
import { jobOverheadBytes } from '../../../store/jobs/job.ts'
import { type Due, dueKey, type Schedule, type Schedules } from '../../../store/schedules.ts'
import { memoryOf } from '../../../store/size.ts'
import type { Core } from '../../shared/core.ts'
import { type Duty, never } from '../../shared/duty.ts'
import { ownChange, type Routing } from '../../writes/routing.ts'
import { type DueTimes, type Looks, Rounds } from './due-times.ts'

type Uses = Pick<Core, 'raft' | 'store' | 'unixMs'>

/** A due time counts as missed when it lies more than this far in the past. */
export const maxLateMs = 60_000
/** Limits on cron searches per pass and on appended bytes per tick, so that heartbeats are not delayed. */
const maxLooks = 30
const maxBytes = 1024 * 1024
/** Overhead that is counted for each entry in addition to its data. So a tick appends at most 1,024 entries. */
const entryBytes = 1024

interface DueSchedule {
  readonly schedule: Schedule
  readonly dueMs: number
}

/** Runs the schedules on the leader, by appending a log entry for each due time. */
export class Scheduler implements Duty {
  readonly runsOn = 'ready leader'
  readonly #core: Uses
  readonly #routing: Routing
  readonly #dueTimes: DueTimes
  readonly #rounds: Rounds
  /** Remembers that no schedule is due before `untilMs`, to skip the search until then or until a schedule changes. */
  #idle: { readonly schedules: Schedules; readonly changeCount: number; readonly untilMs: number } | null = null
  #appended = { term: 0, index: 0 }

  constructor(core: Uses, routing: Routing, dueTimes: DueTimes) {
    this.#core = core
    this.#routing = routing
    this.#dueTimes = dueTimes
    this.#rounds = new Rounds(dueTimes)
  }

  /** Returns the monotonic time at which the next schedule may be due. */
  dueMs(nowMs: number): number {
    return this.#core.store.schedules.size === 0 ? never : nowMs + this.#idleUntilMs - this.#core.unixMs()
  }

  /** Appends entries for the schedules that are due, once the store has applied the entries of the previous tick. */
  tick(nowMs: number): void {
    const { store, raft } = this.#core
    if (store.schedules.size === 0 || raft.proposalRefusal !== null) return
    if (this.#appended.term === raft.currentTerm && store.appliedIndex < this.#appended.index) return
    const unixMs = this.#core.unixMs()
    const due = this.#findDue(unixMs)
    const changing = due.length === 0 ? null : this.#changingNames()
    if (changing === null) return
    const proposals = this.#proposalsFor(
      due.filter(({ schedule }) => !changing.has(schedule.name)),
      unixMs,
    )
    if (proposals.length === 0) return
    this.#appended = { term: raft.currentTerm, index: this.#routing.appendOwn(proposals, nowMs) ?? 0 }
  }

  /** No schedule is due before this time of the wall clock. */
  get #idleUntilMs(): number {
    const { schedules } = this.#core.store
    const idle = this.#idle
    const isCurrent = idle?.schedules === schedules && idle.changeCount === schedules.changeCount
    return isCurrent ? idle.untilMs : -never
  }

  /** The schedules that are due, the most overdue first. */
  #findDue(unixMs: number): readonly DueSchedule[] {
    const { schedules } = this.#core.store
    const { changeCount } = schedules
    if (unixMs < this.#idleUntilMs) return []
    const due: DueSchedule[] = []
    let untilMs = Number.POSITIVE_INFINITY
    const active = schedules.all().filter(({ isPaused }) => !isPaused)
    this.#rounds.pass(active, { left: maxLooks }, (schedule, dueMs) => {
      untilMs = Math.min(untilMs, dueMs ?? 0)
      if (dueMs !== undefined && dueMs <= unixMs) due.push({ schedule, dueMs })
    })
    this.#idle = { schedules, changeCount, untilMs }
    return due.sort((a, b) => a.dueMs - b.dueMs)
  }

  /**
   * Returns proposals for as many due times as fit into one tick. Leaves out jobs for which the store or the queue has
   * no room, because the store itself never refuses a scheduled job.
   */
  #proposalsFor(due: readonly DueSchedule[], unixMs: number): readonly Proposal[] {
    const { sizeBytes, maxBytes: maxStoreBytes, queues } = this.#core.store
    const proposals: Proposal[] = []
    const looks = { left: maxLooks }
    const newQueues = new Set<string>()
    // The jobs that this tick has proposed so far, by queue. The store does not count them yet.
    const added = new Map<string, { readonly jobs: number; readonly bytes: number }>()
    const addedTo = (queue: string) => added.get(queue) ?? { jobs: 0, bytes: 0 }
    let bytes = 0
    const takesRoom = (queue: string) => {
      if (sizeBytes + bytes >= maxStoreBytes) return false
      if (queues.get(queue)?.hasRoomFor(addedTo(queue).jobs + 1, addedTo(queue).bytes + 1) === false) return false
      if (queues.get(queue) !== undefined || queues.names.isFree(queue)) return true
      if (queues.counted + newQueues.size < limits.queues) newQueues.add(queue)
      return newQueues.has(queue)
    }
    for (const { schedule, dueMs } of due) {
      const queue = schedule.job?.queue
      if (queue !== undefined && !takesRoom(queue)) continue
      const jobBytes = jobOverheadBytes + memoryOf(schedule.json)
      for (const time of this.#timesFrom(schedule, dueMs, unixMs, looks)) {
        proposals.push(proposalOf(schedule, time))
        bytes += entryBytes + schedule.json.length
        if (bytes >= maxBytes) return proposals
        if (queue === undefined || time.dueMs === null) continue
        added.set(queue, { jobs: addedTo(queue).jobs + 1, bytes: addedTo(queue).bytes + jobBytes })
        if (!takesRoom(queue)) break
      }
    }
    return proposals
  }

  /**
   * Yields the schedule's due times from `firstMs` until now, and merges or skips missed ones. A punctual first run
   * needs no calendar search, so an empty search budget does not delay it.
   */
  *#timesFrom(schedule: Schedule, firstMs: number, unixMs: number, looks: Looks): Generator<Due, void, undefined> {
    const { name, missed } = schedule
    const missedThroughMs = unixMs - maxLateMs - 1
    for (let dueMs: number | undefined = firstMs; dueMs !== undefined && dueMs <= unixMs;) {
      let time: Due = { name, dueMs, throughMs: dueMs }
      if (dueMs <= missedThroughMs && missed === 'skip') time = { name, dueMs: null, throughMs: missedThroughMs }
      else if (dueMs <= missedThroughMs) {
        // Merge missed due times into one run only if there are at least two. The status warns of skipped times after
        // any merged run, which would be wrong for one late run.
        const secondMs = this.#dueTimes.after(schedule, dueMs, looks)
        if (secondMs === undefined) return
        if (secondMs <= missedThroughMs) time = { name, dueMs, throughMs: missedThroughMs }
      }
      yield time
      dueMs = this.#dueTimes.after(schedule, time.throughMs, looks)
    }
  }

  /**
   * Returns the names of the schedules that unapplied entries change, or null if those entries are not cached. These
   * schedules must wait, or they could run after their deletion or pause.
   */
  #changingNames(): ReadonlySet<string | null> | null {
    const { store, raft } = this.#core
    if (store.appliedIndex === raft.log.lastIndex) return new Set()
    const entries = raft.cachedEntries(store.appliedIndex + 1, raft.log.lastIndex, Number.POSITIVE_INFINITY)
    return entries && new Set(entries.map(({ kind, payload }) => (kind === 'store' ? changedSchedule(payload) : null)))
  }
}

/** Returns the log entry for a due time: a store operation for a job or a skipped time, otherwise the command. */
function proposalOf({ job, json }: Schedule, due: Due): Proposal {
  if (job !== null || due.dueMs === null) return ownChange({ op: 'due', ...due })
  return { kind: 'json', origin: 0, sequence: 0, key: dueKey(due), traceparent: null, payload: Buffer.from(json) }
}
