// All queues. A queue exists while it has jobs, workers or settings of its own.

import { since } from '../../../common/cluster-version.ts'
import { compareTexts } from '../../../common/ordered.ts'
import { type MessageStatus, unreadQueue } from '../../../common/workflow.ts'
import type { FinishJob } from '../commands/job-changes.ts'
import { bytesPerItem, limits } from '../commands/limits.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Budget } from '../entry-context.ts'
import type { Session } from '../sessions.ts'
import { Size, utf8BytesOf } from '../size.ts'
import { Families, type FamilyLink } from './families.ts'
import { keepOutcome } from './fixed-outcomes.ts'
import type { KeptMessage } from './inbox.ts'
import { type Details, hasEnded, type Job, outcomeOf, workBytesOf } from './job.ts'
import type { Transition } from './life.ts'
import { addFailureJob } from './on-failure.ts'
import type { Shared, StoreState } from './open-queue.ts'
import { Queue } from './queue.ts'
import { QueueNames } from './queue-names.ts'
import { Room } from './room.ts'
import { followParent } from './shelving.ts'
import { unreadJobOf, unreadTargetOf } from './unread.ts'

type Found = { readonly queue: Queue; readonly job: Job } | RefusalCode

export interface JobChange {
  readonly queue: string
  readonly index: number
  readonly transition: Transition
  /** The job before the change. Null for a new job. */
  readonly old: Job | null
  /** The job after the change. Null for a deleted job. */
  readonly next: Job | null
  /** No job of the queue waits or runs after the change. */
  readonly isIdle: boolean
}

/** An event that a client has sent to the listeners of a queue. */
export interface Publication {
  readonly queue: string
  readonly event: string
  readonly json: string
}

export interface JobObserver {
  attempted(queue: string, old: Job, next: Job, timestampMs: number): void
  sent(queue: string, status: MessageStatus | 'unread', timestampMs: number): void
}

export class Queues implements Shared {
  /** The last sequence number that was given out. Jobs, families and the starts of `fair` groups share this counter. */
  sequence = 0
  readonly memory = new Size()
  readonly families = new Families(this.memory)
  readonly names: QueueNames
  readonly room: Room
  /** While this is a list, it receives every change of a job and every publication. It is not replicated. */
  jobChanges: (JobChange | Publication)[] | null = null
  /** An observer of the start and end of each attempt, and of each message. It is not part of the replicated state. */
  observer: JobObserver | null = null
  /** The sum of the bytes of work that changes of jobs have caused on this node. It is not replicated. */
  workBytes = 0
  #budget: Budget = { left: 0 }
  readonly #store: StoreState
  readonly #byName = new Map<string, Queue>()
  #sorted: readonly Queue[] = []
  /** The queues that the current entry has changed. */
  readonly #changed = new Set<Queue>()

  constructor(store: StoreState) {
    this.#store = store
    this.names = new QueueNames(store)
    this.room = new Room(store, this)
  }

  get(name: string): Queue | undefined {
    return this.#byName.get(name)
  }

  /** Returns all queues, sorted by name. */
  all(): readonly Queue[] {
    return this.#sorted
  }

  /** The number of queues that do not exist but count against the limit, because a schedule or setting names them. */
  get onlyNamed(): number {
    return this.names.size - this.counted
  }

  /** The number of existing queues that count against the limit. */
  get counted(): number {
    return this.#byName.size - Number(this.#byName.has(unreadQueue) && this.names.isFree(unreadQueue))
  }

