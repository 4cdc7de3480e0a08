// The rules of a queue. The model carries out the commands itself. The production store chooses when jobs start, time
// out and are deleted. The model checks that each such choice is allowed, and then follows it.

import type { AddJob, FinishJob, Now } from '../../../src/store/coordination-command.ts'
import type { Attempt, Job as StoredJob } from '../../../src/store/jobs/job.ts'
import type { Queue as StoredQueue } from '../../../src/store/jobs/queue.ts'
import type { QueueSettings } from '../../../src/store/jobs/settings.ts'
import type { Findings } from './findings.ts'
import { ModelKeptIds } from './kept-ids.ts'
import { type Counting, jsonBytes, nameBytes } from './texts.ts'

/** What a queue needs to know of the rest of the model. */
interface Surroundings extends Counting {
  readonly now: Now
  readonly sessions: ReadonlyMap<string, { readonly isSilent: boolean }>
  readonly isFull: boolean
  readonly isCrowded: boolean
  readonly runsCountFromMs: number
}

/** One attempt. */
export interface Run {
  readonly id: string
  readonly token: number
  readonly session: string
  readonly group: string | null
  readonly json: string
  /** Whether it has started under the rules of `since.fairBlame`. */
  readonly isFair: boolean
  /** Cluster time at which the store last had no room for its outcome. */
  refusedMs: number | null
  end: (Pick<Now, 'index' | 'clusterTimeMs'> & { readonly outcome: Attempt['outcome'] }) | null
}

/** What a job keeps of an attempt. Earlier versions do not note the session. */
interface Trace extends Pick<Attempt, 'token' | 'outcome'> {
  readonly session: string | null
  readonly error: string
  readonly stack: string
}

interface Job {
  readonly id: string
  readonly isNamed: boolean
  readonly group: string | null
  readonly priority: number
  state: 'queued' | 'running' | 'done' | 'failed' | 'cancelled'
  json: string
  /** The data of a done job, while it is kept beside the result. */
  data?: string | undefined
  /** It must not start before this Unix time. */
  dueMs: number
  /** Cluster time at which it got its state. */
  sinceMs: number
  attempts: number
  /** The Unix time until which the store lets it pause after a failed attempt. */
  pauseEndMs: number | null
  run: Run | null
  history: Trace[]
}

const hourMs = 3_600_000
/** How long a cancelled or timed-out attempt keeps its place, unless its worker reports that it has stopped. */
const placeMs = 10_000
/** After a failure, a slot of the worker rests for at most this long. */
const restMs = 1000
const readResultMs = 1000

export class ModelQueue {
  /** In the order of adding. */
  readonly jobs = new Map<string, Job>()
  /** Slots by session. */
  readonly slots = new Map<string, number>()
  /** Every attempt that has started, by `id token`. */
  readonly started = new Map<string, Run>()
  /** The same attempts, in the order in which they have ended. */
  readonly ended: Run[] = []
  readonly keptIds: ModelKeptIds
  settings: QueueSettings = {
    attempts: 10,
    minBackoffMs: 1000,
    maxBackoffMs: hourMs,
    maxRunMs: hourMs,
    keepResultsMs: hourMs,
    maxResults: 100_000,
    maxFailed: 10_000,
    concurrency: null,
    rate: null,
    paused: false,
    keepData: 1000,
    fair: false,
    groupConcurrency: 1,
    groupRate: null,
    maxWaiting: null,
    maxBytes: null,
  }
  readonly #findings: Findings
  readonly #now: Now
  /** Cluster times of the starts under the current rate. */
  #startsMs: number[] = []
  readonly #around: Surroundings
  /** Attempts that were taken from a worker whose handler may still run. */
  #places: { readonly run: Run; readonly untilMs: number }[] = []
  /** Cluster time of the last failure or time-out of each session. */
  readonly #failedMs = new Map<string, number>()

