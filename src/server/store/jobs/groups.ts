// The groups of one queue, and which job of each may start. A group is in a line only while it has such a job, so a
// long group, or one at its limit, costs nothing there.
//
// With `fair`, a start sends the group to the end of the line: its `turn` becomes the newest sequence number. A group
// that is new has no turn, and the sequence of its job puts it at the end, too.

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { isIndex } from '../../json/json.ts'
import { name } from '../commands/fields.ts'
import { limits } from '../commands/limits.ts'
import { listOf, object, type ValueOf } from '../shape.ts'
import { memoryOf, type Size } from '../size.ts'
import type { Begun } from './begun.ts'
import { byGroup, firstIn, type GroupPlace } from './group-order.ts'
import { byDueTime, isHeld } from './holds.ts'
import { hasEnded, isSuspect, type Job } from './job.ts'
import { noStarts, RecentStarts } from './recent-starts.ts'
import type { QueueSettings } from './settings.ts'
import type { Stopping } from './stopping.ts'

/** What the jobs of a group do not tell. Most groups have none. */
export const GroupRecord = object({
  name,
  turn: isIndex,
  /** Cluster times of its starts within the period of `groupRate`. */
  startsMs: listOf(isIndex, limits.rate),
})
export type GroupRecord = ValueOf<typeof GroupRecord>

/** A `GroupRecord` as it is kept in memory. */
interface KeptRecord {
  name: string
  readonly turn: number
  readonly starts: RecentStarts
}

interface Group {
  name: string
  record: KeptRecord | null
  /** Its jobs that are not away, and the running ones among them. */
  open: number
  running: number
  /** The job that may start, while the group is in a line. */
  next: Job | null
  /** When its oldest starts stop counting. Null without any, which takes less memory than a number. */
  wakeMs: number | null
}

/** A job that may start, and its place among those of its priority. */
export interface Turn {
  readonly job: Job
  readonly place: number
}

/** Approximate memory of a group with recent starts, without its name, and of each start. */
const overheadBytes = { group: 352, start: 16 }

export class Groups {
  readonly #all = new Ordered<Group, Pick<Group, 'name'>>((a, b) => compareTexts(a.name, b.name))
  /** The records again, because a copy must not visit a million groups. */
  readonly #records = new Ordered<KeptRecord>((a, b) => compareTexts(a.name, b.name))
  /** The open jobs of all groups that are not away: those that wait, and the others. */
  readonly #waiting = new Ordered<Job, GroupPlace>(byGroup)
  readonly #others = new Ordered<Job, GroupPlace>(byGroup)
  readonly #line = new Ordered<Group>(byTurn)
  readonly #suspectsLine = new Ordered<Group>(byTurn)
  readonly #heldLine = new Ordered<Group>((a, b) => byDueTime(a.next as Job, b.next as Job))
  readonly #byWake = new Ordered<Group>((a, b) => Number(a.wakeMs) - Number(b.wakeMs) || compareTexts(a.name, b.name))
  readonly #owner: { readonly settings: QueueSettings }
  readonly #stopping: Stopping
  readonly #begun: Begun
  readonly #total: Size
  #startsBytes = 0

  constructor(
    owner: { readonly settings: QueueSettings },
    { stopping, begun }: { stopping: Stopping; begun: Begun },
    total: Size,
  ) {
    this.#owner = owner
    this.#stopping = stopping
    this.#begun = begun
    this.#total = total
  }

  /** Approximate memory of what `groupRate` remembers. */
  get startsBytes(): number {
    return this.#startsBytes
  }

  /** The groups that have open jobs, or recent starts. */
  get size(): number {
    return this.#all.size
  }

  /** Cluster time at which `wake` has something to do. */
  get nextWakeMs(): number {
    return this.#byWake.first?.wakeMs ?? Number.POSITIVE_INFINITY
  }

