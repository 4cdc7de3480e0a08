// The attempts that the session of this process holds. BullMQ's locks are renewed only here: the cluster knows the
// session, and how long its locks last (takes.ts). A processor's signal aborts before its job can start elsewhere.
//
// BullMQ sometimes abandons a job, and counts on its lock to expire. So a job is given back when two checks in a row
// find its lock expired. A blocked event loop keeps its job: the overdue renewal runs before the second check.

import { afterTurn, type Cancel, inBackgroundAfter, nowMs } from '../../client/clock.ts'
import { failedWith } from '../../client/error.ts'
import type { Session } from '../../client/session/session.ts'
import type { Transactions } from '../../client/transactions.ts'
import { patiently } from '../options.ts'
import { type ApiFields, transactionJson } from '../plan.ts'
import type { StartedJob } from '../records.ts'

export interface TakenJob {
  readonly job: StartedJob
  /** `arrived`: no worker has it yet. `finishing`: its outcome is on its way. `over`: the session no longer has it. */
  state: 'arrived' | 'locked' | 'finishing' | 'over'
  /** BullMQ's token. */
  lock: string
  lockedUntilMs: number
  lockMs: number
  isOverdue: boolean
  /** Null unless its processor takes a signal. */
  abort: AbortController | null
  /** The worker that has fetched it. */
  worker: object | null
}

/** The reason with which a signal aborts. It is a text, like that of `cancelJob`, so that it reaches a sandbox. */
export const lockLost = 'The worker has lost the lock of its job'
/** Clocks may run 10 % wrong, so this share of a lock ends here before the whole lock ends in the cluster. */
const safeShare = 0.8
const checkOutageMs = 100
/** The cluster keeps the place of a lost attempt for at most this time beyond its lock. */
const keepsPlaceMs = 20_000

/** For a process in which no worker of the queue checks for stalled jobs. */
const checkEveryMs = 15_000
const maxStalledIds = 1000
const renewAfterJobs = 500
/** An integer that the client's own parser may have made a bigint. */
const longNumber = /\d{16}/

interface Parts {
  readonly session: Session
  readonly transactions: Transactions
}

export class Holds {
  readonly #connection: Parts
  readonly #onArrival: (hold: TakenJob) => void
  #all = new Map<string, TakenJob>()
  #arrived = 0
  /** Attempts that a new stream may repeat, even after the answer to their finish has arrived. */
  #known = new Set<string>()
  /** For each queue: the stalled jobs that no worker has reported yet. */
  readonly #stalled = new Map<string, string[]>()
  /** The newest jobs that this process has abandoned itself. It does not report them again when they return. */
  #abandoned: string[] = []
  #isCheckPlanned = false
  /** Attempts that were taken from this process, and whose processors have not ended. */
  readonly #lost = new Set<TakenJob>()
  #stopOutageChecks: Cancel | undefined