  constructor(findings: Findings, around: Surroundings) {
    this.#findings = findings
    this.#around = around
    this.#now = around.now
    this.keptIds = new ModelKeptIds(findings, around.now)
  }

  /** The jobs that have not ended. */
  get open(): readonly Job[] {
    return this.#inState('queued', 'running')
  }

  get sizeBytes(): number {
    const around = this.#around
    let bytes = this.keptIds.sizeBytes
    for (const { id, group, state, json, data, history } of this.jobs.values()) {
      if (data !== undefined) bytes += 96 + jsonBytes(data, around)
      bytes += 256 + nameBytes(id, around) + nameBytes(group ?? '', around) + jsonBytes(json, around)
      if (around.isFair && state === 'running') bytes += 128
      for (const { error, stack } of history) bytes += 192 + nameBytes(error, around) + nameBytes(stack, around)
    }
    return bytes
  }

  usesId(id: string): boolean {
    return this.jobs.has(id) || this.keptIds.has(id)
  }

  /** The ids of the jobs that were lost twice, and that this session runs. */
  suspectsOf(session: string): readonly string[] {
    return this.#runningOn(session).flatMap((job) => (isSuspect(job) ? job.id : []))
  }

  /** A job that is done will soon leave the store, so only its result counts. */
  growthOf({ id, outcome, json = '' }: FinishJob): number {
    const around = this.#around
    if (!around.isFair || outcome !== 'done') return 0
    return jsonBytes(json, around) - 256 - jsonBytes((this.jobs.get(id) as Job).json, around)
  }

  // Commands

  configure(changed: object): void {
    const before = JSON.stringify(this.settings.rate)
    this.settings = { ...this.settings, ...changed }
    if (JSON.stringify(this.settings.rate) !== before) this.#startsMs = []
  }

