// The jobs of one queue, with every sorted index that the queue needs. Jobs change only through `replace`, so the
// indexes always agree. Only life.ts calls `replace`.

import { Ordered } from '../../../common/ordered.ts'
import { type JobState, jobStates } from '../commands/job-changes.ts'
import type { Size } from '../size.ts'
import { Begun } from './begun.ts'
import { expiryMsOf, hasOwnExpiry, isExempt } from './expiry.ts'
import { Groups, type Turn } from './groups.ts'
import { byDueTime, HeldJobs, isHeld } from './holds.ts'
import { countJob, hasEnded, isPausing, isSuspect, type Job } from './job.ts'
import { JobIndex } from './job-index.ts'
import { KeptData } from './kept-data.ts'
import { isLarge } from './meta.ts'
import { byPriority, placeInLine } from './places.ts'
import type { QueueSettings } from './settings.ts'
import { Stopping, type StoppingAttempt, stoppingBytes } from './stopping.ts'
import { UniqueKeys } from './unique-keys.ts'
import { isReleasedFailure } from './used-failures.ts'
import { OpenVersions } from './versions.ts'

/** The position of a job among those of its state. */
export interface JobPlace extends Pick<Job, 'atMs' | 'sequence'> {}

export class JobTable {
  /** The jobs of each state, oldest first. Delayed jobs are sorted by their due time. */
  readonly byState = perState(() => new Ordered<Job, JobPlace>(byTime))
  readonly bytesByState = perState(() => 0)
  /** Delayed jobs that pause after a failed attempt. */
  readonly pausing = new Ordered<Job, JobPlace>(byTime)
  /** Delayed workflows with a step in its retry backoff, except those in `pausing`. Only the status reads them. */
  readonly backingOff = new Ordered<Job, JobPlace>(byTime)
  /** Waiting jobs that the queue's `expires` does not apply to, because they have started or have their own expiry. */
  readonly exempt = new Ordered<Job, JobPlace>(byTime)
  readonly ownExpiring = new Ordered<Job>((a, b) => expiryMsOf(a) - expiryMsOf(b) || a.sequence - b.sequence)
  /** Running jobs under the queue's `maxRun`, earliest start first. Jobs with their own `maxRun` are in `ownTimed`. */
  readonly timed = new Ordered<Job>(byClusterTime)
  readonly ownTimed = new Ordered<Job>(
    (a, b) => ownEndMs(a, 'maxRunMs') - ownEndMs(b, 'maxRunMs') || a.sequence - b.sequence,
  )
  /**
   * Done and cancelled jobs with generated ids, in the order in which they will be deleted. Other ended jobs are in
   * `namedResults`, `ownKept` or `failures`. A child that its parent may still read is in none of the four.
   */
  readonly results = new Ordered<Job>(byClusterTime)
  readonly namedResults = new Ordered<Job>(byClusterTime)
  readonly ownKept = new Ordered<Job>(
    (a, b) => ownEndMs(a, 'keepMs') - ownEndMs(b, 'keepMs') || a.sequence - b.sequence,
  )
  readonly failures = new Ordered<Job, JobPlace>(byTime)
  /** The ids of the unfinished jobs whose meta has reached a tenth of its limit. Only the status reads them. */
  readonly withLargeMeta = new Set<string>()
  /** The number of failed children whose parent has ended. Only the status reads it. */
  releasedFailures = 0
  readonly held = new HeldJobs()
  readonly versions = new OpenVersions()
  readonly keptData: KeptData
  readonly begun: Begun
  readonly groups: Groups
  readonly uniqueKeys: UniqueKeys
  /**
   * With `fair`, groups take turns, and all jobs without a group count as one group. This is the sequence number of
   * that group's last start, or 0. See groups.ts.
   */
  turnOfUngrouped = 0
  /** Whether the job that started last was held, which means a workflow that could not continue. See assignment.ts. */
  wasTurnOfHeld = false
  /** While the queue is being deleted: jobs up to this sequence count as gone. Otherwise 0. */
  deletedThrough = 0
  /**
   * The jobs without a group that may start, in starting order. Jobs that have lost their worker twice may crash
   * workers. They are in `#suspectsLine` instead, so that they delay no other jobs.
   */
  readonly #line = new Ordered<Job>(byPriority)
  readonly #suspectsLine = new Ordered<Job>(byPriority)
  readonly #heldLine = new Ordered<Job>(byDueTime)
  readonly #stopping = new Stopping()
  readonly #byId = new JobIndex()
  readonly #total: Size
  #size = 0

