// Answers a BullMQ worker's calls to fetch the next job, to wait for a job, and to extend the locks of its jobs.

import type { JobJson } from 'bullmq'
import { pushAll } from '../../../common/lists.ts'
import { deferred, within } from '../../client/calls/waiting.ts'
import { afterTurn, type Cancel, inBackgroundAfter, nowMs } from '../../client/clock.ts'
import { patiently } from '../options.ts'
import type { PlanResult } from '../plan.ts'
import { followLimiter } from '../rate-limits.ts'
import { jobJsonOfStarted } from '../records.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'
import type { TakenJob } from './holds.ts'
import type { Idler } from './takes.ts'

/**
 * BullMQ's answer to a request for a job: the job, its id, the milliseconds left of a rate limit, and when to ask
 * again. Each is 0 if it does not apply.
 */
export type NextJob = [JobJson | 0, string | 0, number, number]

/** How long a stopping worker waits for an unreachable cluster. */
const patienceMs = 2000
/**
 * Pause after a failed fetch of a job. BullMQ asks again at once, which would flood the log or block the event loop.
 */
const pauseAfterErrorMs = 1000
/**
 * The result of an interrupted wait for a job. BullMQ reads `score` as the due time of the next job, so Infinity makes
 * it wait again before it asks for a job.
 */
const interrupted = { member: '0', score: Number.POSITIVE_INFINITY }

const maxTake = 100
const spareForMs = 250

/**
 * BullMQ asks for one job at a time until all its slots are full, and only then runs them. So one take fetches jobs for
 * all free slots. The number of slots may change without notice. Surplus jobs then go back to the queue, and the
 * estimate of the slots is corrected.
 */
class Fetcher {
  readonly #queue: SidecarQueue
  #prepared: Promise<void> | null = null
  #slots: number
  /** Number of jobs that the take requests in progress have asked for. */
  #asked = 0
  /** Jobs that are already taken, and that BullMQ's next calls will get. */
  readonly #spare: TakenJob[] = []
  /**
   * The result of a request that got fewer jobs than it asked for. Until this turn of the event loop ends, it lets one
   * more call of `next` answer "no job" without a request.
   */
  #shortfall: PlanResult | undefined
  #keepSpare: Cancel | undefined
  #hasWaitedInVain = false
  #idler: Idler | null = null
  #pausedUntilMs = 0
  /** Functions that each interrupt one call that is waiting for the cluster. */
  readonly #interrupts = new Set<() => void>()

  constructor(queue: SidecarQueue) {
    const { session } = queue.connection
    this.#queue = queue
    this.#slots = Math.ceil(queue.options.concurrency ?? 1)
    const takes = queue.connection.takesOf(queue.storeName)
    takes.openWorkers++
    takes.raiseLock(lockDurationOf(queue))
    session.enter()
    queue.atClose.push(async () => {
      await this.interrupt()
      takes.openWorkers--
      session.leave()
    })
  }

