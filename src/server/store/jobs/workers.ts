// The sessions that take jobs of one queue. The one with the most free slots and credit gets the next job.

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { isIndex } from '../../json/json.ts'
import { name } from '../commands/fields.ts'
import { limits } from '../commands/limits.ts'
import { flag, object, optional, type ValueOf } from '../shape.ts'

export const SavedWorker = object({
  session: name,
  slots: isIndex,
  /** Token of its last job. Of two workers with equally many free slots, the one that has waited longer is next. */
  lastToken: isIndex,
  /** Failed attempts since its last success. */
  failures: isIndex,
  /** Slots that pause after a failure, until this cluster time. */
  paused: isIndex,
  pausedUntilMs: isIndex,
  /** Jobs that it has asked for, and not got yet. See takes.ts. */
  credit: optional(isIndex),
  /** It asks for its jobs, and has not said that it stops. So it is a worker even without credit or jobs. */
  takes: optional(flag),
  /** The longest lock that its takes have named. See stopping.ts. */
  lockMs: optional(isIndex),
  /** The lowest version of a workflow that it has given back for a newer worker. See holds.ts. */
  lackedVersion: optional(isIndex),
  /** It has held a job for another reason. */
  hasHeld: optional(flag),
})
export type SavedWorker = ValueOf<typeof SavedWorker>

type Worker = { -readonly [Name in keyof SavedWorker]-?: NonNullable<SavedWorker[Name]> } & {
  readonly jobIds: Set<string>
  /** A copy of the flag of its session. */
  isSilent: boolean
}

/**
 * A broken worker fails quickly. Without a pause, it would always have the most free slots, and use up the attempts of
 * all jobs.
 */
const minPauseMs = 50
export const maxPauseMs = 1000