  /** `total` counts the bytes of all queues. */
  constructor(owner: { readonly settings: QueueSettings }, total: Size) {
    this.keptData = new KeptData(total)
    this.begun = new Begun(owner, this.#stopping)
    this.groups = new Groups(owner, { stopping: this.#stopping, begun: this.begun }, total)
    this.uniqueKeys = new UniqueKeys(this.#stopping)
    this.#total = total
  }

  get size(): number {
    return this.#size
  }

  /** The attempts that have ended, for example by a timeout, but whose handlers may still run. */
  get stopping(): Omit<Stopping, 'add' | 'remove'> {
    return this.#stopping
  }

  /**
   * All waiting jobs, as lists that are each in starting order. Null if these lists lack a job: one that has a group,
   * may not start, or is a workflow that could not continue.
   */
  get waitingLines(): readonly Ordered<Job>[] | null {
    const lines = [this.#line, this.#suspectsLine].filter((line) => line.size > 0)
    return this.#line.size + this.#suspectsLine.size === this.byState.waiting.size ? lines : null
  }

  /** Returns an empty list that sorts jobs in starting order, for a caller that must sort the waiting jobs itself. */
  newLine(): Ordered<Job> {
    return new Ordered<Job>(byPriority)
  }

  get(id: string): Job | undefined {
    const job = this.getStored(id)
    return job !== undefined && this.isDeleted(job) ? undefined : job
  }

  /** Returns the job with this id, even if it counts as gone because its queue is being deleted. */
  getStored(id: string): Job | undefined {
    return this.#byId.get(id)
  }

  /**
   * Whether the job counts as gone because its queue is being deleted. It stays in this table until the deletion
   * reaches it.
   */
  isDeleted(job: Job): boolean {
    return job.sequence <= this.deletedThrough
  }

  /**
   * Returns the job that starts next. With `ofSuspects`, it considers only jobs that have lost their worker twice.
   * Otherwise it considers only the other jobs.
   */
  next(ofSuspects: boolean): Turn | undefined {
    const job = (ofSuspects ? this.#suspectsLine : this.#line).first
    const grouped = this.groups.next(ofSuspects)
    if (job === undefined) return grouped
    const place = placeInLine(job)
    const turn = { job, place: this.turnOfUngrouped === 0 ? place : Math.max(place, this.turnOfUngrouped) }
    return grouped !== undefined && startsBefore(grouped, turn) ? grouped : turn
  }

  /** The job that starts next among the workflows that could not continue. `next` leaves those workflows out. */
  get nextHeld(): Job | undefined {
    const job = this.#heldLine.first
    const grouped = this.groups.nextHeld
    return job === undefined || (grouped !== undefined && byDueTime(grouped, job) < 0) ? grouped : job
  }

  /**
   * Adds, changes or deletes a job in every index. `old` is null for a new job, and `next` is null for a deleted job.
   * Both have the same id and unique key.
   */
  replace(old: Job | null, next: Job | null): void {
    const { group, details } = (old ?? next) as Job
    if (old !== null) {
      this.byState[old.state].remove(old)
      this.#timeIndexOf(old)?.remove(old)
      if (hasOwnExpiry(old)) this.ownExpiring.remove(old)
      this.#waitingLineOf(old)?.remove(old)
      this.begun.count(old, -1)
      this.bytesByState[old.state] -= countJob(this.#total, old, -1)
      this.#size--
      this.held.count(old, -1)
      if (isReleasedFailure(old)) this.releasedFailures--
      if (old.details.meta !== null && isLarge(old.details.meta)) this.withLargeMeta.delete(old.id)
      if (next === null && old.state === 'done') this.keptData.delete(old)
    }
    this.#byId.replace(old, next)
    this.versions.replace(old, next)
    if (next !== null) {
      this.byState[next.state].add(next)
      this.#timeIndexOf(next)?.add(next)
      if (hasOwnExpiry(next)) this.ownExpiring.add(next)
      this.#waitingLineOf(next)?.add(next)
      this.begun.count(next, 1)
      this.bytesByState[next.state] += countJob(this.#total, next, 1)
      this.#size++
      this.held.count(next, 1)
      if (isReleasedFailure(next)) this.releasedFailures++
      const { meta } = next.details
      if (meta !== null && isLarge(meta) && !hasEnded(next)) this.withLargeMeta.add(next.id)
    }
    const nextGroup = next === null ? group : next.group
    if (group !== null) this.groups.replace(group, old, nextGroup === group ? next : null)
    if (nextGroup !== group && nextGroup !== null) this.groups.replace(nextGroup, null, next)
    if (details.unique !== undefined) this.uniqueKeys.replace(details.unique, old, next)
  }

  /** Adds or removes a stopping attempt: one that has ended, but whose handler may still run. */
  setStopping(attempt: StoppingAttempt, isStopping: boolean): void {
    // Re-index the job with this id, which cannot start while the old handler runs. It may be a new job that reuses the
    // id, in another group.
    const job = this.getStored(attempt.id)
    if (job !== undefined) {
      this.#waitingLineOf(job)?.remove(job)
      this.begun.count(job, -1)
    }
    if (isStopping) this.#stopping.add(attempt)
    else this.#stopping.remove(attempt)
    this.#total.countRemains(stoppingBytes(attempt), isStopping ? 1 : -1)
    if (job !== undefined) {
      this.#waitingLineOf(job)?.add(job)
      this.begun.count(job, 1)
    }
    for (const group of [attempt.group, job?.group ?? null]) if (group !== null) this.groups.refresh(group)
    if (attempt.unique !== undefined) this.uniqueKeys.refresh(attempt.unique)
  }

  /** Returns the line in which the job waits to start. Null when the job has a group, or may not start. */
  #waitingLineOf(job: Job): Ordered<Job> | null {
    if (job.state !== 'waiting' || job.group !== null || job.details.isAway) return null
    if (this.#stopping.get(job.id) !== undefined) return null
    if (isHeld(job)) return this.#heldLine
    return isSuspect(job) ? this.#suspectsLine : this.#line
  }

  /** Returns the time-sorted index in which the job belongs, such as `timed` or `results`, or null. */
  #timeIndexOf(job: Job): Pick<Ordered<Job>, 'add' | 'remove'> | null {
    const { state, details } = job
    if (state === 'waiting') return isExempt(job) ? this.exempt : null
    if (state === 'blocked') return null
    if (state === 'running') return details.settings?.maxRunMs === undefined ? this.timed : this.ownTimed
    if (state === 'delayed' && isPausing(job)) return this.pausing
    if (state === 'delayed') return details.waits?.open.some(({ kind }) => kind === 'backoff') ? this.backingOff : null
    if (details.parent?.isPinned) return null
    if (state === 'failed') return this.failures
    if (details.settings?.keepMs !== undefined) return this.ownKept
    return job.isNamed ? this.namedResults : this.results
  }
}

export function startsBefore(a: Turn, b: Turn): boolean {
  return (b.job.priority - a.job.priority || a.place - b.place || a.job.sequence - b.job.sequence) < 0
}

/** Returns the cluster time at which the job's own `maxRun` (timeout) or `keep` (retention) ends, or Infinity. */
export function ownEndMs({ runs, details }: Job, limit: 'maxRunMs' | 'keepMs'): number {
  return runs.clusterTimeMs + (details.settings?.[limit] ?? Number.POSITIVE_INFINITY)
}

export function byClusterTime(a: Job, b: Job): number {
  return a.runs.clusterTimeMs - b.runs.clusterTimeMs || a.sequence - b.sequence
}

function byTime(a: JobPlace, b: JobPlace): number {
  return a.atMs - b.atMs || a.sequence - b.sequence
}

function perState<Value>(create: () => Value): Record<JobState, Value> {
  return Object.fromEntries(jobStates.map((state) => [state, create()])) as Record<JobState, Value>
}