  next(ofSuspects: boolean): Turn | undefined {
    const group = (ofSuspects ? this.#suspectsLine : this.#line).first
    return group === undefined ? undefined : { job: group.next as Job, place: placeOf(group) }
  }

  get nextHeld(): Job | undefined {
    return this.#heldLine.first?.next ?? undefined
  }

  /** The oldest job that is in the group. With a `groupConcurrency` of 1, the others wait for it. */
  firstOf(name: string): Job | undefined {
    const waiting = firstIn(this.#waiting, name)
    const other = firstIn(this.#others, name)
    return other === undefined || (waiting !== undefined && waiting.sequence < other.sequence) ? waiting : other
  }

  firstWaitingOf(name: string): Job | undefined {
    return firstIn(this.#waiting, name)
  }

  /** The jobs that are in a group now, one group after the other. Later changes do not reach them. */
  jobs(): Iterable<Job> {
    return merged(this.#waiting.copy(), this.#others.copy())
  }

  /** The limit that keeps the waiting jobs of the group from starting. */
  limitOf(name: string): 'concurrency' | 'rate' | null {
    const group = this.#find(name)
    return group === undefined ? null : this.#limitOf(group)
  }

  /** See JobTable.replace. */
  replace(name: string, old: Job | null, next: Job | null): void {
    const before = this.#setOf(old)
    const after = this.#setOf(next)
    if (before === null && after === null) return
    const group = this.#take(name)
    group.open += Number(after !== null) - Number(before !== null)
    before?.remove(old as Job)
    after?.add(next as Job)
    group.running +=
      Number(after !== null && next?.state === 'running') - Number(before !== null && old?.state === 'running')
    this.#put(group)
  }

  /** Something other than its jobs has changed. */
  refresh(name: string): void {
    if (this.#find(name) !== undefined) this.#put(this.#take(name))
  }

  /** A job of the group starts. `turn` is 0 without `fair`. */
  noteStart(name: string, turn: number, clusterTimeMs: number): void {
    const group = this.#take(name)
    const hasRate = this.#owner.settings.groupRate !== null
    this.#setRecord(group, turn, hasRate ? this.#recentStarts(group, clusterTimeMs).with(clusterTimeMs) : noStarts)
    this.#put(group)
  }

  /** Forgets the old starts of the group that is due first. */
  wake(clusterTimeMs: number): void {
    this.#review((this.#byWake.first as Group).name, clusterTimeMs)
  }

  /** Applies changed settings to the first group after this name. Returns its name, or null when there is none. */
  reviewAfter(name: string, clusterTimeMs: number): string | null {
    const group = this.#all.firstFrom({ name: `${name}\0` })
    if (group !== undefined) this.#review(group.name, clusterTimeMs)
    return group?.name ?? null
  }

  copy(): Iterable<GroupRecord> {
    const records = this.#records.copy()
    return {
      *[Symbol.iterator]() {
        for (const { name, turn, starts } of records) yield { name, turn, startsMs: starts.all() }
      },
    }
  }

  /** Call it after the jobs are loaded. */
  load({ name, turn, startsMs }: GroupRecord): void {
    const group = this.#take(name)
    this.#setRecord(group, turn, startsMs.length === 0 ? noStarts : new RecentStarts(startsMs.slice()))
    this.#put(group)
  }

  #review(name: string, clusterTimeMs: number): void {
    const group = this.#take(name)
    const turn = this.#owner.settings.fair ? (group.record?.turn ?? 0) : 0
    this.#setRecord(group, turn, this.#recentStarts(group, clusterTimeMs))
    this.#put(group)
  }

  #recentStarts({ record }: Group, clusterTimeMs: number): RecentStarts {
    const rate = this.#owner.settings.groupRate
    return rate === null || record === null ? noStarts : record.starts.after(clusterTimeMs - rate.perMs)
  }

  #setRecord(group: Group, turn: number, starts: RecentStarts): void {
    const old = group.record
    group.record = turn === 0 && starts.length === 0 ? null : { name: group.name, turn, starts }
    if (group.record !== null) this.#records.put(group.record)
    else if (old !== null) this.#records.remove(old)
    this.#startsBytes += this.#total.countRemains(bytesOf(group.record) - bytesOf(old), 1)
  }

  #setOf(job: Job | null): Ordered<Job, GroupPlace> | null {
    if (job === null || hasEnded(job) || job.details.isAway) return null
    return job.state === 'waiting' ? this.#waiting : this.#others
  }

  #find(name: string): Group | undefined {
    const group = this.#all.firstFrom({ name })
    return group?.name === name ? group : undefined
  }

  /** Takes a group out of the lines, so that it can be changed. */
  #take(name: string): Group {
    const group = this.#find(name)
    if (group === undefined) {
      const created = { name, record: null, open: 0, running: 0, next: null, wakeMs: null }
      this.#all.add(created)
      return created
    }
    if (group.next !== null) this.#waitingLineOf(group.next).remove(group)
    if (group.wakeMs !== null) this.#byWake.remove(group)
    this.#begun.closeGroup(name)
    return group
  }

