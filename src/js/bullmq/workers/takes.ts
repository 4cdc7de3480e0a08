// How the jobs of one queue reach the workers of this process. The answer to a take says that a job has started, and
// the job itself comes on the stream of the session, before or after that answer. Each such answer claims the oldest
// job, so jobs start in the order of their queue even if answers overtake each other.
//
// Idle workers share one waiting take. A job that no answer claims goes to one of them, or back to its queue.

import { type Deferred, deferred } from '../../client/calls/waiting.ts'
import { afterTurn, type Cancel, inBackgroundAfter, nowMs } from '../../client/clock.ts'
import { failedWith } from '../../client/error.ts'
import type { Session } from '../../client/session/session.ts'
import type { Transactions } from '../../client/transactions.ts'
import { patiently } from '../options.ts'
import { type ApiFields, apiDuration, type PlanAnswer, type PlanResult, transactionJson } from '../plan.ts'
import type { Holds, TakenJob } from './holds.ts'

interface Parts {
  readonly session: Session
  readonly transactions: Transactions
  readonly holds: Holds
  endOfTurn(): Promise<void>
}

/** A take that is sent and not yet answered. */
export interface Take {
  readonly change: ApiFields
  readonly session: string
}

/** Gets null when its wait is interrupted. */
export type Idler = Pick<Deferred<TakenJob | null>, 'resolve' | 'reject'>

/** BullMQ ends its wait every few seconds, and begins the next one at once. That must not cost entries in the log. */
const lingerMs = 50
/** A job that is deleted right after its start may never arrive. It has then used up a take without a word. */
const renewWaitingAfterMs = 14_000
const lateAfterMs = 1000

export class ManualTakes {
  /** The workers that have not closed. A paused one counts, because `#lockMs` holds its duration. */
  openWorkers = 0
  readonly #stopListening: () => void
  readonly #parts: Parts
  readonly #storeName: string
  /**
   * The `lockDuration` that each take names. The cluster keeps a job from starting elsewhere for that time, after it
   * has taken the job from a process that may still run it.
   */
  #lockMs = 0
  /** In the order of sending, each with its number. */
  readonly #open = new Map<Take, number>()
  #sent = 0
  /** Jobs that no answer has claimed yet, each with the number of the last take that may still do so. */
  readonly #unclaimed = new Map<TakenJob, number>()
  /** Claims whose jobs have not arrived, oldest first. */
  readonly #expected: Deferred<TakenJob | null>[] = []
  #isLateCheckPlanned = false
  /** The workers that are not paused or closing. */
  readonly #workers = new Set<object>()
  readonly #idlers: Idler[] = []
  /** What the cluster knows of this session: whether it works for the queue, and since when a take waits. */
  #isWorker = false
  #waitingSinceMs: number | null = null
  #adjusting: Promise<void> | null = null
  #stopLingering: Cancel | null = null