  hasRoomFor(name: string): boolean {
    if (this.#store.version >= since.resultLimits) return this.names.hasRoomFor(name)
    return this.#byName.size < limits.queues || this.#byName.has(name)
  }

  /**
   * Whether the limit on the number of queues allows all these names. Always true before `since.resultLimits`, when
   * only existing queues count.
   */
  mayName(names: readonly (string | undefined)[]): boolean {
    return this.#store.version < since.resultLimits || this.names.hasRoomForAll(names)
  }

  /** Returns the queue, and marks it as changed by the current log entry. Creates the queue if necessary. */
  change(name: string): Queue {
    let queue = this.#byName.get(name)
    if (queue === undefined) {
      queue = new Queue(name, this.#store, this)
      this.#byName.set(name, queue)
      this.names.count(name, 1)
      this.#sorted = [...this.#sorted, queue].sort((a, b) => compareTexts(a.name, b.name))
    }
    this.#changed.add(queue)
    return queue
  }

  /** Begins an entry, and returns its work budget. */
  begin(): Budget {
    this.#budget = { left: limits.itemsPerEntry }
    return this.#budget
  }

  /** Counts bytes that the node must read or send against the current entry's work budget. */
  spend(bytes: number): void {
    this.workBytes += bytes
    if (this.#store.version >= since.budgetedBytes) this.#budget.left -= Math.floor(bytes / bytesPerItem)
  }

  /** Ends the current entry: starts the jobs that can start now. */
  advance(budget: Budget): void {
    this.room.settle()
    for (const queue of this.#changed) {
      queue.advance(budget)
      if (!queue.isUnused) continue
      this.#byName.delete(queue.name)
      this.names.count(queue.name, -1)
      this.#sorted = this.#sorted.filter((other) => other !== queue)
    }
    this.endChanges()
  }

  /** Forgets which queues the current log entry, or the loading of a snapshot, has changed. */
  endChanges(): void {
    if (this.#changed.size > 0) this.#changed.clear()
  }

  /** Passes a job's change on to the state that all queues share and to the observers. Adds any `onFailure` job. */
  noteChange(queue: string, transition: Transition, old: Job | null, next: Job | null): void {
    const job = (old ?? next) as Job
    // The data is read only for a new job and for a worker, and a result only for the parent that keeps it.
    const readsJson = old === null || transition === 'start' || (old.state === 'done' && old.details.parent?.isPinned)
    this.spend(workBytesOf(job) + (readsJson ? utf8BytesOf(job, job.json) : 0))
    this.families.follow(old, next)
    if (old !== null && next?.details.family !== undefined)
      followParent(this.families, old, next, {
        version: this.#store.version,
        settings: (this.get(queue) as Queue).settings,
      })
    this.names.follow(old, next)
    this.room.follow(queue, old, next)
    const parent = old?.details.parent
    if (
      old !== null &&
      parent?.isPinned &&
      hasEnded(old) &&
      next?.state !== old.state &&
      this.#store.version >= since.fixedOutcomes
    )
      keepOutcome(this.families, this.get(parent.queue)?.jobs.get(parent.id), old)
    this.jobChanges?.push({
      queue,
      index: this.#store.now.index,
      transition,
      old,
      next,
      isIdle: isIdle(this.get(queue)),
    })
    if (old !== null && next !== null && (old.state === 'running') !== (next.state === 'running'))
      this.observer?.attempted(queue, old, next, this.#store.now.timestampMs)
    if (transition === 'fail') addFailureJob(this.#store, this.get(queue) as Queue, next as Job)
  }

  /** Tells the observer of the messages that an ended job never read, and adds a job for each. */
  reportUnread(queue: string, job: Job, messages: readonly KeptMessage[]): void {
    const target = unreadTargetOf(this.get(queue), job, this.#store.version)
    for (const message of messages) {
      this.observer?.sent(queue, 'unread', this.#store.now.timestampMs)
      if (target !== null) this.#store.addJob(unreadJobOf(target, { queue, job }, message))
    }
  }

  /** Whether an ancestor is about to cancel or shelve the job. Such a job must not start. */
  pendingCascadeOf(job: Job): 'cancel' | 'shelve' | undefined {
    if (job.details.parent === undefined || this.families.nextDue === undefined) return undefined
    // The depth limit keeps a long chain of ancestors, or a cycle in a forged snapshot, from blocking the node.
    for (let { parent } = job.details as Details, depth = 0; parent?.isPinned && depth < 100; depth++) {
      const family = this.families.get(parent.family)
      if (family?.task.kind === 'cancel') return 'cancel'
      if (family?.pass !== undefined && family.pass.kind !== 'continue') return 'shelve'
      parent = this.get(parent.queue)?.jobs.get(parent.id)?.details.parent
    }
    return undefined
  }

  /**
   * Returns the linked child, or undefined if it was deleted. With `isStoredEnough`, a child is also returned while the
   * deletion of its queue has not removed it yet.
   */
  childOf({ queue, id, family }: FamilyLink, isStoredEnough = false): Job | undefined {
    const jobs = this.get(queue)?.jobs
    const job = isStoredEnough ? jobs?.getStored(id) : jobs?.get(id)
    return job?.details.parent?.family === family ? job : undefined
  }

  isRunning({ queue, id, token }: { readonly queue: string; readonly id: string; readonly token: number }): boolean {
    const job = this.get(queue)?.jobs.get(id)
    return job?.state === 'running' && job.runs.token === token
  }

  /** The running job that a worker wants to finish, or why it cannot. */
  findRunning(finish: FinishJob): Found {
    if (finish.queue !== undefined) return attemptIn(this.get(finish.queue), finish) ?? 'job-passed-on'
    const found = this.#sorted.flatMap((queue) => attemptIn(queue, finish) ?? [])
    return found.length > 1 ? 'job-ambiguous' : (found[0] ?? 'job-passed-on')
  }

  /** Notes that the handler of a cancelled or timed-out attempt has stopped, because its worker has sent a finish. */
  confirmStop({ queue, id, token }: FinishJob): void {
    for (const each of queue === undefined ? this.#sorted : [this.get(queue)]) {
      const attempt = each?.jobs.stopping.get(id)
      if (each !== undefined && attempt?.token === token) this.change(each.name).jobs.setStopping(attempt, false)
    }
  }

  /** Tells each queue's workers which sessions are silent: not heard from for some seconds. Call it at each change. */
  followSilence(): void {
    for (const { name, workers } of this.#sorted) {
      if (workers.setSilent((session) => this.#store.sessions.isSilent(session))) this.change(name)
    }
  }

  /** Takes back the jobs of an ended session, as far as the budget allows. */
  dismiss({ id, state }: Session, budget: Budget): void {
    for (const { name, workers, jobs } of this.#sorted) {
      if (workers.has(id) || jobs.stopping.size > 0) this.change(name).attempts.dismiss(id, state === 'closed', budget)
    }
  }
}

/** Whether no job of the queue waits or runs. */
function isIdle(queue: Queue | undefined): boolean {
  return queue === undefined || queue.jobs.byState.waiting.size + queue.jobs.byState.running.size === 0
}

/**
 * Finds the running attempt that a finish names, or the refusal if it has ended. Null when the queue does not know the
 * attempt.
 */
function attemptIn(queue: Queue | undefined, { id, token, outcome }: FinishJob): Found | null {
  const job = queue?.jobs.get(id)
  if (queue === undefined || job === undefined) return null
  if (job.state === 'running' && job.runs.token === token) return { queue, job }
  const ended = outcomeOf(job.runs, token)
  return ended === undefined ? null : ended === outcome ? 'job-finished' : 'job-passed-on'
}
