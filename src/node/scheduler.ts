// The leader appends an entry for each due time of a schedule. It does so only when its store has applied all earlier
// ones, and never proposes one again through another leader. So each due time enters the log once.

import type { Proposal } from '../raft/entry.ts'
import { changedSchedule } from '../store/command.ts'
import { type Due, dueKey, type Schedule, type Schedules } from '../store/schedules.ts'
import { nextDueMs } from './calendar.ts'
import type { Core } from './core.ts'
import { ownChange, type Routing } from './routing.ts'

/** Due times that are later than this are missed. */
export const maxLateMs = 60_000
/** Limits for one tick, because a look at the calendar is slow. */
const maxLooks = 30
const maxBytes = 1024 * 1024

export class Scheduler {
  readonly #core: Core
  readonly #routing: Routing
  /** A changed schedule is a new object. */
  readonly #nextMs = new WeakMap<Schedule, number>()
  /** While the schedules stay as they are, nothing is due before `untilMs`. */
  #idle: { readonly schedules: Schedules; readonly changeCount: number; readonly untilMs: number } | null = null
  #appended = { term: 0, index: 0 }
  #looksLeft = 0

  constructor(core: Core, routing: Routing) {
    this.#core = core
    this.#routing = routing
  }

  /** Call this only on a leader that a quorum confirms, and whose store has applied the first entry of its term. */
  tick(nowMs: number): void {
    const { store, raft } = this.#core
    if (store.schedules.size === 0 || raft.proposalRefusal !== null) return
    if (this.#appended.term === raft.currentTerm && store.appliedIndex < this.#appended.index) return
    const unixMs = this.#core.unixMs()
    const due = this.#findDue(unixMs)
    const changing = due.length === 0 ? null : this.#changingNames()
    if (changing === null) return
    const proposals: Proposal[] = []
    let bytes = 0
    this.#looksLeft = maxLooks
    for (const schedule of due) {
      const { name, job, json } = schedule
      const lacksRoom = job !== null && (store.sizeBytes >= store.maxBytes || !store.queues.hasRoomFor(job.queue))
      if (changing.has(name) || lacksRoom) continue
      for (const time of this.#dueTimes(schedule, unixMs)) {
        proposals.push(proposalOf(schedule, time))
        bytes += json.length
        if (bytes >= maxBytes) this.#looksLeft = 0
      }
    }
    if (proposals.length === 0) return
    this.#appended = { term: raft.currentTerm, index: this.#routing.appendOwn(proposals, nowMs) ?? 0 }
  }

  /** Whether it is known that no schedule is due by this time. */
  isIdleThrough(unixMs: number): boolean {
    const { schedules } = this.#core.store
    const idle = this.#idle
    const isCurrent = idle?.schedules === schedules && idle.changeCount === schedules.changeCount
    return schedules.size === 0 || (isCurrent && unixMs < idle.untilMs)
  }

  /** The schedules that are due, the longest first. */
  #findDue(unixMs: number): readonly Schedule[] {
    const { schedules } = this.#core.store
    const { changeCount } = schedules
    if (this.isIdleThrough(unixMs)) return []
    const due: { readonly schedule: Schedule; readonly dueMs: number }[] = []
    let untilMs = Number.POSITIVE_INFINITY
    this.#looksLeft = maxLooks
    for (const schedule of schedules.all()) {
      if (!this.#nextMs.has(schedule) && this.#looksLeft > 0)
        this.#nextMs.set(schedule, this.#look(schedule, schedule.throughMs))
      const dueMs = this.#nextMs.get(schedule)
      untilMs = Math.min(untilMs, dueMs ?? 0)
      if (dueMs !== undefined && dueMs <= unixMs) due.push({ schedule, dueMs })
    }
    this.#idle = { schedules, changeCount, untilMs }
    return due.sort((a, b) => a.dueMs - b.dueMs).map(({ schedule }) => schedule)
  }

  *#dueTimes(schedule: Schedule, unixMs: number): Generator<Due, void, undefined> {
    const { name, missed } = schedule
    for (let dueMs = this.#nextMs.get(schedule) as number; dueMs <= unixMs && this.#looksLeft > 0; ) {
      const isMissed = unixMs - dueMs > maxLateMs
      const throughMs = isMissed ? unixMs - maxLateMs - 1 : dueMs
      yield { name, dueMs: isMissed && missed === 'skip' ? null : dueMs, throughMs }
      dueMs = this.#look(schedule, throughMs)
    }
  }

  #look(schedule: Schedule, afterMs: number): number {
    this.#looksLeft -= schedule.timing.kind === 'cron' ? 1 : 0.1
    return nextDueMs(schedule, afterMs) ?? Number.POSITIVE_INFINITY
  }

  /**
   * Schedules that entries in progress change. They wait, or a command could follow the deletion of its schedule. Null
   * when this is unknown.
   */
  #changingNames(): ReadonlySet<string | null> | null {
    const { store, raft } = this.#core
    if (store.appliedIndex === raft.log.lastIndex) return new Set()
    const entries = raft.cachedEntries(store.appliedIndex + 1, raft.log.lastIndex, Number.POSITIVE_INFINITY)
    return entries && new Set(entries.map(({ kind, payload }) => (kind === 'store' ? changedSchedule(payload) : null)))
  }
}

function proposalOf({ job, json }: Schedule, due: Due): Proposal {
  if (job !== null || due.dueMs === null) return ownChange({ op: 'due', ...due })
  return { kind: 'json', origin: 0, sequence: 0, key: dueKey(due), traceparent: null, payload: Buffer.from(json) }
}
