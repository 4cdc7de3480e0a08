// The rules of one queue: when a job starts, and what follows each end of an attempt. Only `#assign` starts jobs, and
// it runs once, at the end of an entry. So no job gets the same token twice.

import { since } from '../../cluster-version.ts'
import { isIndex } from '../../json.ts'
import {
  type Budget,
  type FinishJob,
  isPlainName,
  jobStates,
  limits,
  type Now,
  SomeQueueSettings,
} from '../coordination-command.ts'
import type { Sessions } from '../sessions.ts'
import { listOf, object, type ValueOf } from '../shape.ts'
import type { Size } from '../size.ts'
import { type Assignment, nextAssignment } from './assignment.ts'
import {
  type Attempt,
  defaultSettings,
  hasEnded,
  isSuspect,
  type Job,
  jobWith,
  maxHistory,
  type QueueSettings,
  type Runs,
} from './job.ts'
import { JobTable } from './job-table.ts'
import { KeptIds } from './kept-ids.ts'
import { drop, ifBefore, nextFreeId, nextOutdated } from './retention.ts'
import { type StoppingAttempt, stopWithinMs } from './stopping.ts'
import { doubled, maxPauseMs, SavedWorker, Workers } from './workers.ts'

export const QueueHead = object({
  name: isPlainName,
  settings: SomeQueueSettings,
  totals: object({ added: isIndex, done: isIndex, failed: isIndex, retried: isIndex }),
  startsMs: listOf(isIndex, 2 * limits.rate),
  workers: listOf(SavedWorker, 2 * limits.sessions),
})
export type QueueHead = ValueOf<typeof QueueHead>

export interface QueueCopy {
  readonly head: QueueHead
  readonly jobs: readonly (readonly Job[])[]
  readonly stopping: readonly StoppingAttempt[]
  readonly keptIds: readonly string[]
}

/** What a queue needs to know of the rest of the store. tables.ts describes it. */
export interface Surroundings {
  readonly now: Now
  readonly version: number
  readonly sessions: Sessions
  readonly isFull: boolean
  readonly runsCountFromMs: number
}

interface Failure {
  readonly error: string | null
  readonly stack: string | undefined
  /** Whether the worker may be the cause. */
  readonly pausesSlot: boolean
}

const noFailure: Failure = { error: null, stack: undefined, pausesSlot: false }
const timeOut: Failure = { ...noFailure, pausesSlot: true }

const never = Number.POSITIVE_INFINITY
/** Results are deleted this much later than they could be, so that one entry deletes many. */
const lazyMs = 1000

export class Queue {
  readonly name: string
  readonly jobs: JobTable
  readonly keptIds: KeptIds
  readonly workers = new Workers()
  /** Counts jobs since the queue exists. `retried` counts failed attempts after which another one follows. */
  readonly totals = { added: 0, done: 0, failed: 0, retried: 0 }
  readonly #around: Surroundings
  #settings: QueueSettings = defaultSettings
  /** Cluster times of the last starts, while there is a rate. */
  #startsMs: number[] = []
  /**
   * The last start and the last end of an attempt. Jobs that start and end together share their `Runs`, which halves
   * the objects that each job keeps alive.
   */
  #started: { readonly before: Runs; readonly runs: Runs } | null = null
  #stopped: { readonly before: Runs; readonly index: number; readonly runs: Runs } | null = null

  /** `total` counts the bytes of all queues. `changed` hears of each change of a job. */
  constructor(name: string, around: Surroundings, total: Size, changed: (old: Job | null, next: Job | null) => void) {
    this.name = name
    this.jobs = new JobTable(total, changed)
    this.keptIds = new KeptIds(total)
    this.#around = around
  }