export class WorkerPool {
  readonly #bySession = new Map<string, Worker>()
  /** Workers with a free slot. */
  readonly #free = new Ordered<Worker>(
    (a, b) => freeSlots(b) - freeSlots(a) || a.lastToken - b.lastToken || compareTexts(a.session, b.session),
  )
  readonly #paused = new Ordered<Worker>(
    (a, b) => a.pausedUntilMs - b.pausedUntilMs || compareTexts(a.session, b.session),
  )
  #slots = 0
  #takers = 0

  get size(): number {
    return this.#bySession.size
  }

  get slots(): number {
    return this.#slots
  }

  /** Number of sessions that ask for their jobs. */
  get takers(): number {
    return this.#takers
  }

  /** Whether a session that is not silent offers a slot, or asks for its jobs. */
  get isAnyHeard(): boolean {
    for (const { slots, takes, isSilent } of this.#bySession.values())
      if ((slots > 0 || takes) && !isSilent) return true
    return false
  }

  /** The session that gets the next job. */
  get next(): string | undefined {
    return this.#free.first?.session
  }

  /** Cluster time at which the next pause ends. */
  get nextResumeMs(): number {
    return this.#paused.first?.pausedUntilMs ?? Number.POSITIVE_INFINITY
  }

  /** The sessions that have a free slot, the freest first. The workers must not change meanwhile. */
  *free(): Generator<string, void, undefined> {
    const first = this.#free.first
    if (first !== undefined) for (const { session } of this.#free.from(first)) yield session
  }

  /** At most so many, in an order that may differ between nodes. */
  some(count: number): readonly Readonly<Worker>[] {
    const found: Worker[] = []
    for (const worker of this.#bySession.values()) if (found.push(worker) === count) break
    return found
  }

  has(session: string): boolean {
    return this.#bySession.has(session)
  }

  /** Sorted, so that all nodes have the same order. */
  jobIdsOf(session: string): readonly string[] {
    return [...(this.#bySession.get(session)?.jobIds ?? [])].sort()
  }

  setSlots(session: string, slots: number, isSilent = false): void {
    this.#put(Object.assign(this.#take(session), { slots, isSilent }))
  }

  /** Whether the session gets its jobs through slots alone. */
  usesOnlySlots(session: string): boolean {
    const worker = this.#bySession.get(session)
    return worker !== undefined && worker.slots > 0 && !worker.takes
  }

  /** Whether the session can take a job even if one of its slots is in use without the store's knowing. */
  hasSpareSlot(session: string): boolean {
    const worker = this.#bySession.get(session)
    return worker !== undefined && (worker.credit > 0 || freeSlots(worker) > 1)
  }

  creditOf(session: string): number {
    return this.#bySession.get(session)?.credit ?? 0
  }

  setCredit(session: string, credit: number, takes: boolean, isSilent: boolean): void {
    this.#put(Object.assign(this.#take(session), { credit, takes, isSilent }))
  }

  lockMsOf(session: string): number {
    return this.#bySession.get(session)?.lockMs ?? 0
  }

  raiseLock(session: string, lockMs: number): void {
    if (lockMs > this.lockMsOf(session)) this.#put(Object.assign(this.#take(session), { lockMs }))
  }

  lacks(session: string, version: number): boolean {
    const lacked = this.#bySession.get(session)?.lackedVersion ?? 0
    return lacked > 0 && lacked <= version
  }

  noteLackOf(session: string, lackedVersion: number): void {
    if (!this.lacks(session, lackedVersion)) this.#put(Object.assign(this.#take(session), { lackedVersion }))
  }

  hasHeld(session: string): boolean {
    return this.#bySession.get(session)?.hasHeld ?? false
  }

  noteHold(session: string): void {
    this.#put(Object.assign(this.#take(session), { hasHeld: true }))
  }

  useCredit(session: string): void {
    if (this.creditOf(session) === 0) return
    const worker = this.#take(session)
    worker.credit--
    this.#put(worker)
  }

  /** So much credit ends with its entry. The rest waits, up to the limit of slots. */
  lapse(session: string, count: number): void {
    const worker = this.#take(session)
    worker.credit = Math.min(worker.credit - count, limits.slots)
    this.#put(worker)
  }

  /** The session has ended, and gets no more jobs. */
  dismiss(session: string): void {
    this.#put(Object.assign(this.#take(session), { slots: 0, credit: 0, takes: false, isSilent: false }))
  }

  /** Returns whether a worker has changed. */
  setSilent(isSilent: (session: string) => boolean): boolean {
    const changed = [...this.#bySession.values()].filter((worker) => worker.isSilent !== isSilent(worker.session))
    for (const { session, slots } of changed) this.setSlots(session, slots, isSilent(session))
    return changed.length > 0
  }

  start(session: string, jobId: string, token: number): void {
    const worker = this.#take(session)
    worker.jobIds.add(jobId)
    worker.lastToken = Math.max(worker.lastToken, token)
    this.#put(worker)
  }

  /** `failedMs` is the cluster time if the attempt has failed, and otherwise null. */
  stop(session: string, jobId: string, failedMs: number | null): void {
    const worker = this.#take(session)
    worker.jobIds.delete(jobId)
    if (failedMs === null) worker.failures = 0
    else if (worker.takes && worker.slots === 0) worker.failures++
    else {
      if (worker.paused === 0) worker.pausedUntilMs = failedMs + doubled(minPauseMs, worker.failures, maxPauseMs)
      worker.paused++
      worker.failures++
    }
    this.#put(worker)
  }

  resume(clusterTimeMs: number): void {
    while (this.nextResumeMs <= clusterTimeMs) {
      const worker = this.#take((this.#paused.first as Worker).session)
      worker.paused = 0
      this.#put(worker)
    }
  }

  save(): readonly SavedWorker[] {
    return [...this.#bySession.values()].map(
      ({ jobIds: _, isSilent: __, credit, takes, lockMs, lackedVersion, hasHeld, ...saved }) => ({
        ...saved,
        ...(takes && { credit, takes }),
        ...(lockMs > 0 && { lockMs }),
        ...(lackedVersion > 0 && { lackedVersion }),
        ...(hasHeld && { hasHeld }),
      }),
    )
  }

  /** Adds a worker from a snapshot. Its running jobs follow, so it stays even without slots. */
  load(saved: SavedWorker, isSilent: boolean): void {
    const { session, slots, lastToken, failures, paused, pausedUntilMs, takes = false, lockMs = 0 } = saved
    const credit = takes ? (saved.credit ?? 0) : 0
    const known = { slots, lastToken, failures, paused, pausedUntilMs, credit, takes, lockMs, isSilent }
    const { lackedVersion = 0, hasHeld = false } = saved
    this.#insert(Object.assign(this.#take(session), known, { lackedVersion, hasHeld }))
  }

  /** Takes a worker out of the orders, so that it can be changed. */
  #take(session: string): Worker {
    const worker = this.#bySession.get(session)
    if (worker === undefined)
      return {
        session,
        slots: 0,
        lastToken: 0,
        failures: 0,
        paused: 0,
        pausedUntilMs: 0,
        credit: 0,
        takes: false,
        lockMs: 0,
        lackedVersion: 0,
        hasHeld: false,
        jobIds: new Set(),
        isSilent: false,
      }
    if (freeSlots(worker) > 0) this.#free.remove(worker)
    if (worker.paused > 0) this.#paused.remove(worker)
    this.#slots -= worker.slots
    this.#takers -= Number(worker.takes)
    return worker
  }

  #put(worker: Worker): void {
    if (worker.slots + worker.credit + worker.jobIds.size === 0 && !worker.takes) this.#bySession.delete(worker.session)
    else this.#insert(worker)
  }

  #insert(worker: Worker): void {
    this.#bySession.set(worker.session, worker)
    if (freeSlots(worker) > 0) this.#free.add(worker)
    if (worker.paused > 0) this.#paused.add(worker)
    this.#slots += worker.slots
    this.#takers += Number(worker.takes)
  }
}

function freeSlots({ slots, jobIds, paused, credit, isSilent }: Worker): number {
  return isSilent ? 0 : Math.max(slots - jobIds.size - paused, 0) + credit
}

/** Doubles the value so many times, up to the limit. It avoids `**`, whose result may differ between engines. */
export function doubled(value: number, times: number, limit: number): number {
  return Math.min(value * (1 << Math.min(times, 30)), limit)
}
