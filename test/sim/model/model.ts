// A sequential model of keys, transactions, sessions, locks, queues and schedules. This folder imports only types from
// the production code. The histories stay far below the limits of one entry, so the model does not know them.

import { since } from '../../../src/common/cluster-version.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Job as StoredJob } from '../../../src/server/store/jobs/job.ts'
import type { StoreResult, StoreView } from '../../../src/server/store/store.ts'
import { ModelApplication } from './application.ts'
import type { Findings } from './findings.ts'
import { add } from './jobs/adding.ts'
import { followEnds, followStarts } from './jobs/choices.ts'
import { addFailureJob } from './jobs/failure-jobs.ts'
import { ModelFamilies } from './jobs/families.ts'
import type { Job } from './jobs/job.ts'
import { ModelQueue } from './jobs/queue.ts'
import { ModelRoom } from './jobs/room.ts'
import { reportUnread, unreadQueues } from './jobs/unread.ts'
import { ModelLocks } from './locks.ts'
import { ModelSchedules } from './schedules.ts'
import { transact } from './transactions.ts'
import { ModelValues } from './values.ts'

type Result = Record<string, unknown>

const done = { ok: true }
/** After finishes could be refused, workers have this long to send them again. */
const resendMs = 5000
const reserveShare = 0.25

export class Model {
  readonly now = { index: 0, clusterTimeMs: 0, timestampMs: 0 }
  readonly application = new ModelApplication()
  readonly values: ModelValues
  readonly locks: ModelLocks
  readonly schedules: ModelSchedules
  /** The open sessions. */
  readonly sessions = new Map<string, { readonly member: string; run: number; isSilent: boolean }>()
  version = 0
  /** The entries that have raised the version, oldest first. */
  readonly rises: { readonly version: number; readonly index: number }[] = []
  maxBytes = Number.MAX_SAFE_INTEGER
  isDiskFull = false
  /** Before this cluster time, no attempt uses up its `maxRun`. */
  runsCountFromMs = 0
  readonly queues = new Map<string, ModelQueue>()
  readonly families: ModelFamilies
  readonly room = new ModelRoom(this)
  readonly findings: Findings
  /** The version of a job is opaque, so the production code tells it. */
  readonly versionOf: (job: StoredJob) => string
  /** The production store, which has applied each entry before the model does. */
  readonly #store: StoreView
  #isSweep = false
  /** Room was short at the last sweep, so results may be deleted early. */
  #isCrowded = false
  /** The size after the last entry. */
  #bytesBefore = 0
  /** Whether finishes could be refused after the last entry. */
  #wasRefusing = false

  constructor(findings: Findings, store: StoreView, versionOf: (job: StoredJob) => string) {
    this.#store = store
    this.versionOf = versionOf
    this.families = new ModelFamilies(findings, (name) => this.queue(name))
    this.findings = findings
    this.values = new ModelValues(findings, this.now, this)
    this.locks = new ModelLocks(findings, this.now)
    this.schedules = new ModelSchedules(findings, this.now, this)
  }

  /** The entry with which the cluster has reached this version, or 0. */
  indexOfVersion(version: number): number {
    return this.rises.find((rise) => rise.version >= version)?.index ?? 0
  }

  get isFair(): boolean {
    return this.version >= since.fairBlame
  }

  get isFull(): boolean {
    return this.sizeBytes > this.maxBytes
  }

  get isCrowded(): boolean {
    return this.sizeBytes > 0.75 * this.maxBytes
  }

  /** Whether a finish may take more room than the limit leaves. */
  get hasReserve(): boolean {
    return this.isFair && this.sizeBytes <= (1 + reserveShare) * this.maxBytes
  }

  get sizeBytes(): number {
    const queues = [...this.queues.values()]
    const bytes = [this.values, this.schedules, ...queues].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    if (this.version < since.countedRemains) return bytes
    return [this.families, ...queues].reduce((sum, { remainsBytes }) => sum + remainsBytes, bytes)
  }