  get #isFair(): boolean {
    return this.#around.version >= since.fairBlame
  }

  get settings(): QueueSettings {
    return this.#settings
  }

  /** Whether nothing is lost when the queue is forgotten. */
  get isUnused(): boolean {
    return (
      this.jobs.size + this.jobs.stopping.size + this.keptIds.size === 0 &&
      this.workers.size === 0 &&
      JSON.stringify(this.#settings) === JSON.stringify(defaultSettings)
    )
  }

  configure(changed: SomeQueueSettings): void {
    const known = Object.entries(changed).filter(([name]) => Object.hasOwn(defaultSettings, name))
    this.#settings = { ...this.#settings, ...Object.fromEntries(known) }
    if (this.#settings.rate === null) this.#startsMs = []
  }

  usesId(id: string): boolean {
    return this.jobs.get(id) !== undefined || this.keptIds.stateOf(id) !== undefined
  }

  add(job: Job): void {
    this.totals.added++
    this.jobs.replace(null, job)
  }

  // The end of an attempt

  finish(job: Job, { outcome, json = 'null', error, stack, retryInMs }: FinishJob, now: Now): void {
    if (outcome === 'released') this.#release(job, now)
    else if (outcome === 'failed') {
      const pauseMs = retryInMs === undefined ? this.#backoffMs(job.runs.attempts) : retryInMs
      // A handler that puts its job away has judged the job. That says nothing against the worker.
      const isVerdict = this.#isFair && retryInMs !== undefined && (retryInMs ?? never) >= maxPauseMs
      const failure = { error: error ?? '', stack: this.#isFair ? stack : undefined, pausesSlot: !isVerdict }
      this.#fail(job, this.#stop(job, outcome, now, failure), pauseMs, now)
    } else {
      this.totals.done++
      this.jobs.replace(job, jobWith(job, 'done', now.timestampMs, this.#stop(job, outcome, now), json))
    }
  }

  /** The session has ended. Takes its jobs back, as far as the budget allows. */
  dismiss(session: string, isOrderly: boolean, now: Now, budget: Budget): void {
    this.workers.setSlots(session, 0)
    for (const attempt of this.jobs.stopping.all())
      if (attempt.session === session) this.jobs.setStopping(attempt, false)
    for (const id of this.workers.jobIdsOf(session).slice(0, budget.left)) {
      budget.left--
      const job = this.jobs.get(id) as Job
      // A crash is rarely the fault of the job, so the first one causes no pause.
      const wasLost = job.runs.history.some(({ outcome }) => outcome === 'lost')
      if (isOrderly) this.#release(job, now)
      else this.#fail(job, this.#stop(job, 'lost', now), wasLost ? this.#backoffMs(job.runs.attempts - 1) : 0, now)
    }
  }

  #release(job: Job, now: Now): void {
    const runs = { ...this.#stop(job, 'released', now), attempts: Math.max(job.runs.attempts - 1, 0) }
    this.#tryAgain(job, runs, 0, now)
  }

  /** `pauseMs` is null when no attempt may follow. */
  #fail(job: Job, runs: Runs, pauseMs: number | null, now: Now): void {
    if (pauseMs === null || runs.attempts >= this.#settings.attempts) {
      this.totals.failed++
      this.jobs.replace(job, jobWith(job, 'failed', now.timestampMs, runs, job.json))
    } else {
      this.totals.retried++
      this.#tryAgain(job, runs, pauseMs, now)
    }
  }

  #tryAgain(job: Job, runs: Runs, pauseMs: number, now: Now): void {
    // A failure is never refused, or an outage could block all slots. So on a full store it must not take more room.
    const outcome = runs.history.at(-1)?.outcome
    const isRecorded = (outcome !== 'failed' && outcome !== 'released') || !this.#isFair || !this.#around.isFull
    const kept = isRecorded ? runs : { ...runs, history: job.runs.history }
    this.jobs.replace(job, jobWith(job, pauseMs > 0 ? 'delayed' : 'waiting', now.timestampMs + pauseMs, kept, job.json))
  }

  #backoffMs(attempts: number): number {
    const { minBackoffMs, maxBackoffMs } = this.#settings
    return doubled(minBackoffMs, Math.max(attempts - 1, 0), Math.max(minBackoffMs, maxBackoffMs))
  }

  /** Takes a running job from its worker. */
  #stop(job: Job, outcome: Attempt['outcome'], now: Now, { error, stack, pausesSlot }: Failure = noFailure): Runs {
    const { id, group, runs } = job
    const { attempts, token } = runs
    const { sessions } = this.#around
    const session = runs.session as string
    const { clusterTimeMs, timestampMs: endedMs } = now
    this.workers.stop(session, id, pausesSlot ? clusterTimeMs : null)
    if (isSuspect(job)) sessions.countSuspect(session, -1)
    sessions.notify({ about: 'job', session, queue: this.name, id })
    if ((outcome === 'cancelled' || outcome === 'timed-out') && this.#isFair && sessions.isOpen(session))
      this.jobs.setStopping({ id, token, session, group, untilMs: clusterTimeMs + stopWithinMs }, true)
    const last = this.#stopped?.before === runs && this.#stopped.index === now.index ? this.#stopped.runs : null
    const same = last?.history.at(-1)
    if (same?.outcome === outcome && same.error === error && same.stack === stack) return last as Runs
    const worker = this.#isFair ? sessions.get(session)?.number : undefined
    const attempt = { token, outcome, error, endedMs, worker, stack }
    const history = runs.history.length === 0 ? [attempt] : runs.history.slice(1 - maxHistory).concat(attempt)
    const stopped = { attempts, session: null, token: 0, clusterTimeMs, history }
    this.#stopped = { before: runs, index: now.index, runs: stopped }
    return stopped
  }

  // What people do

  /** Cancels a job that has not ended, and deletes one that has. */
  remove(job: Job, now: Now): void {
    if (hasEnded(job)) this.jobs.replace(job, null)
    else this.#cancel(job, now)
  }

  /** Gives a failed job all its attempts again. It goes to the end of its group, because a later job may be running. */
  retry(job: Job, sequence: number, now: Now): void {
    this.jobs.replace(
      job,
      jobWith({ ...job, sequence }, 'waiting', now.timestampMs, { ...job.runs, attempts: 0 }, job.json),
    )
  }

  /** Ends the pause after a failed attempt. The job keeps its place in its group, and its count of attempts. */
  endPause(job: Job, now: Now): void {
    this.jobs.replace(job, jobWith(job, 'waiting', now.timestampMs, job.runs, job.json))
  }

  #cancel(job: Job, now: Now): void {
    const runs =
      job.state === 'running' ? this.#stop(job, 'cancelled', now) : { ...job.runs, clusterTimeMs: now.clusterTimeMs }
    this.jobs.replace(job, jobWith(job, 'cancelled', now.timestampMs, runs, 'null'))
  }

  // What time does

  /** Whether `advance` has something to do at this time. */
  isDue({ clusterTimeMs, timestampMs }: Omit<Now, 'index'>): boolean {
    return (
      this.#nextDelayed(timestampMs) !== undefined ||
      this.#nextOverdue(clusterTimeMs) !== undefined ||
      nextOutdated(this, this.#around.version, clusterTimeMs - lazyMs) !== undefined ||
      nextFreeId(this, clusterTimeMs - lazyMs) !== undefined ||
      (this.jobs.stopping.first?.untilMs ?? never) <= clusterTimeMs ||
      this.workers.nextResumeMs <= clusterTimeMs ||
      this.#nextAssignment(clusterTimeMs) !== null
    )
  }

  /** Does what is due, as far as the budget allows. */
  advance(now: Now, budget: Budget): void {
    this.workers.resume(now.clusterTimeMs)
    // Half of the budget stays for starts. Otherwise a million due jobs would keep all workers idle until the last one
    // waits.
    for (const kept = budget.left >> 1; budget.left > kept && this.#doNextDue(now); ) budget.left--
    this.#assign(now, budget)
  }

  /** Returns false when nothing is due. */
  #doNextDue(now: Now): boolean {
    const { clusterTimeMs, timestampMs } = now
    const { version } = this.#around
    const stopping = this.jobs.stopping.first
    if (stopping !== undefined && stopping.untilMs <= clusterTimeMs) {
      this.jobs.setStopping(stopping, false)
      return true
    }
    const job =
      this.#nextOverdue(clusterTimeMs) ?? this.#nextDelayed(timestampMs) ?? nextOutdated(this, version, clusterTimeMs)
    if (job === undefined) {
      const id = nextFreeId(this, clusterTimeMs)
      return id !== undefined && this.keptIds.delete(id)
    }
    if (job.state === 'running')
      this.#fail(job, this.#stop(job, 'timed-out', now, timeOut), this.#backoffMs(job.runs.attempts), now)
    else if (job.state === 'delayed') this.jobs.replace(job, jobWith(job, 'waiting', job.atMs, job.runs, job.json))
    else drop(this, job, version, now)
    return true
  }

  #assign(now: Now, budget: Budget): void {
    const { clusterTimeMs, timestampMs } = now
    const { sessions } = this.#around
    for (; budget.left > 0; budget.left--) {
      const next = this.#nextAssignment(clusterTimeMs)
      if (next === null) return
      const { job, session } = next
      if (!sessions.isOpen(session)) {
        this.workers.setSlots(session, 0)
        continue
      }
      const started = jobWith(job, 'running', timestampMs, this.#runsOfStart(job.runs, session, now), job.json)
      this.jobs.replace(job, started)
      this.#giveToWorker(started)
      sessions.notify({ about: 'job', session, queue: this.name, id: job.id })
      const { rate } = this.#settings
      if (rate !== null && this.#startsMs.push(clusterTimeMs) >= 2 * rate.jobs)
        this.#startsMs = this.#startsMs.slice(-rate.jobs)
    }
  }

  #giveToWorker(job: Job): void {
    const session = job.runs.session as string
    this.workers.start(session, job.id, job.runs.token)
    if (isSuspect(job)) this.#around.sessions.countSuspect(session, 1)
  }

  #runsOfStart(before: Runs, session: string, { index: token, clusterTimeMs }: Now): Runs {
    const last = this.#started
    if (last?.before === before && last.runs.token === token && last.runs.session === session) return last.runs
    const runs = { attempts: before.attempts + 1, session, token, clusterTimeMs, history: before.history }
    this.#started = { before, runs }
    return runs
  }

  /** Null when no job can start at this time. */
  #nextAssignment(clusterTimeMs: number): Assignment | null {
    const { paused, concurrency, rate } = this.#settings
    const { byState, stopping } = this.jobs
    if (paused || (concurrency !== null && byState.running.size + stopping.size >= concurrency)) return null
    if (rate !== null && (this.#startsMs.at(-rate.jobs) ?? -never) + rate.perMs > clusterTimeMs) return null
    return nextAssignment(this.jobs, this.workers, this.#around.sessions, this.#around.version)
  }

  #nextDelayed(timestampMs: number): Job | undefined {
    const job = this.jobs.byState.delayed.first
    return job !== undefined && job.atMs <= timestampMs ? job : undefined
  }

  #nextOverdue(clusterTimeMs: number): Job | undefined {
    const latestStartMs = clusterTimeMs - this.#settings.maxRunMs
    const job = ifBefore(this.jobs.timed.first, latestStartMs)
    return job !== undefined && this.#around.runsCountFromMs <= latestStartMs ? job : undefined
  }

  // Snapshots

  copy(): QueueCopy {
    const { name, settings } = this
    const head = {
      name,
      settings,
      totals: { ...this.totals },
      startsMs: [...this.#startsMs],
      workers: this.workers.save(),
    }
    const jobs = jobStates.map((state) => this.jobs.byState[state].all())
    return { head, jobs, stopping: this.jobs.stopping.all(), keptIds: this.keptIds.all() }
  }

  loadHead({ settings, totals: { added, done, failed, retried }, startsMs, workers }: QueueHead): void {
    this.configure(settings)
    Object.assign(this.totals, { added, done, failed, retried })
    this.#startsMs = [...startsMs]
    for (const worker of workers) this.workers.load(worker, this.#around.sessions.isSilent(worker.session))
  }

  loadJob(job: Job): void {
    this.jobs.replace(null, job)
    if (job.runs.session !== null) this.#giveToWorker(job)
  }
}
