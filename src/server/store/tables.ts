// All data of the store, and the rules that concern several tables: which keys are alive, what is due, and how large
// the store is.

import { since } from '../../common/cluster-version.ts'
import { noApplication } from './application.ts'
import { Audit } from './audit/audit.ts'
import { noBackups } from './backups.ts'
import { Changes } from './changes.ts'
import type { Budget, Now } from './entry-context.ts'
import { IdempotencyTable } from './idempotency-table.ts'
import type { Added } from './jobs/added.ts'
import { addJob } from './jobs/adding.ts'
import type { Job } from './jobs/job.ts'
import type { Queue } from './jobs/queue.ts'
import { Queues } from './jobs/queues.ts'
import { drop, nextSpare } from './jobs/retention.ts'
import { roomLevels } from './jobs/room.ts'
import { KeyValues, type Lifetime, type StoredValue } from './key-values.ts'
import type { ListenerTable } from './listeners.ts'
import { Locks } from './locks.ts'
import { NumberedKeys } from './numbered-keys.ts'
import { noRoster } from './roster.ts'
import { Schedules } from './schedules.ts'
import { Sessions } from './sessions.ts'
import { Skips } from './skips.ts'

const crowdedShare = 0.75
/** The share of its limit by which the store may exceed that limit for running jobs, so that a backlog can drain. */
export const reserveShare = roomLevels.reserve - 1
/** After the store has refused job results, workers get this long to resend them before `maxRun` counts again. */
const resendWithinMs = 5000

export class Tables {
  readonly idempotencyKeys = new IdempotencyTable()
  readonly numberedKeys = new NumberedKeys()
  readonly skips = new Skips()
  readonly values = new KeyValues()
  readonly sessions = new Sessions()
  readonly locks = new Locks(this.sessions)
  readonly queues = new Queues(this)
  readonly schedules = new Schedules(this.queues.names)
  readonly audit = new Audit()
  readonly changes: Changes
  readonly now: { -readonly [Name in keyof Now]: Now[Name] }
  /** The cluster version: what every member supports. 0 until the first leader has written it. */
  version = 0
  /** Most idempotency keys that are kept. This default and that of `maxBytes` apply until a log entry sets others. */
  maxKeys = 250_000
  maxBytes = Number.MAX_SAFE_INTEGER
  /** The leader's disk is full. */
  isDiskFull = false
  /** Cluster time from which `maxRun` counts again, after finishes were refused. 0 if that never happened. */
  resumedMs = 0
  backups = noBackups
  application = noApplication
  /** The members that have a listener, and how far the application's commands reach in the log. See listeners.ts. */
  readonly listeners: ListenerTable = { members: [], lastCommand: 0 }
  roster = noRoster
  /** Log index of the newest erasure, or 0. After a restore, it may be an entry of the earlier cluster. */
  erasureIndex = 0

  /** Creates empty tables, with `index` as the last applied log entry. */
  constructor(index: number) {
    this.now = { index, clusterTimeMs: 0, timestampMs: 0 }
    this.changes = new Changes(index)
  }

  /** Approximate memory of keys, jobs and schedules. The other tables are limited by their number of rows. */
  get sizeBytes(): number {
    const { values, queues, schedules, version } = this
    return values.memory.total(version) + queues.memory.total(version) + schedules.memory.total(version)
  }

  /** Whether the store is nearly full, so that it deletes the data and results of done jobs early. */
  get isCrowded(): boolean {
    return this.sizeBytes > this.maxBytes * crowdedShare
  }

  /** Whether the store is over its limit. Running jobs may still use the reserve above that limit. */
  get isFull(): boolean {
    return this.sizeBytes > this.maxBytes
  }

  /** Whether the store is so far over its limit that queues hold back new jobs. See jobs/room.ts. */
  get isShort(): boolean {
    return this.sizeBytes > this.maxBytes * roomLevels.short && this.version >= since.roomRules
  }

  /** Whether the store is so full that only one chosen job and its descendants may still grow. See jobs/room.ts. */
  get isTight(): boolean {
    return this.sizeBytes > this.queues.room.bytesAt('tight') && this.version >= since.roomRules
  }

  /**
   * Whether the store has used up even the reserve above its limit, so that finishes that need room are refused. The
   * last accepted finish may have exceeded the reserve.
   */
  get isBeyondReserve(): boolean {
    return this.sizeBytes > this.queues.room.bytesAt('reserve')
  }

  /**
   * The cluster time from which `maxRun` counts. Infinity while finishes may be refused, because a worker may be
   * waiting to save its result.
   */
  get runsCountFromMs(): number {
    return this.#mayRefuseFinishes ? Number.POSITIVE_INFINITY : this.resumedMs
  }