  /** The size before or after the current entry, whichever is larger. */
  get peakBytes(): number {
    return Math.max(this.#bytesBefore, this.#store.sizeBytes)
  }

  hasRoom(growthBytes: number): boolean {
    return growthBytes <= 0 || this.sizeBytes + growthBytes <= this.maxBytes
  }

  queue(name: string): ModelQueue {
    const queue = this.queues.get(name) ?? new ModelQueue(name, this.findings, this)
    this.queues.set(name, queue)
    return queue
  }

  noteFailure(job: Job): void {
    addFailureJob(this, job, (name) => this.#store.queues.get(name))
    this.families.noteFailure(job)
  }

  reportUnread(job: Job): void {
    reportUnread(this, job, (name) => this.#store.queues.get(name))
  }

  /** Call it before each entry. */
  begin(index: number, clusterTimeMs: number, timestampMs: number): void {
    Object.assign(this.now, {
      index,
      clusterTimeMs,
      timestampMs: this.version < since.storeTimestamp ? 0 : timestampMs,
    })
    this.#isSweep = false
    this.room.begin()
    if (this.#wasRefusing) this.runsCountFromMs = clusterTimeMs + resendMs
  }

  /** Returns the expected result. `found` is that of the production store, which chooses the ids of jobs. */
  execute(command: TableCommand, found: StoreResult | null): Result {
    const result = this.#carryOut(command, found)
    this.families.settle()
    this.room.afterCommand()
    if (command.op === 'delete-queue') this.queue(command.queue).delete()
    return result
  }

  #carryOut(command: TableCommand, found: StoreResult | null): Result {
    switch (command.op) {
      case 'transactions': {
        const results = found !== null && 'transactions' in found ? found.transactions : []
        return { ok: true, transactions: command.list.map((each, at) => transact(this, each, results[at] ?? [])) }
      }
      case 'sweep':
        this.#isSweep = true
        this.#isCrowded = this.isCrowded
        this.values.sweep()
        return done
      case 'limit-bytes':
        this.maxBytes = command.maxBytes
        return done
      case 'disk-full':
        if (command.isFull) this.findings.reached('full disk written into the log')
        this.isDiskFull = command.isFull
        return done

      case 'open-session':
        this.sessions.set(command.session, { member: command.member, run: command.run, isSilent: false })
        return done
      case 'resume-session': {
        const session = this.sessions.get(command.session)
        if (session !== undefined) session.run = Math.max(session.run, command.run)
        return done
      }
      case 'end-session':
        if (!this.#isCurrent(command.session, command.run)) return existed(false)
        if (command.run !== undefined) this.findings.reached('session ended by its node')
        this.#end([command.session], command.isOrderly, !command.isOrderly && !command.isDead)
        return existed(true)
      case 'end-member': {
        const ids = [...this.sessions].flatMap(([id, { member }]) => (member === command.member ? id : []))
        if (ids.length > 0) this.findings.reached('silent member lost its sessions')
        this.#end(ids, false, true)
        return done
      }
      case 'silence':
        for (const session of command.sessions.flatMap((id) => this.sessions.get(id) ?? [])) {
          if (session.isSilent && !command.isSilent) this.findings.reached('silent session heard again')
          session.isSilent = command.isSilent
        }
        return done

      case 'lock':
        if (!this.sessions.has(command.session)) return refused('session-ended')
        if (this.locks.find(command) !== undefined) return done
        if (!command.waits && this.locks.holderOf(command.lock) !== undefined) return refused('lock-held')
        this.locks.join(command)
        return done
      case 'unlock': {
        const claim = this.locks.find(command)
        if (claim === undefined || !this.#isCurrent(command.session, command.run)) return existed(false)
        if (command.token !== undefined && command.token !== claim.token) return existed(false)
        if (command.run !== undefined) this.findings.reached('lock freed by its node')
        this.locks.remove((each) => each === claim)
        return existed(true)
      }
      case 'revoke': {
        const holder = this.locks.holderOf(command.lock)
        if (holder !== undefined) holder.state = 'revoked'
        return existed(holder !== undefined)
      }

      case 'work':
        if (!this.sessions.has(command.session)) return refused('session-ended')
        this.queue(command.queue).slots.set(command.session, command.slots)
        return done
      case 'configure':
        this.queue(command.queue).configure(command.settings)
        if (command.pauseForMs !== undefined)
          this.queue(command.queue).pausedUntilMs = this.now.clusterTimeMs + command.pauseForMs
        return done
      case 'remove-job':
        return existed(this.queue(command.queue).remove(command.id))
      case 'delete-queue':
        this.queue(command.queue).isDeleted = true
        return existed(this.queue(command.queue).wasStored)
      case 'retry-job': {
        const queue = this.queue(command.queue)
        const job = queue.jobs.get(command.id)
        if (job === undefined) return refused('job-not-found')
        if (job.pauseEndMs !== null && this.version >= since.retryInBackoff) {
          queue.wait(job, this.now.timestampMs)
          this.findings.reached('pause ended by hand')
        } else if (job.state !== 'failed') return refused('job-not-failed')
        else if (queue.mayRetry(job)) queue.retry(job)
        else return refused('unique-in-use')
        return { ok: true, count: 1 }
      }
      case 'end-pauses':
        return { ok: true, count: this.queue(command.queue).endPauses(command.count) }
      case 'free-ids':
        return { ok: true, count: this.queue(command.queue).keptIds.free(command.count) }

      case 'schedule':
        if (!this.hasRoom(this.schedules.growthOf(command))) return refused('store-full')
        return existed(this.schedules.define(command))
      case 'unschedule':
        if (this.schedules.all.has(command.name)) this.findings.reached('schedule deleted')
        return existed(this.schedules.all.delete(command.name))
      case 'pause-schedule':
        if (!this.schedules.all.has(command.name)) return refused('schedule-not-found')
        return { ok: true, count: this.schedules.setPaused(command.name, true) }
      // No history with this model has a paused restore, so resuming all changes nothing.
      case 'resume':
        return { ok: true, count: command.schedule === null ? 0 : this.schedules.setPaused(command.schedule, false) }
      case 'due': {
        const { job, json = '' } = this.schedules.due(command, null) ?? {}
        const id = `${command.name}@${command.dueMs}`
        if (!job || command.dueMs === null) return done
        const atMs = Math.min(command.dueMs, this.now.timestampMs)
        add(this.queue(job.queue), this.families, { ...job, json, id, atMs }, id, false)
        return done
      }
      // These change only what the status and the audit record show.
      case 'backup':
      case 'backup-copied':
      case 'note':
        return done
      default:
        this.findings.violated('the model knows every command', command.op)
        return done
    }
  }

  /** Checks the production store after the current entry. */
  compare(): void {
    const store = this.#store
    this.values.compare(store)
    this.locks.compare(store)
    const { families, room, versionOf } = this
    const occasion = { families, room, versionOf, isSweep: this.#isSweep, isCrowded: this.#isCrowded }
    for (const [name, queue] of this.queues) followEnds(queue, store.queues.get(name), occasion)
    // A doomed job is cancelled in place of its start, which may report a message.
    const queues = [...this.queues].sort(
      ([a], [b]) => Number(unreadQueues.includes(a)) - Number(unreadQueues.includes(b)),
    )
    room.beforeStarts(store)
    const suspected = queues.flatMap(([name, queue]) => followStarts(queue, store.queues.get(name), occasion))
    for (const session of suspected) {
      const ids = queues.flatMap(([, queue]) => queue.suspectsOf(session))
      if (ids.length > 1) this.findings.violated('jobs that were lost twice run apart', `${session} runs ${ids}`)
    }
    families.compare(store)
    const found = store.sessions.all().map(({ id, isSilent }) => (isSilent ? `${id} (silent)` : id))
    const expected = [...this.sessions].map(([id, { isSilent }]) => (isSilent ? `${id} (silent)` : id))
    if (found.join() !== expected.join())
      this.findings.violated('sessions follow their commands', `[${found}] instead of [${expected}]`)
    const { sizeBytes } = this
    if (store.sizeBytes !== sizeBytes)
      this.findings.violated('the store knows its size', `${store.sizeBytes} bytes instead of ${sizeBytes}`)
    this.#bytesBefore = sizeBytes
    room.compare(store)
    this.#wasRefusing =
      this.isFair && (this.isDiskFull || (this.version >= since.roomRules ? room.mayRefuse : !this.hasReserve))
  }

  /** Whether the session is open, and no later run of its node has continued it. */
  #isCurrent(id: string, run = Number.POSITIVE_INFINITY): boolean {
    const session = this.sessions.get(id)
    return session !== undefined && session.run <= run
  }

  #end(ids: readonly string[], isOrderly: boolean, mayRun: boolean): void {
    this.locks.remove(({ session }) => ids.includes(session))
    for (const id of ids) {
      this.sessions.delete(id)
      this.values.dismiss(id)
      // The order matters, because the record of one release can fill the store before the next.
      for (const name of [...this.queues.keys()].sort()) this.queue(name).dismiss(id, isOrderly, mayRun)
    }
  }
}

function existed(value: boolean): Result {
  return { ok: true, existed: value }
}

function refused(code: string): Result {
  return { ok: false, code }
}
