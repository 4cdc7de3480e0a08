// The rules of one queue: when a job starts, what follows each end of an attempt, and how long ended jobs stay. Only
// `#assign` starts jobs, and it runs once, at the end of an entry. So no job gets the same token twice.

import { isIndex } from '../json.ts'
import {
  type Budget,
  type FinishJob,
  isPlainName,
  jobStates,
  limits,
  type Now,
  SomeQueueSettings,
} from './coordination-command.ts'
import {
  type Attempt,
  defaultSettings,
  hasEnded,
  type Job,
  jobWith,
  keepNamedMs,
  maxHistory,
  type QueueSettings,
  type Runs,
} from './job.ts'
import { JobTable } from './job-table.ts'
import type { Sessions } from './sessions.ts'
import { listOf, object, type ValueOf } from './shape.ts'
import { doubled, SavedWorker, Workers } from './workers.ts'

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
}

const never = Number.POSITIVE_INFINITY
/** Results are deleted this much later than they could be, so that one entry deletes many. */
const lazyMs = 1000

export class Queue {
  readonly name: string
  readonly jobs = new JobTable()
  readonly workers = new Workers()
  /** Counts jobs since the queue exists. `retried` counts failed attempts after which another one follows. */
  readonly totals = { added: 0, done: 0, failed: 0, retried: 0 }
  readonly #sessions: Sessions
  #settings: QueueSettings = defaultSettings
  /** Cluster times of the last starts, while there is a rate. */
  #startsMs: number[] = []
  /**
   * The last start and the last end of an attempt. Jobs that start and end together share their `Runs`, which halves
   * the objects that each job keeps alive.
   */
  #started: { readonly before: Runs; readonly runs: Runs } | null = null
  #stopped: { readonly before: Runs; readonly index: number; readonly runs: Runs } | null = null

  constructor(name: string, sessions: Sessions) {
    this.name = name
    this.#sessions = sessions
  }

  get settings(): QueueSettings {
    return this.#settings
  }

  /** Whether nothing is lost when the queue is forgotten. */
  get isUnused(): boolean {
    return (
      this.jobs.sizeBytes === 0 &&
      this.workers.size === 0 &&
      JSON.stringify(this.#settings) === JSON.stringify(defaultSettings)
    )
  }

  configure(changed: SomeQueueSettings): void {
    const known = Object.entries(changed).filter(([name]) => Object.hasOwn(defaultSettings, name))
    this.#settings = { ...this.#settings, ...Object.fromEntries(known) }
    if (this.#settings.rate === null) this.#startsMs = []
  }

  add(job: Job): void {
    this.totals.added++
    this.jobs.replace(null, job)
  }

  // The end of an attempt

  finish(job: Job, { outcome, json = 'null', error, retryInMs }: FinishJob, now: Now): void {
    if (outcome === 'released') this.#release(job, now)
    else if (outcome === 'failed') {
      const pauseMs = retryInMs === undefined ? this.#backoffMs(job.runs.attempts) : retryInMs
      this.#fail(job, this.#stop(job, outcome, error ?? '', now), pauseMs, now)
    } else {
      this.totals.done++
      this.jobs.replace(job, jobWith(job, 'done', now.timestampMs, this.#stop(job, outcome, null, now), json))
    }
  }

  /** The session has ended. Takes its jobs back, as far as the budget allows. */
  dismiss(session: string, isOrderly: boolean, now: Now, budget: Budget): void {
    this.workers.setSlots(session, 0)
    for (const id of this.workers.jobIdsOf(session).slice(0, budget.left)) {
      budget.left--
      const job = this.jobs.get(id) as Job
      // A crash is rarely the fault of the job, so the first one causes no pause.
      const wasLost = job.runs.history.some(({ outcome }) => outcome === 'lost')
      if (isOrderly) this.#release(job, now)
      else
        this.#fail(job, this.#stop(job, 'lost', null, now), wasLost ? this.#backoffMs(job.runs.attempts - 1) : 0, now)
    }
  }

  #release(job: Job, now: Now): void {
    const runs = { ...this.#stop(job, 'released', null, now), attempts: Math.max(job.runs.attempts - 1, 0) }
    this.jobs.replace(job, jobWith(job, 'waiting', now.timestampMs, runs, job.json))
  }

  /** `pauseMs` is null when no attempt may follow. */
  #fail(job: Job, runs: Runs, pauseMs: number | null, now: Now): void {
    if (pauseMs === null || runs.attempts >= this.#settings.attempts) {
      this.totals.failed++
      this.jobs.replace(job, jobWith(job, 'failed', now.timestampMs, runs, job.json))
    } else {
      this.totals.retried++
      this.jobs.replace(
        job,
        jobWith(job, pauseMs > 0 ? 'delayed' : 'waiting', now.timestampMs + pauseMs, runs, job.json),
      )
    }
  }

  #backoffMs(attempts: number): number {
    const { minBackoffMs, maxBackoffMs } = this.#settings
    return doubled(minBackoffMs, Math.max(attempts - 1, 0), Math.max(minBackoffMs, maxBackoffMs))
  }

  /** Takes a running job from its worker. */
  #stop({ id, runs }: Job, outcome: Attempt['outcome'], error: string | null, now: Now): Runs {
    const { attempts, token } = runs
    const session = runs.session as string
    const { clusterTimeMs, timestampMs: endedMs } = now
    this.workers.stop(session, id, outcome === 'failed' || outcome === 'timed-out' ? clusterTimeMs : null)
    this.#sessions.notify({ about: 'job', session, queue: this.name, id })
    const last = this.#stopped?.before === runs && this.#stopped.index === now.index ? this.#stopped.runs : null
    if (last?.history.at(-1)?.outcome === outcome && last.history.at(-1)?.error === error) return last
    const attempt = { token, outcome, error, endedMs }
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
      job.state === 'running'
        ? this.#stop(job, 'cancelled', null, now)
        : { ...job.runs, clusterTimeMs: now.clusterTimeMs }
    this.jobs.replace(job, jobWith(job, 'cancelled', now.timestampMs, runs, 'null'))
  }

  // What time does

  /** Whether `advance` has something to do at this time. */
  isDue({ clusterTimeMs, timestampMs }: Omit<Now, 'index'>): boolean {
    return (
      this.#nextDelayed(timestampMs) !== undefined ||
      this.#nextOverdue(clusterTimeMs) !== undefined ||
      this.#nextOutdated(clusterTimeMs - lazyMs) !== undefined ||
      this.workers.nextResumeMs <= clusterTimeMs ||
      this.#nextStartMs <= clusterTimeMs
    )
  }

  /** Does what is due, as far as the budget allows. */
  advance(now: Now, budget: Budget): void {
    const { clusterTimeMs, timestampMs } = now
    this.workers.resume(clusterTimeMs)
    // Half of the budget stays for starts. Otherwise a million due jobs would keep all workers idle until the last one
    // waits.
    for (const kept = budget.left >> 1; budget.left > kept; budget.left--) {
      const job =
        this.#nextOverdue(clusterTimeMs) ?? this.#nextDelayed(timestampMs) ?? this.#nextOutdated(clusterTimeMs)
      if (job === undefined) break
      if (job.state === 'running')
        this.#fail(job, this.#stop(job, 'timed-out', null, now), this.#backoffMs(job.runs.attempts), now)
      else if (job.state === 'delayed') this.jobs.replace(job, jobWith(job, 'waiting', job.atMs, job.runs, job.json))
      // Its id must stay in use.
      else if (job.state === 'failed' && job.isNamed) this.#cancel(job, now)
      else this.jobs.replace(job, null)
    }
    this.#assign(now, budget)
  }

  #assign(now: Now, budget: Budget): void {
    const { index: token, clusterTimeMs, timestampMs } = now
    while (budget.left > 0 && this.#nextStartMs <= clusterTimeMs) {
      budget.left--
      const session = this.workers.next as string
      if (!this.#sessions.isOpen(session)) {
        this.workers.setSlots(session, 0)
        continue
      }
      const job = this.jobs.ready.first as Job
      const runs = this.#runsOfStart(job.runs, session, now)
      this.jobs.replace(job, jobWith(job, 'running', timestampMs, runs, job.json))
      this.workers.start(session, job.id, token)
      this.#sessions.notify({ about: 'job', session, queue: this.name, id: job.id })
      const { rate } = this.#settings
      if (rate !== null && this.#startsMs.push(clusterTimeMs) >= 2 * rate.jobs)
        this.#startsMs = this.#startsMs.slice(-rate.jobs)
    }
  }

  #runsOfStart(before: Runs, session: string, { index: token, clusterTimeMs }: Now): Runs {
    const last = this.#started
    if (last?.before === before && last.runs.token === token && last.runs.session === session) return last.runs
    const runs = { attempts: before.attempts + 1, session, token, clusterTimeMs, history: before.history }
    this.#started = { before, runs }
    return runs
  }