  constructor(connection: Parts, onArrival: (hold: TakenJob) => void) {
    this.#connection = connection
    this.#onArrival = onArrival
    connection.session.listen({
      job: (job, text) => this.#arrive(longNumber.test(text) ? JSON.parse(text) : job),
      cancelled: ({ queue, id, token }) => {
        const hold = this.find(queue, id)
        if (hold?.job.token === token) this.#lose(hold)
      },
      interrupted: () => {
        for (const { job } of this.#all.values()) this.#known.add(attemptKeyOf(job))
      },
      synced: ({ jobs }) => {
        this.#known = new Set(jobs.map(attemptKeyOf).filter((key) => this.#known.has(key)))
        for (const hold of this.#all.values()) if (!this.#known.has(attemptKeyOf(hold.job))) this.#lose(hold)
      },
      expired: () => this.#followOutage(nowMs()),
      valid: () => this.#stopOutageChecks?.(),
      ended: () => {
        this.#stopOutageChecks?.()
        for (const hold of this.#all.values()) this.#lose(hold)
      },
    })
  }

  /** The newest attempt of this job that runs in this process. */
  find(storeName: string, id: string): TakenJob | undefined {
    return this.#all.get(`${storeName} ${id}`)
  }

  /** Whether the job runs in this process, and its worker has stopped renewing its lock. */
  isAbandoned(storeName: string, id: string): boolean {
    const hold = this.find(storeName, id)
    return hold !== undefined && hasExpired(hold)
  }

  countOf(worker: object): number {
    let count = 0
    for (const hold of this.#all.values()) if (hold.worker === worker) count++
    return count
  }

  /** The time until the last lock expires. */
  get lockedForMs(): number {
    let lastMs = 0
    for (const hold of this.#all.values()) if (hold.state === 'locked') lastMs = Math.max(lastMs, hold.lockedUntilMs)
    return Math.max(lastMs - nowMs(), 0)
  }

  /** For a processor that starts. */
  abortOf(storeName: string, id: string, lock: string): AbortController {
    const hold = this.find(storeName, id)
    const abort = new AbortController()
    if (hold?.lock === lock) hold.abort = abort
    else abort.abort(lockLost)
    return abort
  }

  abortAll(): void {
    for (const hold of this.#all.values()) abortProcessor(hold)
  }

  /** A processor has ended. If its attempt was lost, the job need not wait for the end of the lock any more. */
  confirmStop(storeName: string, id: string, lock: string): void {
    for (const hold of this.#lost) {
      if (hold.job.queue !== storeName || hold.job.id !== id || hold.lock !== lock) continue
      this.#lost.delete(hold)
      // The cluster refuses this finish, but it frees the place.
      this.#release(hold).catch(() => {})
    }
  }

  lock(hold: TakenJob, lock: string, durationMs: number): void {
    if (hold.state === 'arrived') hold.state = 'locked'
    hold.lock = lock
    hold.lockMs = durationMs
    hold.lockedUntilMs = nowMs() + durationMs
    hold.isOverdue = false
  }

  drop(hold: TakenJob): void {
    const { queue, id } = hold.job
    hold.state = 'over'
    if (this.find(queue, id) === hold) this.#all.delete(`${queue} ${id}`)
  }

  /** The job waits again, before the others. Never rejects. */
  async giveBack(hold: TakenJob, fields?: ApiFields): Promise<boolean> {
    if (hold.state === 'over') return false
    abortProcessor(hold)
    hold.state = 'finishing'
    try {
      await this.#release(hold, fields)
      this.drop(hold)
      return true
    } catch (error) {
      if (['job-passed-on', 'job-finished', 'client-closed'].some((code) => failedWith(error, code))) this.drop(hold)
      // The next checks try again.
      else if (hold.state === 'finishing') Object.assign(hold, { state: 'locked', lock: '', lockedUntilMs: 0 })
      return false
    }
  }

  /** Gives back the abandoned jobs of the queue. Resolves with the ids of all that have stalled since the last call. */
  async takeStalled(storeName: string): Promise<string[]> {
    await this.#check(storeName)
    const ids = this.#stalled.get(storeName) ?? []
    this.#stalled.delete(storeName)
    return ids
  }

  forgetStalled(storeName: string): void {
    this.#stalled.delete(storeName)
  }

  #release({ job: { queue, id, token } }: TakenJob, fields?: ApiFields): Promise<unknown> {
    const changes = [{ finishJob: id, queue, token, release: true, toFront: true, ...fields }]
    return this.#connection.transactions.sendForAttempt(transactionJson({ changes }), patiently)
  }

  #lose(hold: TakenJob): void {
    if (hold.state === 'locked') {
      this.#lost.add(hold)
      inBackgroundAfter(hold.lockMs + keepsPlaceMs, () => this.#lost.delete(hold))
    }
    abortProcessor(hold)
    this.drop(hold)
  }

  /** The session may have ended unnoticed. The cluster then lets each job start again when its lock is over. */
  #followOutage(sinceMs: number): void {
    this.#stopOutageChecks?.()
    for (const hold of this.#all.values()) if (nowMs() - sinceMs >= hold.lockMs * safeShare) abortProcessor(hold)
    this.#stopOutageChecks = inBackgroundAfter(checkOutageMs, () => this.#followOutage(sinceMs))
  }

  #noteStalled({ queue, id }: StartedJob): void {
    const ids = this.#stalled.getOrInsert(queue, [])
    if (ids.length < maxStalledIds) ids.push(id)
  }

  #arrive(job: StartedJob): void {
    const earlier = this.find(job.queue, job.id)
    if (earlier?.job.token === job.token || (this.#known.size > 0 && this.#known.has(attemptKeyOf(job)))) return
    if (earlier !== undefined) this.#lose(earlier)
    // An old Map keeps deleted attempts alive until a full garbage collection. See node/writes/pending.ts.
    if (++this.#arrived > renewAfterJobs + this.#all.size) [this.#all, this.#arrived] = [new Map(this.#all), 0]
    const hold: TakenJob = {
      job,
      state: 'arrived',
      lock: '',
      lockedUntilMs: 0,
      lockMs: 0,
      isOverdue: false,
      abort: null,
      worker: null,
    }
    this.#all.set(`${job.queue} ${job.id}`, hold)
    if ((job.lost ?? 0) > (job.meta?.stalls ?? 0) && !this.#abandoned.includes(`${job.queue} ${job.id}`))
      this.#noteStalled(job)
    this.#planCheck()
    this.#onArrival(hold)
  }

  #planCheck(): void {
    if (this.#isCheckPlanned) return
    this.#isCheckPlanned = true
    inBackgroundAfter(checkEveryMs, () => {
      this.#isCheckPlanned = false
      if (this.#all.size > 0) this.#planCheck()
      void this.#check()
    })
  }

  async #check(storeName?: string): Promise<void> {
    // Before it runs the job of a scheduler, a worker waits for the cluster, and renews nothing.
    const isAway = !this.#connection.session.isValid
    const expired = [...this.#all.values()].filter(
      (hold) => (storeName ?? hold.job.queue) === hold.job.queue && hasExpired(hold),
    )
    if (isAway) for (const hold of expired) hold.isOverdue = false
    if (isAway || expired.length === 0) return
    const abandoned = expired.filter(({ isOverdue }) => isOverdue)
    const checkedMs = nowMs()
    // All timers that are due run first, and the renewal is one of them. It counts even if its lock has expired again.
    afterTurn(() => {
      for (const hold of expired) hold.isOverdue = hold.lockedUntilMs < checkedMs
    })
    await Promise.all(
      abandoned.map(async (hold) => {
        this.#abandoned = [...this.#abandoned.slice(-maxStalledIds), `${hold.job.queue} ${hold.job.id}`]
        if (await this.giveBack(hold, { lost: true })) this.#noteStalled(hold.job)
      }),
    )
  }
}

/** A processor whose outcome is on its way has ended. */
function abortProcessor({ state, abort }: TakenJob): void {
  if (state === 'locked') abort?.abort(lockLost)
}

function hasExpired({ state, lockedUntilMs }: TakenJob): boolean {
  return state === 'locked' && lockedUntilMs < nowMs()
}

function attemptKeyOf({ queue, token, id }: Pick<StartedJob, 'queue' | 'token' | 'id'>): string {
  return `${queue} ${token} ${id}`
}