  /** `drawnId` is the id that the store has given to a job without one. */
  add(added: Omit<AddJob, 'op'>, drawnId = ''): { readonly id: string; readonly existed: boolean } {
    const { id = drawnId, group = null, priority = 0, json, delayMs = 0, atMs = 0 } = added
    if (this.keptIds.has(id)) this.#findings.reached('kept id added again')
    if (this.usesId(id)) return { id, existed: true }
    const dueMs = Math.max(atMs, this.#now.timestampMs + delayMs)
    const fixed = { id, isNamed: added.id !== undefined, group, priority, pauseEndMs: null }
    this.jobs.set(id, { ...fixed, state: 'queued', json, dueMs, sinceMs: 0, attempts: 0, run: null, history: [] })
    return { id, existed: false }
  }

  refusalOf({ id, token, outcome }: FinishJob): 'job-finished' | 'job-passed-on' | null {
    const job = this.jobs.get(id)
    if (job?.run?.token === token) return null
    const isRepeat = job?.history.some((ended) => ended.token === token && ended.outcome === outcome)
    this.#findings.reached(isRepeat ? 'finish repeated' : 'stale finish refused')
    return isRepeat ? 'job-finished' : 'job-passed-on'
  }

  /** The transaction of this finish is refused. It still shows that the handler has stopped. */
  refuse({ id, token }: FinishJob, code: string): void {
    const run = this.started.get(`${id} ${token}`)
    if (run !== undefined && code === 'store-full') run.refusedMs = this.#now.clusterTimeMs
    if (this.#places.some((place) => place.run === run)) this.#findings.reached('place freed by its worker')
    this.#places = this.#places.filter((place) => place.run !== run)
  }

  finish({ id, outcome, json = 'null', error, stack, retryInMs }: FinishJob): void {
    const job = this.jobs.get(id) as Job
    if (outcome === 'done' && this.#around.isFair && !this.#around.isCrowded) job.data = job.json
    this.#endAttempt(job, outcome, retryInMs === undefined ? this.#backoffMs(job) : retryInMs, error, stack)
    if (outcome === 'done') job.json = json
  }

  dismiss(session: string, isOrderly: boolean): void {
    this.slots.delete(session)
    this.#places = this.#places.filter(({ run }) => run.session !== session)
    for (const job of this.#runningOn(session).toSorted((a, b) => (a.id < b.id ? -1 : 1)))
      this.#endAttempt(job, isOrderly ? 'released' : 'lost', 0)
  }

  /** Returns whether the job existed. */
  remove(id: string): boolean {
    const job = this.jobs.get(id)
    if (job === undefined || !this.open.includes(job)) return this.jobs.delete(id) || this.keptIds.delete(id)
    this.#cancel(job)
    return true
  }

  retry(job: Job): void {
    this.jobs.delete(job.id)
    this.jobs.set(job.id, { ...job, state: 'queued', attempts: 0, dueMs: 0 })
    this.#findings.reached('job retried by hand')
  }

  endPause(job: Job): void {
    job.dueMs = 0
    this.#findings.reached('pause ended by hand')
  }

  /** Returns the number of jobs. Those whose pauses end first are the first. */
  endPauses(count: number): number {
    const pausing = this.#inState('queued').filter(({ pauseEndMs }) => pauseEndMs !== null)
    const jobs = pausing.toSorted((a, b) => (a.pauseEndMs ?? 0) - (b.pauseEndMs ?? 0)).slice(0, count)
    for (const job of jobs) job.dueMs = 0
    if (jobs.length > 0) this.#findings.reached('pauses of a queue ended')
    return jobs.length
  }

  #cancel(job: Job): void {
    if (job.run !== null) this.#endAttempt(job, 'cancelled', null)
    Object.assign(job, { state: 'cancelled', json: 'null', sinceMs: this.#now.clusterTimeMs })
  }

  /** `pauseMs` is the shortest pause after a failure. Null: no attempt may follow. */
  #endAttempt(job: Job, outcome: Attempt['outcome'], pauseMs: number | null, error = '', stack = ''): void {
    const { isFair } = this.#around
    const { index, clusterTimeMs } = this.#now
    const run = job.run as Run
    const { token, session } = run
    if (outcome !== 'snoozed' && outcome !== 'blocked') this.#findings.reached(`job ${outcome}`)
    run.end = { index, clusterTimeMs, outcome }
    this.ended.push(run)
    if (outcome === 'failed' || outcome === 'timed-out') this.#failedMs.set(session, clusterTimeMs)
    if (isFair && (outcome === 'cancelled' || outcome === 'timed-out'))
      this.#places.push({ run, untilMs: clusterTimeMs + placeMs })
    const isLast = pauseMs === null || job.attempts >= this.settings.attempts
    const isHandedBack = outcome === 'released' || (outcome === 'failed' && !isLast)
    const trace = { token, outcome, error, session: isFair ? session : null, stack: isFair ? stack : '' }
    if (isFair && isHandedBack && this.#around.isFull) this.#findings.reached('failure left no record on a full store')
    else job.history = [...job.history, trace].slice(-10)
    job.run = null
    job.sinceMs = clusterTimeMs
    job.state = 'queued'
    if (outcome === 'released') job.attempts--
    else if (outcome === 'done') job.state = 'done'
    else if (isLast) job.state = 'failed'
    else job.dueMs = this.#now.timestampMs + pauseMs
  }

  #backoffMs({ attempts }: Job): number {
    return Math.min(this.settings.minBackoffMs * 2 ** (attempts - 1), this.settings.maxBackoffMs)
  }

  // The choices of the store

  /**
   * `queue` is that of the production store after the current entry. `isCrowded`: room is short. Returns the sessions
   * that have just got a job that was lost twice.
   */
  follow(queue: StoredQueue | undefined, isCrowded: boolean): readonly string[] {
    const stored = (id: string) => queue?.jobs.get(id)
    const { clusterTimeMs } = this.#now
    const { isFair, runsCountFromMs } = this.#around
    if (this.#places.length > 0) this.#places = this.#places.filter(({ untilMs }) => untilMs > clusterTimeMs)
    for (const job of this.#inState('running')) {
      const isOverdue = clusterTimeMs - job.sinceMs >= this.settings.maxRunMs
      const isExcused = clusterTimeMs - runsCountFromMs < this.settings.maxRunMs
      if (isOverdue && isExcused) this.#findings.reached('maxRun did not count')
      if (stored(job.id)?.runs.token === job.run?.token) continue
      this.#demand(isOverdue, 'a worker keeps its job', job)
      this.#demand(!isExcused, 'maxRun does not count while finishes may be refused', job)
      this.#endAttempt(job, 'timed-out', this.#backoffMs(job))
    }
    for (const job of this.jobs.values()) {
      const state = stored(job.id)?.state
      if (state !== undefined && !(state === 'cancelled' && job.state === 'failed')) continue
      this.#demand(this.#mayDrop(job, state === undefined, isCrowded), 'no job is lost', job)
      if (state === undefined) this.jobs.delete(job.id)
      else this.#cancel(job)
      if (isFair && job.isNamed) this.keptIds.keep(job.id, job.state, job.sinceMs)
    }
    this.keptIds.follow((id) => queue?.keptIds.stateOf(id))
    const starting = this.#inState('queued').filter(({ id }) => stored(id)?.state === 'running')
    for (const job of starting) this.#start(job, stored(job.id) as StoredJob)
    for (const job of this.jobs.values()) {
      const found = stored(job.id) as StoredJob
      this.#compare(job, found, job.state === 'done' ? queue?.jobs.keptData.of(found) : undefined, isCrowded)
    }
    if (starting.length === 0) return []
    // The store decides the pause after a lost attempt, so its state says which jobs could have started.
    for (const left of this.open) if (stored(left.id)?.state === 'waiting') this.#checkWait(left, starting)
    if (!isFair) return []
    for (const job of starting) this.#checkWorker(job)
    return starting.filter(isSuspect).map(({ run }) => (run as Run).session)
  }

  #checkWait(left: Job, starting: readonly Job[]): void {
    const wasOvertaken = starting.some(({ priority }) => priority < left.priority)
    if (!this.#leadsGroup(left)) this.#findings.reached('job waited for its group')
    else if (this.#isPlaceTaken(left)) this.#findings.reached('job waited for a handler to stop')
    else if (this.#around.isFair && isSuspect(left)) this.#findings.reached('job that was lost twice waited')
    else this.#demand(!wasOvertaken, 'higher priorities start first', left)
  }

  /** Compares the worker of a job that has just started with the workers that certainly still have a free slot. */
  #checkWorker(job: Job): void {
    const failuresOn = (worker: string) =>
      job.history.filter(({ session, outcome }) => session === worker && ['failed', 'timed-out'].includes(outcome))
        .length
    const failures = failuresOn((job.run as Run).session)
    for (const [other, slots] of this.slots) {
      const mayRest = this.#now.clusterTimeMs - (this.#failedMs.get(other) ?? -restMs) < restMs
      if (mayRest || this.#runningOn(other).length >= slots) continue
      if (this.#around.sessions.get(other)?.isSilent) this.#findings.reached('silent session passed over')
      // A job that was lost twice also avoids the sessions that run such a job of another queue.
      else if (!isSuspect(job)) {
        if (failuresOn(other) > failures) this.#findings.reached('retry avoided the worker that failed it')
        this.#demand(failuresOn(other) >= failures, 'a retry prefers a worker that has not failed it', job)
      }
    }
  }

  #mayDrop({ state, isNamed, sinceMs }: Job, losesId: boolean, isCrowded: boolean): boolean {
    const { keepResultsMs, maxResults, maxFailed } = this.settings
    const ageMs = this.#now.clusterTimeMs - sinceMs
    const { isFair } = this.#around
    if (state === 'queued' || state === 'running') return false
    // Earlier versions keep a chosen id by keeping its job. A failed one becomes a cancelled one for that.
    if (isFair ? !losesId || ageMs < readResultMs : isNamed && losesId && ageMs < 24 * hourMs) return false
    if (state === 'failed') return this.#inState('failed').length > maxFailed
    if ((isCrowded && ageMs >= readResultMs) || ageMs >= keepResultsMs) return true
    return this.#inState('done', 'cancelled').filter((job) => isFair || !job.isNamed).length > maxResults
  }

  #start(job: Job, { runs }: StoredJob): void {
    const { index, clusterTimeMs, timestampMs } = this.#now
    const { paused, concurrency, rate } = this.settings
    const session = runs.session ?? ''
    job.state = 'running'
    const { id, group, json } = job
    const { isFair, sessions } = this.#around
    job.run = { id, token: runs.token, session, group, json, isFair, refusedMs: null, end: null }
    job.sinceMs = clusterTimeMs
    job.attempts++
    this.started.set(`${id} ${runs.token}`, job.run)
    this.#startsMs = [...this.#startsMs.filter((atMs) => clusterTimeMs - atMs < (rate?.perMs ?? 0)), clusterTimeMs]
    this.#demand(runs.token === index, 'a job has one valid token', job)
    this.#demand(!paused, 'a paused queue starts nothing', job)
    this.#demand(job.dueMs <= timestampMs, 'no job starts early', job)
    this.#demand(this.#leadsGroup(job), 'groups run in order', job)
    this.#demand(!this.#isPlaceTaken(job), 'a place is free when its holder has stopped', job)
    this.#demand(sessions.get(session)?.isSilent !== true, 'a silent session gets no job', job)
    this.#limit('slots', this.#runningOn(session).length, this.slots.get(session) ?? 0, job)
    const taken = this.#inState('running').length + this.#places.length
    if (concurrency !== null) this.#limit('concurrency', taken, concurrency, job)
    if (rate !== null) this.#limit('rate', this.#startsMs.length, rate.jobs, job)
  }

  #limit(name: 'slots' | 'concurrency' | 'rate', used: number, limit: number, job: Job): void {
    this.#demand(used <= limit, `the limit of ${name} holds`, job)
    if (used === limit) this.#findings.reached(`${name} used up`)
  }

  #leadsGroup(job: Job): boolean {
    return job.group === null || this.open.find(({ group }) => group === job.group) === job
  }

  #isPlaceTaken({ id, group }: Job): boolean {
    return this.#places.some(({ run }) => run.id === id || (group !== null && run.group === group))
  }

  #runningOn(session: string): readonly Job[] {
    return this.#inState('running').filter(({ run }) => run?.session === session)
  }

  #compare(job: Job, stored: StoredJob, data: string | undefined, isCrowded: boolean): void {
    this.#demand(data === job.data || (data === undefined && isCrowded), 'a done job keeps its data', job)
    job.data = data
    job.pauseEndMs = stored.state === 'delayed' && job.attempts > 0 ? stored.atMs : null
    const state = stored.state === 'waiting' || stored.state === 'delayed' ? 'queued' : stored.state
    if (state === job.state && stored.json === job.json && stored.runs.attempts === job.attempts) return
    this.#findings.violated('jobs follow their commands', `${JSON.stringify(stored)} instead of ${JSON.stringify(job)}`)
  }

  #inState(...states: readonly Job['state'][]): readonly Job[] {
    return [...this.jobs.values()].filter(({ state }) => states.includes(state))
  }

  #demand(holds: boolean, invariant: string, job: Job): void {
    if (!holds) this.#findings.violated(invariant, `${JSON.stringify(job)} with ${JSON.stringify(this.settings)}`)
  }
}

/** A job that was lost twice may be what crashes its workers. */
function isSuspect({ history }: Job): boolean {
  return history.filter(({ outcome }) => outcome === 'lost').length >= 2
}