  get #mayRefuseFinishes(): boolean {
    if (this.version < since.roomRules)
      return this.version >= since.reserve && (this.isDiskFull || this.isBeyondReserve)
    return this.isDiskFull || this.isTight || this.queues.room.refused.size > 0
  }

  raiseVersion(version: number): void {
    const before = this.version
    if (version <= before) return
    this.version = version
    if (before < since.roomRules && version >= since.roomRules) this.queues.room.inherit()
    for (const queue of this.queues.all()) queue.upgradeFrom(before)
  }

  /**
   * Postpones `maxRun` timeouts while finishes may be refused. Call it before each entry, because the entry may make
   * room.
   */
  noteRefusals(): void {
    if (this.#mayRefuseFinishes) this.resumedMs = this.now.clusterTimeMs + resendWithinMs
  }

  hasRoom(growthBytes: number): boolean {
    return growthBytes <= 0 || this.sizeBytes + growthBytes <= this.maxBytes
  }

  /** Adds a job that the store itself creates, such as an `onFailure` job. No limit can refuse it. */
  addJob(added: Added, jsonBytes?: number): void {
    addJob(this.queues, added, this.version, this.now, { jsonBytes })
  }

  // Keys. An expired key reads as absent at once, although only a later log entry removes it.

  get(key: string): StoredValue | null {
    const item = this.values.get(key)
    return item !== undefined && this.isAlive(item) ? item : null
  }

  isAlive({ lifetime }: StoredValue): boolean {
    if (lifetime === undefined) return true
    const { expiresMs, session } = lifetime
    return (
      (expiresMs === null || expiresMs > this.now.clusterTimeMs) && (session === null || this.sessions.isOpen(session))
    )
  }

  /** Sets a key's value at the current log entry, records the change for watchers, and returns the new item. */
  set(key: string, valueJson: string, lifetime?: Lifetime): StoredValue {
    const { index } = this.now
    this.#expireIfOver(key)
    const item = this.values.set(key, valueJson, index, lifetime)
    this.changes.add({ index, key, item })
    return item
  }

  /** Returns whether the key existed. */
  delete(key: string): boolean {
    this.#expireIfOver(key)
    const existed = this.values.delete(key)
    if (existed) this.changes.add({ index: this.now.index, key, item: null })
    return existed
  }

  /** Deletes the key if its time to live or its session has ended. */
  #expireIfOver(key: string): void {
    const item = this.values.hasLifetimes ? this.values.get(key) : undefined
    if (item !== undefined && !this.isAlive(item)) this.#expire(key)
  }

  #expire(key: string): void {
    this.values.delete(key)
    this.changes.add({ index: this.now.index, key, item: null, isExpired: true })
  }

  // Timed work: expiries, ended sessions and due jobs

  /** Whether the store has timed work to do at this time, such as expiring a key or starting a delayed job. */
  isDue(time: Omit<Now, 'index'>): boolean {
    if (this.sessions.firstEnded !== undefined || this.values.firstExpired(time.clusterTimeMs) !== undefined)
      return true
    if (this.queues.families.nextDue !== undefined || this.audit.isDue(time.clusterTimeMs)) return true
    return this.queues
      .all()
      .some(
        (queue) =>
          queue.isDue(time) ||
          this.#shouldDropKeptData(queue) ||
          this.#nextResultToDrop(queue, time.clusterTimeMs) !== undefined,
      )
  }

  /** Whether cluster time must keep advancing: for an expiring key, a running audited action, or a queue's timers. */
  get countsTime(): boolean {
    const hasExpiring = this.values.firstExpired(Number.POSITIVE_INFINITY) !== undefined
    return hasExpiring || this.audit.hasRunning || this.queues.all().some((queue) => queue.countsTime)
  }

  /** Frees the locks, keys and running jobs of ended sessions, as far as the log entry's work budget allows. */
  freeEnded(budget: Budget): void {
    for (; budget.left > 0; budget.left--) {
      const session = this.sessions.firstEnded
      if (session === undefined) return
      const [claim] = this.locks.of(session.id)
      const item = this.values.firstOf(session.id)
      if (claim !== undefined) this.locks.leave(claim, this.now)
      else if (item !== undefined) this.#expire(item.key)
      else {
        this.queues.dismiss(session, budget)
        if (budget.left <= 0) return
        this.sessions.forget(session)
      }
    }
  }

  /**
   * Frees room in a nearly full store, so that done jobs do not keep new jobs and keys out. It first deletes the input
   * data that is kept for retries, and then the results that no job or queue has asked to keep.
   */
  dropResults(budget: Budget): void {
    for (const queue of this.queues.all()) {
      for (; budget.left > 0 && this.#shouldDropKeptData(queue); budget.left--) queue.jobs.keptData.deleteOldest()
    }
    for (const queue of this.queues.all()) {
      for (; budget.left > 0; budget.left--) {
        const job = this.#nextResultToDrop(queue, this.now.clusterTimeMs)
        if (job === undefined) break
        drop(this.queues.change(queue.name), job, this.version, this.now)
      }
    }
  }

  #shouldDropKeptData(queue: Queue): boolean {
    return queue.jobs.keptData.size > 0 && this.isCrowded && !queue.settings.wholeJobs
  }

  #nextResultToDrop(queue: Queue, clusterTimeMs: number): Job | undefined {
    return this.isCrowded ? nextSpare(queue, this.version, clusterTimeMs) : undefined
  }

  expireKeys(budget: Budget): void {
    for (; budget.left > 0; budget.left--) {
      const item = this.values.firstExpired(this.now.clusterTimeMs)
      if (item === undefined) return
      this.#expire(item.key)
    }
  }
}