  /** Cluster time from which the next job may start. */
  get #nextStartMs(): number {
    const { paused, concurrency, rate } = this.#settings
    if (paused || this.jobs.ready.size === 0 || this.workers.next === undefined) return never
    if (concurrency !== null && this.jobs.byState.running.size >= concurrency) return never
    return rate === null ? 0 : (this.#startsMs.at(-rate.jobs) ?? -never) + rate.perMs
  }

  #nextDelayed(timestampMs: number): Job | undefined {
    const job = this.jobs.byState.delayed.first
    return job !== undefined && job.atMs <= timestampMs ? job : undefined
  }

  #nextOverdue(clusterTimeMs: number): Job | undefined {
    return ifBefore(this.jobs.timed.first, clusterTimeMs - this.#settings.maxRunMs)
  }

  /** An ended job that need not be kept any more. */
  #nextOutdated(clusterTimeMs: number): Job | undefined {
    const { results, namedResults, byState } = this.jobs
    const { keepResultsMs, maxResults, maxFailed } = this.#settings
    if (byState.failed.size > maxFailed) return byState.failed.first
    if (results.size > maxResults) return results.first
    return (
      ifBefore(results.first, clusterTimeMs - keepResultsMs) ??
      ifBefore(namedResults.first, clusterTimeMs - Math.max(keepResultsMs, keepNamedMs))
    )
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
    return { head, jobs: jobStates.map((state) => this.jobs.byState[state].all()) }
  }

  loadHead({ settings, totals: { added, done, failed, retried }, startsMs, workers }: QueueHead): void {
    this.configure(settings)
    Object.assign(this.totals, { added, done, failed, retried })
    this.#startsMs = [...startsMs]
    for (const worker of workers) this.workers.load(worker)
  }

  loadJob(job: Job): void {
    const { session, token } = job.runs
    this.jobs.replace(null, job)
    if (session !== null) this.workers.start(session, job.id, token)
  }
}

function ifBefore(job: Job | undefined, clusterTimeMs: number): Job | undefined {
  return job !== undefined && job.runs.clusterTimeMs <= clusterTimeMs ? job : undefined
}