  /** Returns the next job for BullMQ, locked with the token `lock`, or no job. After an error, the next call pauses. */
  async next(lock: string): Promise<NextJob> {
    if (this.#pausedUntilMs > nowMs() && (await this.#isInterruptedInPause())) return [0, 0, 0, 0]
    try {
      return await this.#fetch(lock)
    } catch (error) {
      this.#pausedUntilMs = nowMs() + pauseAfterErrorMs
      throw error
    }
  }

  /** Waits out the pause after a failed fetch. Resolves with true if `interrupt` ends the pause early. */
  async #isInterruptedInPause(): Promise<boolean> {
    const { promise, resolve } = deferred<true>()
    const interrupt = () => resolve(true)
    this.#interrupts.add(interrupt)
    const isInterrupted = await within(promise, this.#pausedUntilMs - nowMs())
    this.#interrupts.delete(interrupt)
    return isInterrupted ?? false
  }

  /**
   * Returns a job that was taken earlier, or else takes jobs from the cluster. `interrupt` ends the call without a job.
   */
  async #fetch(lock: string): Promise<NextJob> {
    const { connection, storeName } = this.#queue
    const takes = connection.takesOf(storeName)
    const hasWaitedInVain = this.#hasWaitedInVain
    takes.join(this)
    this.#hasWaitedInVain = false
    const spare = this.#nextSpare(lock)
    if (spare !== undefined) return spare
    if (hasWaitedInVain && takes.isWaiting) return nextOf(this.#queue, null, lock)
    let isWanted = true
    const taken = this.#take(() => isWanted).then(([holds, result, count]) => {
      pushAll(this.#spare, holds)
      if (holds.length < count) this.noteShortfall(result)
      if (!isWanted) this.#returnSpare()
      return this.#nextSpare(lock) ?? nextOf(this.#queue, null, lock)
    })
    const { promise, resolve, reject } = deferred<NextJob>()
    const giveUp = () => {
      isWanted = false
      resolve([0, 0, 0, 0])
    }
    const interrupt = () => void within(taken, patienceMs).then(giveUp, giveUp)
    this.#interrupts.add(interrupt)
    taken.then(resolve, reject)
    return await promise.finally(() => this.#interrupts.delete(interrupt))
  }

  /**
   * Waits for a job, and keeps it for `next`. Resolves with null after the timeout. Any other result is an object whose
   * `score` tells BullMQ when to ask for a job.
   */
  async wait(timeoutMs: number): Promise<typeof interrupted | null> {
    const takes = this.#queue.connection.takesOf(this.#queue.storeName)
    if (this.#spare.length > 0) return { member: '0', score: 0 }
    const { promise, resolve, reject } = deferred<TakenJob | null>()
    let hold: TakenJob | null | undefined
    const idler: Idler = {
      resolve(given) {
        hold = given
        resolve(given)
      },
      reject,
    }
    this.#idler = idler
    takes.join(this)
    takes.addIdler(idler)
    try {
      await within(promise, timeoutMs)
    } finally {
      this.#idler = null
    }
    if (hold === null) return interrupted
    if (hold === undefined) takes.endWait(idler)
    this.#hasWaitedInVain = hold === undefined
    if (hold !== undefined) this.#spare.push(hold)
    return hold === undefined ? null : { member: '0', score: 0 }
  }

  /**
   * Remembers that the queue had no more jobs, so that the next call of `next` needs no request. Such a request would
   * delay the jobs already fetched, because BullMQ starts none while it waits for the answer.
   */
  noteShortfall(result: PlanResult | undefined): void {
    if (result === undefined || result.nextInMs === 0) return
    if (this.#shortfall === undefined)
      afterTurn(() => {
        this.#shortfall = undefined
      })
    this.#shortfall = result
  }

  /** Ends the calls of `next` and `wait` in progress, and gives back the jobs that were taken but not started. */
  async interrupt(): Promise<void> {
    const takes = this.#queue.connection.takesOf(this.#queue.storeName)
    const withdrawn = takes.leave(this, this.#idler)
    this.#idler?.resolve(null)
    this.#returnSpare()
    for (const interrupt of this.#interrupts) interrupt()
    await within(withdrawn, patienceMs)
  }

  /** Takes jobs for the worker's free slots. Resolves with the jobs, the store's result, and the number asked for. */
  async #take(isWanted: () => boolean): Promise<readonly [TakenJob[], PlanResult | undefined, number]> {
    const { connection, storeName } = this.#queue
    const session = await this.#session()
    if (!isWanted()) return [[], undefined, 0]
    const busy = connection.holds.countOf(this.#queue) + this.#asked
    this.#slots = Math.max(this.#slots, busy + 1)
    const count = Math.min(this.#slots - busy, maxTake)
    this.#asked += count
    try {
      return [...(await connection.takesOf(storeName).take(session, { count })), count]
    } finally {
      this.#asked -= count
    }
  }

  /**
   * Answers BullMQ with a job fetched earlier, or with no job if the queue was just empty. Undefined if neither holds.
   */
  #nextSpare(lock: string): NextJob | undefined {
    let hold = this.#spare.shift()
    while (hold !== undefined && hold.state !== 'arrived') hold = this.#spare.shift()
    const shortfall = this.#shortfall
    this.#keepSpare?.()
    if (hold === undefined) {
      this.#shortfall = undefined
      return shortfall && nextOf(this.#queue, null, lock, shortfall)
    }
    if (this.#spare.length > 0) this.#keepSpare = inBackgroundAfter(spareForMs, () => this.#returnSpare())
    return nextOf(this.#queue, hold, lock)
  }

  /** Gives back the fetched jobs that BullMQ has not asked for, and corrects the estimate of the worker's slots. */
  #returnSpare(): void {
    const { connection, storeName } = this.#queue
    if (this.#spare.length > 0) this.#slots = connection.holds.countOf(this.#queue)
    // Each spare job returns to the front of the queue, so reversing them keeps their order.
    for (const hold of this.#spare.splice(0).reverse()) connection.takesOf(storeName).passOn(hold)
  }

  /** Applies the queue's limits and the worker's limiter, and then resolves with the id of the client's session. */
  async #session(): Promise<string> {
    const { connection, storeName } = this.#queue
    await connection.limits.lift(storeName, patiently)
    this.#prepared ??= followLimiter(this.#queue)
    await this.#prepared.catch((error) => {
      this.#prepared = null
      throw error
    })
    return connection.session.currentId ?? (await connection.session.current(patiently)).id
  }
}

const fetchers = new WeakMap<SidecarQueue, Fetcher>()

/** Returns the object that fetches jobs for this worker's queue, and creates it on first use. */
export function fetcherOf(queue: SidecarQueue): Fetcher {
  return fetchers.getOrInsertComputed(queue, () => new Fetcher(queue))
}

/**
 * Builds BullMQ's answer for a taken job, and locks the job with the token `lock`. If `hold` is null, the answer has no
 * job, only the time left of a rate limit.
 */
export function nextOf(queue: SidecarQueue, hold: TakenJob | null, lock: string, result?: PlanResult): NextJob {
  if (hold === null) return [0, 0, result?.limited ? (result.nextInMs ?? 0) : 0, 0]
  const { name, maxStalledCount = 1 } = queue.options
  const { id, lost = 0, meta } = hold.job
  const job = jobJsonOfStarted(hold.job)
  queue.connection.holds.lock(hold, lock, lockDurationOf(queue))
  hold.worker = queue
  // Raise the queue's limits here too, because a busy worker may get all its jobs without `#take`, which also raises
  // them. After an error, the next job checks again.
  queue.connection.limits.lift(queue.storeName, patiently)?.catch(() => {})
  if (name) job.processedBy = name
  if (lost > maxStalledCount && lost > (meta?.stalls ?? 0) && job.repeatJobKey === undefined)
    job.deferredFailure = 'job stalled more than allowable limit'
  return [job, id, 0, 0]
}

/** Returns how many milliseconds a job's lock lasts: the worker's `lockDuration`, or BullMQ's default. */
function lockDurationOf({ options }: SidecarQueue): number {
  return options.lockDuration ?? 30_000
}

/** Extends a running job's lock in this process. Returns false if the job is not here, or has another lock token. */
function renew({ connection: { holds }, storeName }: SidecarQueue, id: string, lock: unknown, durationMs: number) {
  const hold = holds.find(storeName, id)
  if (hold === undefined || hold.lock !== lock) return false
  holds.lock(hold, hold.lock, durationMs)
  return true
}

export const working = {
  moveToActive: (queue, lock) => fetcherOf(queue).next(lock),
  waitForJob: (queue, seconds) => fetcherOf(queue).wait(seconds * 1000),
  disconnectBlocking: async (queue) => await fetchers.get(queue)?.interrupt(),
  reconnectBlocking: async () => {},
  async extendLock(queue, id, lock, durationMs) {
    const { connection, storeName } = queue
    if (connection.holds.find(storeName, id)?.lock === lock) await connection.takesOf(storeName).extendLock(durationMs)
    return Number(renew(queue, id, lock, durationMs))
  },
  extendLocks: async (queue, ids, locks, durationMs) =>
    ids.filter((id, at) => !renew(queue, id, locks[at], durationMs)),
  moveStalledJobsToWait: async ({ connection, storeName }) =>
    (await within(connection.holds.takeStalled(storeName), patienceMs)) ?? [],
} satisfies Methods