  constructor(parts: Parts, storeName: string) {
    this.#parts = parts
    this.#storeName = storeName
    this.#stopListening = parts.session.listen({
      cancelled: ({ queue }) => {
        if (queue === storeName) this.#renewWaiting()
      },
      synced: () => this.#renewWaiting(),
      ended: () => {
        for (const { resolve } of this.#expected.splice(0)) resolve(null)
        this.#isWorker = false
        this.#waitingSinceMs = null
      },
    })
  }

  /** Whether the cluster would have started a job already, if there were one. */
  get isWaiting(): boolean {
    return this.#waitingSinceMs !== null
  }

  /** Returns whether it has closed. */
  closeIfUnused(): boolean {
    const uses = this.openWorkers + this.#open.size + this.#unclaimed.size + this.#expected.length
    if (uses > 0 || this.#isWorker || this.#adjusting !== null) return false
    this.#stopListening()
    this.#parts.holds.forgetStalled(this.#storeName)
    return true
  }

  /** Call `end` for each take, whatever becomes of it. */
  begin(session: string, fields?: ApiFields): Take {
    const lock = apiDuration(this.#lockMs)
    const take = { change: { takeJobs: this.#storeName, session, count: 1, lock, ...fields }, session }
    this.#open.set(take, ++this.#sent)
    if (take.change.count > 0) this.#isWorker = true
    return take
  }

  /** One job for each that the take has started, or null if it is gone. */
  end(take: Take, result?: PlanResult): readonly (TakenJob | null | Promise<TakenJob | null>)[] {
    const holds = result?.ids?.map(() => this.#claim(take)) ?? []
    this.#open.delete(take)
    if (this.#unclaimed.size > 0) this.#placeUnclaimed()
    return holds
  }

  /** Sends a take in a transaction of its own. One that waits replaces the one that may wait already. */
  async take(session: string, fields?: ApiFields): Promise<readonly [TakenJob[], PlanResult | undefined]> {
    const take = this.begin(session, fields)
    const replaces = take.change.wait === true && take.change.count === 1
    const changes = replaces ? [{ ...take.change, count: 0 }, take.change] : [take.change]
    let result: PlanResult | undefined
    try {
      await this.#parts.endOfTurn()
      result = (await this.#send(changes)).results.at(-1)
    } catch (error) {
      this.end(take)
      if (failedWith(error, 'session-ended')) return [[], undefined]
      throw error
    }
    return [(await Promise.all(this.end(take, result))).filter((hold) => hold !== null), result]
  }

  /** Makes later takes name a lock of at least this duration. Returns whether the lock has become longer. */
  raiseLock(durationMs: number): boolean {
    if (!(durationMs > this.#lockMs)) return false
    this.#lockMs = durationMs
    return true
  }

  /** Resolves when the cluster knows that a running job has a longer lock than its worker. */
  async extendLock(durationMs: number): Promise<void> {
    const session = this.#parts.session.currentId
    if (session === undefined || !this.raiseLock(durationMs)) return
    await this.take(session, { count: 0, ...(this.#isWorker && { wait: true }) })
    // That has withdrawn the take that waits.
    this.#waitingSinceMs = null
    this.#adjust()
  }

  arrive(hold: TakenJob): void {
    const expected = this.#expected.shift()
    if (expected !== undefined) {
      expected.resolve(hold)
      return
    }
    this.#unclaimed.set(hold, this.#sent)
    this.#placeUnclaimed()
  }

  join(worker: object): void {
    this.#workers.add(worker)
  }

  /** Resolves when the cluster knows it. A sidecar that stops then waits for the running jobs of the last worker. */
  async leave(worker: object, idler: Idler | null): Promise<void> {
    this.#workers.delete(worker)
    if (idler !== null) this.#removeIdler(idler)
    this.#endLingering()
    while (this.#adjusting !== null && this.#idlers.length === 0) await this.#adjusting
  }

  addIdler(idler: Idler): void {
    this.#idlers.push(idler)
    if (nowMs() - (this.#waitingSinceMs ?? 0) > renewWaitingAfterMs) this.#waitingSinceMs = null
    this.#endLingering()
  }

  endWait(idler: Idler): void {
    this.#removeIdler(idler)
    this.#stopLingering ??= inBackgroundAfter(lingerMs, () => this.#endLingering())
  }

  /** For a job without a worker. */
  passOn(hold: TakenJob): void {
    if (hold.state !== 'arrived') return
    const idler = this.#idlers.shift()
    if (idler === undefined) void this.#parts.holds.giveBack(hold)
    else idler.resolve(hold)
  }

  #send(changes: ApiFields[]): Promise<PlanAnswer> {
    return this.#parts.transactions.send(transactionJson({ changes }), patiently)
  }

  #removeIdler(idler: Idler): void {
    const at = this.#idlers.indexOf(idler)
    if (at !== -1) this.#idlers.splice(at, 1)
  }

  #claim({ session }: Take): TakenJob | null | Promise<TakenJob | null> {
    const [hold] = this.#unclaimed.keys()
    if (hold !== undefined) {
      this.#unclaimed.delete(hold)
      return hold.state === 'arrived' ? hold : null
    }
    if (session !== this.#parts.session.currentId) return null
    const expected = deferred<TakenJob | null>()
    this.#expected.push(expected)
    this.#planLateCheck()
    return expected.promise
  }

  /** Giving up too early does no harm, because a job that arrives without a claim is passed on. */
  #planLateCheck(): void {
    if (this.#isLateCheckPlanned) return
    this.#isLateCheckPlanned = true
    const before = new Set(this.#expected)
    const check = () => {
      while (before.has(this.#expected[0] as Deferred<TakenJob | null>)) this.#expected.shift()?.resolve(null)
      this.#isLateCheckPlanned = false
      if (this.#expected.length > 0) this.#planLateCheck()
    }
    // After a blocked event loop, the job may be waiting to be read.
    inBackgroundAfter(lateAfterMs, () => afterTurn(check))
  }

  #placeUnclaimed(): void {
    const [oldest = Number.POSITIVE_INFINITY] = this.#open.values()
    for (const [hold, last] of this.#unclaimed) {
      if (last >= oldest) break
      // Only the take that waits starts a job without an answer.
      this.#waitingSinceMs = null
      if (this.#idlers.length === 0 && this.#stopLingering !== null) break
      this.#unclaimed.delete(hold)
      this.passOn(hold)
      this.#adjust()
    }
  }

  #endLingering(): void {
    this.#stopLingering?.()
    this.#stopLingering = null
    this.#placeUnclaimed()
    this.#adjust()
  }

  #renewWaiting(): void {
    if (this.#idlers.length > 0) this.#waitingSinceMs = null
    this.#adjust()
  }

  /** The take that brings the cluster up to date, if it needs one. */
  #adjustment(): ApiFields | null {
    if (this.#idlers.length > 0) return this.isWaiting ? null : { wait: true }
    if (this.#workers.size === 0) return this.#isWorker ? { count: 0 } : null
    return this.isWaiting && this.#stopLingering === null ? { count: 0, wait: true } : null
  }

  /** Keeps a waiting take in the cluster exactly while a worker is idle, with one request at a time. */
  #adjust(): void {
    const session = this.#parts.session.currentId
    const fields = this.#adjusting === null ? this.#adjustment() : null
    if (session === undefined || fields === null) return
    this.#isWorker = fields.wait === true
    this.#waitingSinceMs = fields.count === 0 ? null : nowMs()
    this.#adjusting = this.take(session, fields).then(
      ([[hold], result]) => {
        if (result?.ids?.length) this.#waitingSinceMs = null
        if (hold !== undefined) this.passOn(hold)
        this.#adjusting = null
        this.#adjust()
      },
      (error) => {
        this.#waitingSinceMs = null
        this.#adjusting = null
        for (const { reject } of this.#idlers.splice(0)) reject(error)
      },
    )
  }
}
