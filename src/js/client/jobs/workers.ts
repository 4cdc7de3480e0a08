// The workers of a client. The cluster knows one number of slots per queue and session, so this file shares the jobs
// among the workers. A handler takes its slot until it returns, even if its job was cancelled.

import { randomUUID } from 'node:crypto'
import { inspect } from 'node:util'
import { isWorkflowVersion } from '../../../common/workflow.ts'
import type { SessionEvents } from '../../../server/api/sessions/session-stream.ts'
import type { Job } from '../answers.ts'
import { currentContext, type InContext } from '../async-context.ts'
import type { Caller } from '../calls/caller.ts'
import { refuseUnknown } from '../calls/refuse-unknown.ts'
import { type OnError, reporterOf } from '../calls/reports.ts'
import { type Deferred, deferred, within } from '../calls/waiting.ts'
import { inBackgroundAfter, nextTurn } from '../clock.ts'
import { closedError, ownError, type SidecarError } from '../error.ts'
import type { Session } from '../session/session.ts'
import type { Transactions } from '../transactions.ts'
import { freePlace, RunningAttempt } from './attempt.ts'
import type { Around, JobHandler } from './context.ts'
import { stopBeforeExit } from './exit-signals.ts'
import { type Handlers, handlerOf } from './handlers.ts'
import type { WorkerParts } from './workflow/owner.ts'
import { Patience } from './workflow/patience.ts'
import { SpoiledJobs } from './workflow/spoiled-jobs.ts'
import { jobVersionOf } from './workflow/version.ts'

export interface WorkOptions<Data = unknown> {
  /**
   * The concurrency of this worker: how many jobs it runs at the same time. Default: 1.
   *
   * Each failure pauses a slot for 50 ms to 1 second, so that a broken worker cannot use up the attempts of every job.
   * A `retryIn` of `'never'`, or of at least a second, causes no pause.
   */
  readonly slots?: number
  /**
   * The version of a workflow, a whole number from 1. Raise it whenever the steps or waits change. Each job keeps the
   * version with which it began, and is held if the handler leaves its path. Default: 1.
   */
  readonly version?: number
  /**
   * Receives what the handler throws, and errors that occur while a result is saved. Default: `onError` of the client.
   * Its second argument is the job, or undefined if the error is not about one job.
   */
  readonly onError?: OnError<Data>
  /**
   * Whether SIGTERM and SIGINT shut the worker down gracefully, and then end the process. Default: true.
   *
   * A second signal ends the grace period, and a third ends the process at once. Signals within half a second count as
   * one, because npm forwards a copy. A worker thread gets no signals, so call `stop` there.
   */
  readonly stopOnSignals?: boolean
  /**
   * The grace period in milliseconds: how long running jobs may continue when the worker stops. After that, their
   * signals abort and the jobs return to the queue. Default: 20,000.
   */
  readonly graceMs?: number
  /**
   * Middleware that wraps each attempt, for logging, metrics or tracing. It gets the job and a function `run`, which it
   * must call. `run` settles like the handler, and resolves with undefined when the job begins to wait. The middleware
   * cannot change the result or swallow an error. If it throws, the attempt fails.
   */
  readonly around?: Around<Data>
}

export interface Worker {
  /** Resolves when the cluster knows the worker. Rejects if it is refused, or stops before that. */
  readonly ready: Promise<void>
  /**
   * Takes no more jobs, and waits for those that run. After the grace, it aborts their signals. It releases each job
   * when its handler has returned, or after one more second.
   */
  stop(options?: { readonly graceMs?: number }): Promise<void>
}

interface LocalWorker extends WorkerParts {
  readonly queue: LocalQueue
  readonly handler: JobHandler
  /** Runs a function in the async context of the call of `work`. */
  readonly inContext: InContext
  readonly slots: number
  readonly ready: Deferred<void>
  /** Resolves when the worker is stopping, and has no attempt left. */
  readonly drained: Deferred<void>
  readonly stopped: Deferred<void>
  state: 'starting' | 'working' | 'stopping'
  /** Attempts whose handlers run. */
  running: Set<RunningAttempt>
  /** Attempts that the worker still waits for. */
  unfinished: Set<RunningAttempt>
}

interface LocalQueue {
  readonly name: string
  readonly workers: Set<LocalWorker>
  /** Jobs that found no free slot. They are released as soon as the cluster knows the lower number of slots. */
  readonly surplus: RunningAttempt[]
  /** The requests that set the slots, one after the other. */
  offered: Promise<void>
  isOfferWaiting: boolean
  /** The cluster has answered the newest offer. Otherwise the next stream must repeat it, even without a worker. */
  isSettled: boolean
}

