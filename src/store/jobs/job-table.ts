// The jobs of one queue, in every order that the queue needs. `replace` is the only change, so the orders always agree.

import type { JobState } from '../coordination-command.ts'
import { compareTexts, Ordered } from '../ordered.ts'
import type { Size } from '../size.ts'
import { countJob, hasEnded, isSuspect, type Job } from './job.ts'
import { JobIndex } from './job-index.ts'
import { Stopping, type StoppingAttempt } from './stopping.ts'

/** The position of a job among those of its state. */
export interface JobPlace extends Pick<Job, 'atMs' | 'sequence'> {}

type GroupPlace = Pick<Job, 'group' | 'sequence'>

export class JobTable {
  /** Oldest first, and delayed jobs by their due time. */
  readonly byState: Readonly<Record<JobState, Ordered<Job, JobPlace>>> = {
    waiting: new Ordered(byTime),
    delayed: new Ordered(byTime),
    running: new Ordered(byTime),
    failed: new Ordered(byTime),
    done: new Ordered(byTime),
    cancelled: new Ordered(byTime),
  }
  readonly bytesByState: Record<JobState, number> = {
    waiting: 0,
    delayed: 0,
    running: 0,
    failed: 0,
    done: 0,
    cancelled: 0,
  }
  /** The jobs that may start. It holds at most one job of each group, so a long group costs nothing here. */
  readonly ready = new Ordered<Job>(byTurn)
  /** The same for suspects, which must not keep the others waiting. */
  readonly readySuspects = new Ordered<Job>(byTurn)
  /** Delayed jobs that pause after a failed attempt. */
  readonly pausing = new Ordered<Job, JobPlace>(byTime)
  /** Running jobs, in the order in which their time is over. */
  readonly timed = new Ordered<Job>(byClusterTime)
  /** Jobs that are done or cancelled, in the order in which they are deleted. */
  readonly results = new Ordered<Job>(byClusterTime)
  readonly namedResults = new Ordered<Job>(byClusterTime)
  readonly #stopping = new Stopping()
  /** Jobs with a group that have not ended. Only the first one of each group may run. */
  readonly #grouped = new Ordered<Job, GroupPlace>(
    (a, b) => compareTexts(a.group ?? '', b.group ?? '') || a.sequence - b.sequence,
  )
  readonly #byId = new JobIndex()
  readonly #total: Size
  readonly #changed: (old: Job | null, next: Job | null) => void
  #size = 0

  /** `total` counts the bytes of all queues. */
  constructor(total: Size, changed: (old: Job | null, next: Job | null) => void) {
    this.#total = total
    this.#changed = changed
  }

  get size(): number {
    return this.#size
  }

  get stopping(): Pick<Stopping, 'size' | 'first' | 'get' | 'countIn' | 'all'> {
    return this.#stopping
  }

  get(id: string): Job | undefined {
    return this.#byId.get(id)
  }

  /** The job for which the other jobs of this group wait. */
  firstOf(group: string): Job | undefined {
    const first = this.#grouped.firstFrom({ group, sequence: 0 })
    return first?.group === group ? first : undefined
  }

  /** The job that follows this one in its group. */
  nextInGroup({ group, sequence }: Job): Job | undefined {
    const next = group === null ? undefined : this.#grouped.firstFrom({ group, sequence: sequence + 1 })
    return next?.group === group ? next : undefined
  }

  /**
   * `old` is the job in the table, or null for a new job. `next` is null for a deleted one. Both have the same id and
   * group.
   */
  replace(old: Job | null, next: Job | null): void {
    const { group } = (old ?? next) as Job
    const firstBefore = group === null ? old : this.firstOf(group)
    if (old !== null) {
      this.byState[old.state].remove(old)
      this.#clockOf(old)?.remove(old)
      if (group !== null && !hasEnded(old)) this.#grouped.remove(old)
      this.bytesByState[old.state] -= countJob(this.#total, old, -1)
      this.#size--
    }
    this.#byId.replace(old, next)
    if (next !== null) {
      this.byState[next.state].add(next)
      this.#clockOf(next)?.add(next)
      if (group !== null && !hasEnded(next)) this.#grouped.add(next)
      this.bytesByState[next.state] += countJob(this.#total, next, 1)
      this.#size++
    }
    const firstNow = group === null ? next : this.firstOf(group)
    if (firstBefore !== firstNow) {
      this.#lineOf(firstBefore)?.remove(firstBefore as Job)
      this.#lineOf(firstNow)?.add(firstNow as Job)
    }
    this.#changed(old, next)
  }

  /** The attempt keeps its place, or gives it up. */
  setStopping(attempt: StoppingAttempt, isStopping: boolean): void {
    const job = this.get(attempt.id)
    const own = job?.group == null ? job : this.firstOf(job.group)
    const concerned = new Set([own, attempt.group === null ? undefined : this.firstOf(attempt.group)])
    for (const each of concerned) this.#lineOf(each)?.remove(each as Job)
    if (isStopping) this.#stopping.add(attempt)
    else this.#stopping.remove(attempt)
    for (const each of concerned) this.#lineOf(each)?.add(each as Job)
  }

  /** For a job that is the first of its group, or has none. Null when it may not start. */
  #lineOf(job: Job | null | undefined): Ordered<Job> | null {
    if (job?.state !== 'waiting' || this.#stopping.get(job.id) !== undefined) return null
    if (job.group !== null && this.#stopping.countIn(job.group) > 0) return null
    return isSuspect(job) ? this.readySuspects : this.ready
  }

  #clockOf({ state, isNamed, runs }: Job): Pick<Ordered<Job>, 'add' | 'remove'> | null {
    if (state === 'running') return this.timed
    if (state === 'delayed' && runs.attempts > 0) return this.pausing
    if (state !== 'done' && state !== 'cancelled') return null
    return isNamed ? this.namedResults : this.results
  }
}

/** The order in which jobs start. */
export function byTurn(a: Job, b: Job): number {
  return b.priority - a.priority || a.sequence - b.sequence
}

function byTime(a: JobPlace, b: JobPlace): number {
  return a.atMs - b.atMs || a.sequence - b.sequence
}

export function byClusterTime(a: Job, b: Job): number {
  return a.runs.clusterTimeMs - b.runs.clusterTimeMs || a.sequence - b.sequence
}
