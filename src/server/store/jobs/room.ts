// The rules by which a backlog drains from a full store, from cluster version 10 on. A job grows while it works, by its
// steps, waits and children, and frees its room only when it ends. So if all jobs may grow, they use up the reserve
// together. Then every slot holds a job that waits for room, and none can end.
//
// A family is a job, its head, with all its descendants. The rules begin at these shares of the limit:
//
//   17/16  A queue whose begun jobs sleep, wait or are blocked starts no new job (room-starts.ts).
//   18/16  The writes of attempts that need room are refused. The oldest family with such a write becomes the lead.
//   20/16  The writes of the lead are refused, too.
//
// So the last eighth belongs to one family, which can end in it and free its room for the next. The lead stays while it
// sleeps, or several families would share that eighth. It starts before other jobs, and takes the slot of a refused
// attempt if it needs one.
//
// For example, the limit is 16 MB, and 8 slots run parents that each add 1 MB of children to their own queue. The first
// parents add their children, and block. From 17 MB on, children start and new parents do not. At 18 MB, the remaining
// parents are refused. The oldest becomes the lead, and adds its children. If refused parents hold all slots, one of
// them gives way to these children. When the lead is done, its room is free, and the next parent follows.

import { since } from '../../../common/cluster-version.ts'
import { unreadQueue } from '../../../common/workflow.ts'
import { isIndex } from '../../json/json.ts'
import { isPlainName, name } from '../commands/fields.ts'
import { object, optional, type ValueOf } from '../shape.ts'
import { hasBegun, rootOf } from './begun.ts'
import type { Families } from './families.ts'
import { hasEnded, type Job } from './job.ts'
import type { OpenQueue, StoreState } from './open-queue.ts'
import { type RefusedAttempt, RefusedAttempts } from './refused.ts'

/** Shares of the store's limit. */
export const roomLevels = { short: 17 / 16, tight: 18 / 16, reserve: 20 / 16 } as const

const JobName = object({ queue: isPlainName, id: name })
type JobName = ValueOf<typeof JobName>

export const RoomHead = object({ lead: optional(JobName), evictions: isIndex, inheritedBytes: optional(isIndex) })
export type RoomHead = ValueOf<typeof RoomHead>

export interface QueuedJob {
  readonly queue: string
  readonly job: Job
}

/** A transaction that may use the reserve. */
export interface ReserveWrite {
  /** The bytes that it adds, if each job that it makes done counts as deleted, apart from its result. */
  readonly growthBytes: number
  /** The bytes that it still takes a few seconds later: results go, but a child stays as long as its parent. */
  readonly lastingBytes: number
  /** The running jobs whose workers send it. */
  readonly writers: readonly QueuedJob[]
  /** The jobs to which it sends messages. */
  readonly receivers: readonly QueuedJob[]
  /** Whether a worker sends it until it is accepted. The progress of a job is given up instead. */
  readonly isKept: boolean
}

interface AllQueues {
  readonly families: Pick<Families, 'firstBlockedChildOf'>
  get(name: string): Pick<OpenQueue, 'jobs' | 'settings'> | undefined
  change(name: string): unknown
}

/** It keeps a long line of ancestors, or a circle in a forged snapshot, from blocking the node. */
const maxDepth = 100

export class Room {
  /** Counts the attempts that have given way to a lead. */
  evictions = 0
  /**
   * How far the store was above 18/16 when it got these rules. Cluster version 9 may have used up the reserve, so that
   * no lead could grow. The two upper levels are therefore higher by this much, until room is no longer short.
   */
  inheritedBytes = 0
  #lead: JobName | null = null
  #refused = new RefusedAttempts()
  readonly #store: StoreState
  readonly #queues: AllQueues

  constructor(store: StoreState, queues: AllQueues) {
    this.#store = store
    this.#queues = queues
  }

