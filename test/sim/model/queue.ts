// The rules of a queue. The model carries out the commands itself. The production store chooses when jobs start, time
// out and are deleted. The model checks that each such choice is allowed, and then follows it.

import type { AddJob, FinishJob, Now } from '../../../src/store/coordination-command.ts'
import type { Attempt, QueueSettings, Job as StoredJob } from '../../../src/store/job.ts'
import type { Findings } from './findings.ts'

interface Job {
  readonly id: string
  readonly isNamed: boolean
  readonly group: string | null
  readonly priority: number
  state: 'queued' | 'running' | 'done' | 'failed' | 'cancelled'
  json: string
  /** It must not start before this Unix time. */
  dueMs: number
  /** Cluster time at which it got its state. */
  sinceMs: number
  attempts: number
  run: { readonly session: string; readonly token: number } | null
  history: Omit<Attempt, 'endedMs'>[]
}

const hourMs = 3_600_000

export class ModelQueue {
  /** In the order of adding. */
  readonly jobs = new Map<string, Job>()
  /** Slots by session. */
  readonly slots = new Map<string, number>()
  /** Session and data of every attempt that has started, by `id token`. */
  readonly started = new Map<string, { readonly session: string; readonly json: string }>()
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
  }
  readonly #findings: Findings
  readonly #now: Now
  /** Cluster times of the starts under the current rate. */
  #startsMs: number[] = []

  constructor(findings: Findings, now: Now) {
    this.#findings = findings
    this.#now = now
  }

  /** The jobs that have not ended. */
  get open(): readonly Job[] {
    return this.#inState('queued', 'running')
  }

  get sizeBytes(): number {
    let bytes = 0
    for (const { id, group, json, history } of this.jobs.values()) {
      bytes += 256 + id.length + (group ?? '').length + json.length
      for (const { error } of history) bytes += 192 + (error ?? '').length
    }
    return bytes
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
    if (this.jobs.has(id)) return { id, existed: true }
    const dueMs = Math.max(atMs, this.#now.timestampMs + delayMs)
    const fixed = { id, isNamed: added.id !== undefined, group, priority }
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

  finish({ id, outcome, json = 'null', error, retryInMs }: FinishJob): void {
    const job = this.jobs.get(id) as Job
    this.#endAttempt(job, outcome, retryInMs === undefined ? this.#backoffMs(job) : retryInMs, error)
    if (outcome === 'done') job.json = json
  }

  dismiss(session: string, isOrderly: boolean): void {
    this.slots.delete(session)
    for (const job of this.open)
      if (job.run?.session === session) this.#endAttempt(job, isOrderly ? 'released' : 'lost', 0)
  }

  /** Returns whether the job existed. */
  remove(id: string): boolean {
    const job = this.jobs.get(id)
    if (job === undefined || !this.open.includes(job)) return this.jobs.delete(id)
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

  #cancel(job: Job): void {
    if (job.run !== null) this.#endAttempt(job, 'cancelled', null)
    Object.assign(job, { state: 'cancelled', json: 'null', sinceMs: this.#now.clusterTimeMs })
  }

  /** `pauseMs` is the shortest pause after a failure. Null: no attempt may follow. */
  #endAttempt(job: Job, outcome: Attempt['outcome'], pauseMs: number | null, error: string | null = null): void {
    this.#findings.reached(`job ${outcome}`)
    job.history = [...job.history, { token: job.run?.token ?? 0, outcome, error }].slice(-10)
    job.run = null
    job.sinceMs = this.#now.clusterTimeMs
    job.state = 'queued'
    if (outcome === 'released') job.attempts--
    else if (outcome === 'done') job.state = 'done'
    else if (pauseMs === null || job.attempts >= this.settings.attempts) job.state = 'failed'
    else job.dueMs = this.#now.timestampMs + pauseMs
  }

  #backoffMs({ attempts }: Job): number {
    return Math.min(this.settings.minBackoffMs * 2 ** (attempts - 1), this.settings.maxBackoffMs)
  }

  // The choices of the store

  /** `stored` returns a job of the production store after the current entry. `isCrowded`: room is short. */
  follow(stored: (id: string) => StoredJob | undefined, isCrowded: boolean): void {
    for (const job of this.#inState('running')) {
      if (stored(job.id)?.runs.token === job.run?.token) continue
      const isOverdue = this.#now.clusterTimeMs - job.sinceMs >= this.settings.maxRunMs
      this.#demand(isOverdue, 'a worker keeps its job', job)
      this.#endAttempt(job, 'timed-out', this.#backoffMs(job))
    }
    for (const job of this.jobs.values()) {
      const state = stored(job.id)?.state
      if (state !== undefined && !(state === 'cancelled' && job.state === 'failed')) continue
      this.#demand(this.#mayDrop(job, state === undefined, isCrowded), 'no job is lost', job)
      if (state === undefined) this.jobs.delete(job.id)
      else this.#cancel(job)
    }
    const starting = this.#inState('queued').filter(({ id }) => stored(id)?.state === 'running')
    for (const job of starting) this.#start(job, stored(job.id) as StoredJob)
    for (const job of this.jobs.values()) this.#compare(job, stored(job.id) as StoredJob)
    // The store decides the pause after a lost attempt, so its state says which jobs could have started.
    for (const left of starting.length === 0 ? [] : this.open) {
      if (stored(left.id)?.state !== 'waiting') continue
      const wasOvertaken = starting.some(({ priority }) => priority < left.priority)
      if (this.#leadsGroup(left)) this.#demand(!wasOvertaken, 'higher priorities start first', left)
      else this.#findings.reached('job waited for its group')
    }
  }

  #mayDrop({ state, isNamed, sinceMs }: Job, losesId: boolean, isCrowded: boolean): boolean {
    const { keepResultsMs, maxResults, maxFailed } = this.settings
    const ageMs = this.#now.clusterTimeMs - sinceMs
    if (state === 'queued' || state === 'running' || (isNamed && losesId && ageMs < 24 * hourMs)) return false
    if (state === 'failed') return this.#inState('failed').length > maxFailed
    if (isCrowded && ageMs >= 1000) return true
    return (
      ageMs >= keepResultsMs || this.#inState('done', 'cancelled').filter((job) => !job.isNamed).length > maxResults
    )
  }

  #start(job: Job, { runs }: StoredJob): void {
    const { index, clusterTimeMs, timestampMs } = this.#now
    const { paused, concurrency, rate } = this.settings
    const session = runs.session ?? ''
    job.state = 'running'
    job.run = { session, token: runs.token }
    job.sinceMs = clusterTimeMs
    job.attempts++
    this.started.set(`${job.id} ${runs.token}`, { session, json: job.json })
    this.#startsMs = [...this.#startsMs.filter((atMs) => clusterTimeMs - atMs < (rate?.perMs ?? 0)), clusterTimeMs]
    this.#demand(runs.token === index, 'a job has one valid token', job)
    this.#demand(!paused, 'a paused queue starts nothing', job)
    this.#demand(job.dueMs <= timestampMs, 'no job starts early', job)
    this.#demand(this.#leadsGroup(job), 'groups run in order', job)
    const running = this.#inState('running')
    this.#limit(
      'slots',
      running.filter(({ run }) => run?.session === session).length,
      this.slots.get(session) ?? 0,
      job,
    )
    if (concurrency !== null) this.#limit('concurrency', running.length, concurrency, job)
    if (rate !== null) this.#limit('rate', this.#startsMs.length, rate.jobs, job)
  }

  #limit(name: 'slots' | 'concurrency' | 'rate', used: number, limit: number, job: Job): void {
    this.#demand(used <= limit, `the limit of ${name} holds`, job)
    if (used === limit) this.#findings.reached(`${name} used up`)
  }

  #leadsGroup(job: Job): boolean {
    return job.group === null || this.open.find(({ group }) => group === job.group) === job
  }

  #compare(job: Job, stored: StoredJob): void {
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