  #put(group: Group): void {
    const { groupConcurrency, groupRate } = this.#owner.settings
    const starts = group.record?.starts ?? noStarts
    // At its limit, the group wakes when a start is possible again. Otherwise it wakes only to forget its starts.
    const oldestMs = starts.newest(groupRate?.jobs ?? 1) ?? starts.newest(1)
    group.wakeMs = oldestMs === undefined ? null : oldestMs + (groupRate?.perMs ?? 1)
    if (group.wakeMs !== null) this.#byWake.add(group)
    group.next = null
    if (this.#begun.hasWaitingInGroups && this.#limitOf(group) === null) this.#begun.openGroup(group.name)
    if (group.running > 0 && this.#limitOf(group) !== null) return
    const first = group.open === 0 ? undefined : this.firstOf(group.name)
    if (first !== undefined) shareName(group, first)
    else if (group.wakeMs === null) {
      this.#setRecord(group, 0, noStarts)
      this.#all.remove(group)
    }
    const job = groupConcurrency === 1 || first?.state === 'waiting' ? first : firstIn(this.#waiting, group.name)
    if (job?.state !== 'waiting' || this.#limitOf(group) !== null || this.#stopping.get(job.id) !== undefined) return
    group.next = job
    this.#waitingLineOf(job).add(group)
  }

  #limitOf({ name, running, record }: Group): 'concurrency' | 'rate' | null {
    const { groupConcurrency, groupRate } = this.#owner.settings
    if (running + this.#stopping.countIn(name) >= groupConcurrency) return 'concurrency'
    return groupRate !== null && (record?.starts.length ?? 0) >= groupRate.jobs ? 'rate' : null
  }

  #waitingLineOf(job: Job): Ordered<Group> {
    if (isHeld(job)) return this.#heldLine
    return isSuspect(job) ? this.#suspectsLine : this.#line
  }
}

/** A group without recent starts exists only while it has a job, and the count of that job covers it. */
function bytesOf(record: KeptRecord | null): number {
  if (record === null || record.starts.length === 0) return 0
  return overheadBytes.group + memoryOf(record.name) + overheadBytes.start * record.starts.length
}

/** The text is the same. But the string of a job that is gone would stay in memory without being counted. */
function shareName(group: Group, job: Job): void {
  group.name = job.group as string
  if (group.record !== null) group.record.name = group.name
}

function* merged(waiting: Iterable<Job>, others: Iterable<Job>): Generator<Job, void, undefined> {
  const rest = others[Symbol.iterator]()
  let other = rest.next()
  for (const job of waiting) {
    for (; !other.done && byGroup(other.value, job) < 0; other = rest.next()) yield other.value
    yield job
  }
  for (; !other.done; other = rest.next()) yield other.value
}

function placeOf({ next, record }: Group): number {
  return Math.max((next as Job).sequence, record?.turn ?? 0)
}

function byTurn(a: Group, b: Group): number {
  return (b.next as Job).priority - (a.next as Job).priority || placeOf(a) - placeOf(b) || compareTexts(a.name, b.name)
}