  /** Call it when the cluster version has risen to 10. */
  inherit(): void {
    this.inheritedBytes = Math.max(Math.ceil(this.#store.sizeBytes - this.bytesAt('tight')), 0)
  }

  bytesAt(level: 'tight' | 'reserve'): number {
    return roomLevels[level] * this.#store.maxBytes + this.inheritedBytes
  }

  /** The head of the lead. */
  get lead(): QueuedJob | undefined {
    return this.#lead === null ? undefined : this.#find(this.#lead)
  }

  get refused(): Pick<RefusedAttempts, 'size' | 'get' | 'countIn' | 'endsOf'> {
    return this.#refused
  }

  /** Whether the queue starts only jobs that have begun. */
  holds({ jobs }: Pick<OpenQueue, 'jobs'>): boolean {
    return jobs.begun.holding > 0 && this.#store.isShort
  }

  /**
   * Whether the queue starts no job until the jobs of its `onFailure` are taken. The store never refuses those, and
   * each may be three times as large as the job that has failed. So an outage could otherwise exhaust the heap.
   */
  waitsForFailureJobs({ name, settings: { onFailure } }: Pick<OpenQueue, 'name' | 'settings'>): boolean {
    if (onFailure === null || !this.#store.isBeyondReserve || this.#leadsBackTo(name, onFailure.queue)) return false
    return this.#queues.get(onFailure.queue)?.jobs.byState.waiting.first !== undefined
  }

  /**
   * The same for `onUnread`, which is never part of a circle. The default queue may have no worker, and a few old
   * messages there must not keep a backlog from draining. So it holds back only a queue whose oldest waiting job has
   * messages, and only when its own jobs are larger than the whole reserve.
   */
  waitsForUnreadJobs({ name, jobs, settings: { onUnread } }: Pick<OpenQueue, 'name' | 'jobs' | 'settings'>): boolean {
    const { isBeyondReserve, maxBytes, version } = this.#store
    if (!isBeyondReserve) return false
    if (onUnread !== null) return this.#queues.get(onUnread.queue)?.jobs.byState.waiting.first !== undefined
    if (version < since.unreadQueue || name === unreadQueue) return false
    const unreadBytes = this.#queues.get(unreadQueue)?.jobs.bytesByState.waiting ?? 0
    const messages = jobs.byState.waiting.first?.details.meta?.messages ?? 0
    return messages > 0 && unreadBytes > (roomLevels.reserve - 1) * maxBytes
  }

  /** Queues whose `onFailure` settings form a circle would wait for each other. A very long chain counts as one. */
  #leadsBackTo(name: string, target: string): boolean {
    let next: string | undefined = target
    for (let depth = 0; depth < maxDepth && next !== undefined && next !== name; depth++)
      next = this.#queues.get(next)?.settings.onFailure?.queue
    return next !== undefined
  }

  /**
   * The roots under which descendants of the lead may wait. A grandchild from before cluster version 10 takes the
   * family of its parent for its root. One line of blocked descendants is enough, because the next follows its end.
   */
  *rootsOfLead(): Generator<number, void, undefined> {
    const head = this.lead?.job
    let root = head && rootOf(head)
    for (let parent = head, depth = 0; root !== undefined && depth < maxDepth; depth++) {
      yield root
      parent = this.#queues.families.firstBlockedChildOf(parent?.details.family)
      root = parent?.details.family
    }
  }

  isOfLead(member: QueuedJob): boolean {
    const { lead } = this
    if (lead === undefined) return false
    const root = rootOf(lead.job)
    // A grandchild from before cluster version 10 does not know its root.
    return (root !== undefined && root === rootOf(member.job)) || this.#headOf(member).job === lead.job
  }

  /** Whether `admits`, which takes longer, would take a write of at most so many bytes and change nothing. */
  hasPlentyFor(bytes: number): boolean {
    return this.#isIdle && !this.#store.isShort && this.#fits(bytes, 'tight')
  }

  /** Decides whether the store takes the write, and notes which attempts wait. */
  admits(write: ReserveWrite): boolean {
    const { writers, receivers, isKept } = write
    this.settle()
    const waiting = isKept ? writers : []
    let isAdmitted = this.#passes(write)
    if (!isAdmitted) {
      for (const writer of waiting) this.#noteRefusal(writer)
      this.#chooseLead(receivers.find(({ job }) => hasBegun(job) && mayLead(job)))
      isAdmitted = !this.#store.isBeyondReserve && [...writers, ...receivers].some((one) => this.isOfLead(one))
    }
    if (isAdmitted) for (const { queue, job } of waiting) this.#refused.delete({ queue, id: job.id })
    return isAdmitted
  }

  /** When room is no longer short, the next lead has its eighth again. So a lead that sleeps for long can go. */
  settle(): void {
    if (this.#isIdle) return
    if (this.#store.isShort) this.#chooseLead()
    else {
      this.inheritedBytes = 0
      this.#lead = null
      this.#refused = new RefusedAttempts()
    }
  }

  /** Call it for each change of a job. See JobTable.replace. */
  follow(queue: string, old: Job | null, next: Job | null): void {
    if (old === null) return
    if (this.#refused.size > 0 && old.state === 'running' && next?.state !== 'running')
      this.#refused.delete({ queue, id: old.id })
    if (this.#lead?.id === old.id && this.#lead.queue === queue && (next === null || !mayLead(next))) this.#lead = null
    if (old.state !== 'running' || !next?.runs.held?.isStuck || next.state === 'running') return
    // A family that waits for a deployment would keep all others waiting for room.
    if (this.isOfLead({ queue, job: next })) this.#lead = null
  }

  get #isIdle(): boolean {
    return this.#lead === null && this.#refused.size === 0 && this.inheritedBytes === 0
  }

  /** Whether the write needs nothing of the lead's eighth, or only for a moment. */
  #passes({ growthBytes, lastingBytes }: ReserveWrite): boolean {
    // The lead cannot grow either, so only ends can help.
    if (this.#store.isBeyondReserve) return growthBytes <= 0
    if (lastingBytes <= 0) return this.#fits(growthBytes, 'reserve')
    return this.#fits(Math.max(growthBytes, lastingBytes), 'tight')
  }

  #fits(growthBytes: number, level: 'tight' | 'reserve'): boolean {
    return this.#store.sizeBytes + growthBytes <= this.bytesAt(level)
  }

  #noteRefusal(writer: QueuedJob): void {
    const { queue, job } = writer
    this.#refused.put({ queue, id: job.id, group: job.group, age: this.#headOf(writer).job.sequence })
    // The lead may be waiting for its slot.
    this.#queues.change(queue)
  }

  /** Without `receiver`, jobs that all wait for messages could fill the store, and no message would reach them. */
  #chooseLead(receiver?: QueuedJob): void {
    if (this.#lead !== null) return
    const { oldest } = this.#refused
    const member = oldest === undefined ? receiver : this.#find(oldest)
    if (member === undefined) return
    const { queue, job } = this.#headOf(member)
    this.#lead = { queue, id: job.id }
  }

  /** The highest ancestor that may lead, or the job itself. */
  #headOf(member: QueuedJob): QueuedJob {
    let head = member
    for (let depth = 0; depth < maxDepth; depth++) {
      const { parent } = head.job.details
      const above = parent?.isPinned ? this.#find(parent) : undefined
      if (above === undefined || above.job.details.family !== parent?.family || !mayLead(above.job)) break
      head = above
    }
    return head
  }

  #find({ queue, id }: JobName): QueuedJob | undefined {
    const job = this.#queues.get(queue)?.jobs.getStored(id)
    return job && { queue, job }
  }

  // Snapshots

  /** `room` is undefined until there is something to save. */
  copy(): { readonly room: RoomHead | undefined; readonly refused: Iterable<RefusedAttempt> } {
    const { evictions, inheritedBytes } = this
    const head = { lead: this.#lead ?? undefined, evictions, inheritedBytes: inheritedBytes || undefined }
    const isUnused = this.#lead === null && evictions + inheritedBytes === 0
    return { room: isUnused ? undefined : head, refused: this.#refused.copy() }
  }

  /** Call these two after all jobs are loaded. They return whether the row agrees with the jobs. */
  loadHead({ lead, evictions, inheritedBytes = 0 }: RoomHead): boolean {
    this.inheritedBytes = inheritedBytes
    this.evictions = evictions
    this.#lead = lead === undefined ? null : { queue: lead.queue, id: lead.id }
    return lead === undefined || (this.lead !== undefined && mayLead(this.lead.job))
  }

  loadRefused({ queue, id, group, age }: RefusedAttempt): boolean {
    const job = this.#find({ queue, id })?.job
    if (job?.state !== 'running' || job.group !== group || this.#refused.get({ queue, id }) !== undefined) return false
    this.#refused.put({ queue, id, group: job.group, age })
    return true
  }
}

/** Signals come from outside its family, and have no deadline. Their senders may be waiting for room themselves. */
function mayLead(job: Job): boolean {
  return !hasEnded(job) && job.details.awaiting === undefined
}