const maxSlots = 10_000
/** All three together are less than the 30 s that Kubernetes gives a process. */
const defaultGraceMs = 20_000
const abortPatienceMs = 1000
const releasePatienceMs = 5000
const hangsAfterMs = 3000
const offerAgainMs = 5000
const renewAfterJobs = 500
const endWords: Readonly<Record<SessionEvents['cancelled']['reason'], string>> = {
  cancelled: 'was cancelled',
  'timed-out': 'has run longer than maxRun allows',
  'passed-on': 'gives up its slot because the store is full, and runs again later',
}

export class Workers {
  readonly #session: Session
  readonly #transactions: Transactions
  readonly #caller: Caller
  readonly #report: OnError
  readonly #queues = new Map<string, LocalQueue>()
  #attempts = new Map<string, RunningAttempt>()
  /** Jobs that have arrived since the collections of attempts were renewed. */
  #arrived = 0
  /** Attempts that a new stream may repeat, even after the answer to their finish has arrived. */
  #known = new Set<string>()
  #isClosed = false

  constructor(session: Session, transactions: Transactions, caller: Caller) {
    this.#session = session
    this.#transactions = transactions
    this.#caller = caller
    this.#report = caller.report
    session.listen({
      job: (job, text) => this.#take(job, text),
      cancelled: (job) => {
        const attempt = this.#attempts.get(keyOf(job))
        if (attempt === undefined) return void freePlace(transactions, job)
        const reason = ownError(`job-${job.reason}`, `The job ${endWords[job.reason]}`)
        drop(attempt, 'cancelled', reason)
        inBackgroundAfter(hangsAfterMs, () => {
          if (attempt.hasWorkEnded) return
          // The cluster sees only that the worker offers fewer slots, so nothing else can name the cause.
          const message = `${reason.message}, but its handler has not returned, and keeps its slot: end it when \`signal\` aborts`
          const worker = this.#all().find(({ running }) => running.has(attempt))
          worker?.report(ownError(`job-${job.reason}`, message), attempt.job)
        })
      },
      interrupted: () => {
        for (const key of this.#attempts.keys()) this.#known.add(key)
      },
      synced: ({ jobs }) => {
        this.#known = new Set(jobs.map(keyOf).filter((key) => this.#known.has(key)))
        const reason = ownError('job-passed-on', 'The job was cancelled or passed on')
        for (const [key, attempt] of this.#attempts) if (!this.#known.has(key)) drop(attempt, 'cancelled', reason)
        for (const queue of this.#queues.values()) this.#offer(queue)
      },
      ended: (reason) => {
        for (const attempt of this.#attempts.values()) drop(attempt, 'over', reason)
      },
      refused: (error) => this.#refuse(this.#all(), error),
    })
  }

  start(name: string, handlers: Handlers, options?: WorkOptions): Worker {
    const given = refuseUnknown('work', options, {
      slots: true,
      version: true,
      onError: true,
      stopOnSignals: true,
      graceMs: true,
      around: true,
    })
    const { slots = 1, version = 1, onError, stopOnSignals = true, graceMs = defaultGraceMs } = given
    const handler = handlerOf(handlers, given.around, (error, job) => worker.report(error, job))
    if (!Number.isInteger(slots) || slots < 1 || slots > maxSlots)
      throw new TypeError(`Cannot work with ${slots} slots: give a whole number from 1 to ${maxSlots}`)
    if (!isWorkflowVersion(version))
      throw new TypeError(`Cannot work with the version ${inspect(version)}: give a whole number from 1`)
    if (this.#isClosed) throw closedError()
    this.#session.enter()
    const inContext = currentContext()
    const report = onError === undefined ? this.#report : reporterOf(onError)
    const worker: LocalWorker = {
      queue: this.#queueOf(name),
      handler,
      inContext,
      caller: this.#caller,
      session: this.#session,
      transactions: this.#transactions,
      report: (error, job) => inContext(() => report(error, job)),
      slots,
      version,
      patience: new Patience(),
      spoiledJobs: new SpoiledJobs(),
      ready: deferred(),
      drained: deferred(),
      stopped: deferred(),
      state: 'starting',
      running: new Set(),
      unfinished: new Set(),
    }
    worker.queue.workers.add(worker)
    this.#offer(worker.queue)
    const stop: Worker['stop'] = async (options) =>
      await this.#stop(worker, refuseUnknown('stop', options, { graceMs: true }).graceMs ?? graceMs)
    if (stopOnSignals) void worker.stopped.promise.then(stopBeforeExit(stop, () => worker.unfinished.size))
    return { ready: worker.ready.promise, stop }
  }

  /** Workers that are stopping keep their grace, and the others get none. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.#all().map((one) => (one.state === 'stopping' ? one.stopped.promise : this.#stop(one, 0))))
  }

  #all(): readonly LocalWorker[] {
    return [...this.#queues.values()].flatMap(({ workers }) => [...workers])
  }

  #queueOf(name: string): LocalQueue {
    let queue = this.#queues.get(name)
    if (queue === undefined) {
      queue = {
        name,
        workers: new Set(),
        surplus: [],
        offered: Promise.resolve(),
        isOfferWaiting: false,
        isSettled: false,
      }
      this.#queues.set(name, queue)
    }
    return queue
  }

  #forgetIfUnused({ name, workers, isSettled }: LocalQueue): void {
    if (isSettled && workers.size === 0) this.#queues.delete(name)
  }

  // Jobs

  #take(job: SessionEvents['job'], text: string): void {
    const key = keyOf(job)
    if (this.#attempts.has(key) || this.#known.has(key)) return
    if (++this.#arrived > renewAfterJobs + this.#attempts.size) this.#renewCollections()
    const attempt = new RunningAttempt(job, text)
    const queue = this.#queueOf(job.queue)
    const worker = workerFor(queue, job)
    this.#attempts.set(key, attempt)
    if (worker !== undefined) void worker.inContext(() => this.#run(worker, attempt, key))
    else {
      queue.surplus.push(attempt)
      this.#offer(queue)
    }
  }

  /** An old Map or Set keeps deleted attempts alive until a full garbage collection. See node/writes/pending.ts. */
  #renewCollections(): void {
    this.#arrived = 0
    this.#attempts = new Map(this.#attempts)
    for (const worker of this.#all()) {
      worker.running = new Set(worker.running)
      worker.unfinished = new Set(worker.unfinished)
    }
  }

  async #run(worker: LocalWorker, attempt: RunningAttempt, key: string): Promise<void> {
    const { handler, report } = worker
    worker.running.add(attempt)
    worker.unfinished.add(attempt)
    // The events that arrived together come first, because one of them may end the job. This also gives each handler a
    // context of its own, so that `enterWith` does not reach the next one.
    await undefined
    const outcome = attempt.state === 'open' ? await attempt.run(handler, worker) : null
    worker.running.delete(attempt)
    if (attempt.state === 'open' && outcome !== null) await attempt.finish(this.#transactions, report, outcome)
    else if (worker.state !== 'stopping') this.#offer(worker.queue)
    if (attempt.state === 'over') this.#attempts.delete(key)
    else if (attempt.state === 'cancelled') await this.#forget(attempt, key)
    else if (attempt.state !== 'finishing') this.#giveBack(attempt)
    worker.unfinished.delete(attempt)
    if (worker.state === 'stopping' && worker.unfinished.size === 0) worker.drained.resolve()
  }

  /** The release waits for the lower number of slots, because the job would otherwise come straight back. */
  #giveBack(attempt: RunningAttempt): void {
    const queue = this.#queueOf(attempt.job.queue)
    attempt.state = 'finishing'
    queue.surplus.push(attempt)
    this.#offer(queue)
  }

  /** Call it when the handler has returned, or will never start. */
  async #forget(attempt: RunningAttempt, key: string): Promise<void> {
    const hasPlace = attempt.state === 'cancelled'
    attempt.state = 'over'
    if (hasPlace) await within(freePlace(this.#transactions, attempt.job), releasePatienceMs)
    this.#attempts.delete(key)
  }

  /** Starts a job that found no free slot before, or releases it. */
  async #passOn(queue: LocalQueue, attempt: RunningAttempt): Promise<void> {
    const key = keyOf(attempt.job)
    const worker = attempt.state === 'open' ? workerFor(queue, attempt.job) : undefined
    if (worker !== undefined) return void worker.inContext(() => this.#run(worker, attempt, key))
    if (attempt.state === 'open' || attempt.state === 'finishing')
      await attempt.finish(this.#transactions, this.#report)
    await this.#forget(attempt, key)
  }

  // Slots

  #offer(queue: LocalQueue): void {
    if (queue.isOfferWaiting) return
    queue.isOfferWaiting = true
    queue.isSettled = false
    queue.offered = queue.offered.then(() => this.#setSlots(queue))
  }

  async #setSlots(queue: LocalQueue): Promise<void> {
    queue.isOfferWaiting = false
    const workers = [...queue.workers].filter(({ state }) => state !== 'stopping')
    const slots = workers.reduce((sum, worker) => sum + usableSlots(worker), 0)
    const surplus = queue.surplus.splice(0)
    let isAnswered = true
    try {
      // The key keeps a late copy of this request from undoing the next one.
      const headers = { 'idempotency-key': randomUUID() }
      const path = `/v1/jobs/${encodeURIComponent(queue.name)}/work`
      isAnswered = await this.#session.request('POST', path, { slots: String(slots) }, headers)
      if (isAnswered) {
        for (const worker of workers) {
          if (worker.state === 'starting') worker.state = 'working'
          worker.ready.resolve()
        }
      }
    } catch (error) {
      if (workers.some(({ state }) => state === 'starting')) this.#refuse(workers, error)
      else if (workers.length > 0) {
        this.#report(error)
        inBackgroundAfter(offerAgainMs, () => this.#offer(this.#queueOf(queue.name)))
      }
    }
    await Promise.all(surplus.map((attempt) => this.#passOn(queue, attempt)))
    queue.isSettled = isAnswered && !queue.isOfferWaiting
    this.#forgetIfUnused(queue)
  }

  // Stopping

  /** Only workers that have never worked give up. */
  #refuse(workers: readonly LocalWorker[], error: unknown): void {
    for (const worker of workers.filter(({ state }) => state === 'starting')) {
      worker.ready.reject(error)
      worker.report(error)
      void this.#stop(worker, 0)
    }
  }

  /** A second call can shorten the grace. */
  async #stop(worker: LocalWorker, graceMs: number): Promise<void> {
    const { queue, drained, stopped } = worker
    const reason = ownError('worker-stopped', 'The worker has stopped')
    if (!queue.workers.has(worker)) return
    if (worker.state !== 'stopping') this.#offer(queue)
    worker.state = 'stopping'
    worker.ready.reject(reason)
    if (worker.unfinished.size > 0) await within(Promise.race([drained.promise, stopped.promise]), graceMs)
    for (const attempt of worker.running) {
      if (attempt.state !== 'open') continue
      attempt.state = 'aborted'
      attempt.abort(reason)
    }
    // A job that is released while its handler still tidies up would run twice at the same time.
    if (worker.running.size > 0) await within(Promise.race([drained.promise, stopped.promise]), abortPatienceMs)
    for (const attempt of worker.running) {
      worker.unfinished.delete(attempt)
      if (attempt.state === 'aborted') this.#giveBack(attempt)
    }
    if (worker.unfinished.size === 0) drained.resolve()
    await within(Promise.all([drained.promise, allOffers(queue)]), releasePatienceMs)
    if (!queue.workers.delete(worker)) return
    this.#forgetIfUnused(queue)
    const message = 'The worker has stopped before the sidecar accepted the outcome, so the job may run again'
    for (const { state, job } of worker.unfinished)
      if (state === 'finishing') worker.report(ownError('worker-stopped', message), job)
    this.#session.leave()
    stopped.resolve()
  }
}

/** The session no longer has the job. */
function drop(attempt: RunningAttempt, state: 'cancelled' | 'over', reason: SidecarError): void {
  const before = attempt.state
  if (before === 'cancelled' || before === 'over') return
  attempt.state = state
  if (before === 'open') attempt.abort(reason)
}

function keyOf({ queue, token, id }: Pick<Job, 'queue' | 'token' | 'id'>): string {
  return `${queue} ${token} ${id}`
}

/** The cluster sees one worker for each process, so it cannot choose among the versions within one. */
function workerFor(queue: LocalQueue, job: SessionEvents['job']): LocalWorker | undefined {
  return freestOf(queue, jobVersionOf(job)) ?? freestOf(queue, 1)
}

function freestOf({ workers }: LocalQueue, leastVersion: number): LocalWorker | undefined {
  let freest: LocalWorker | undefined
  let most = 0
  for (const worker of workers) {
    const free = worker.slots - worker.running.size
    if (worker.state === 'stopping' || free <= most || worker.version < leastVersion) continue
    freest = worker
    most = free
  }
  return freest
}

/** The cluster does not know of handlers that continue without their jobs. */
function usableSlots({ slots, running }: LocalWorker): number {
  return slots - [...running].filter(({ state }) => state !== 'open').length
}

/** Also waits for the release of jobs that arrive meanwhile. */
async function allOffers(queue: LocalQueue): Promise<void> {
  for (let last: unknown; last !== queue.offered; await nextTurn()) {
    last = queue.offered
    await last
  }
}
