// A sequential model of keys, transactions, sessions, locks, queues and schedules. This folder imports only types from
// the production code. The histories stay far below the limits of one entry, so the model does not know them.

import { since } from '../../../src/cluster-version.ts'
import type { CoordinationCommand, Transaction, TransactionChange } from '../../../src/store/coordination-command.ts'
import type { StoreResult, StoreView } from '../../../src/store/store.ts'
import type { TransactionResult } from '../../../src/store/transactions.ts'
import type { Findings } from './findings.ts'
import { ModelLocks } from './locks.ts'
import { ModelQueue } from './queue.ts'
import { ModelSchedules } from './schedules.ts'
import { jsonBytes } from './texts.ts'
import { ModelValues } from './values.ts'

type Result = Record<string, unknown>

const done = { ok: true }
/** After finishes could be refused, workers have this long to send them again. */
const resendMs = 5000
const reserveShare = 0.25

/** The rule that is broken when the store accepts what the model refuses with this code. */
const rules: Readonly<Record<string, string>> = {
  'job-finished': 'a result is accepted once',
  'job-passed-on': 'a job has one valid token',
  'store-full': 'the byte limit holds',
}

export class Model {
  readonly now = { index: 0, clusterTimeMs: 0, timestampMs: 0 }
  readonly values: ModelValues
  readonly locks: ModelLocks
  readonly schedules: ModelSchedules
  /** The open sessions. */
  readonly sessions = new Map<string, { readonly member: string; run: number; isSilent: boolean }>()
  version = 0
  maxBytes = Number.MAX_SAFE_INTEGER
  isDiskFull = false
  /** Before this cluster time, no attempt uses up its `maxRun`. */
  runsCountFromMs = 0
  readonly queues = new Map<string, ModelQueue>()
  readonly #findings: Findings
  /** Room was short at the last sweep, so results may be deleted early. */
  #isCrowded = false
  /** Whether finishes could be refused after the last entry. */
  #wasRefusing = false

  constructor(findings: Findings) {
    this.#findings = findings
    this.values = new ModelValues(findings, this.now, this)
    this.locks = new ModelLocks(findings, this.now)
    this.schedules = new ModelSchedules(findings, this.now, this)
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
    return [this.values, this.schedules, ...this.queues.values()].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  }

  hasRoom(growthBytes: number): boolean {
    return growthBytes <= 0 || this.sizeBytes + growthBytes <= this.maxBytes
  }

  queue(name: string): ModelQueue {
    const queue = this.queues.get(name) ?? new ModelQueue(this.#findings, this)
    this.queues.set(name, queue)
    return queue
  }

  /** Call it before each entry. */
  begin(index: number, clusterTimeMs: number, timestampMs: number): void {
    Object.assign(this.now, { index, clusterTimeMs, timestampMs: this.version < since.coordination ? 0 : timestampMs })
    if (this.#wasRefusing) this.runsCountFromMs = clusterTimeMs + resendMs
  }

  /** Returns the expected result. `found` is that of the production store, which chooses the ids of jobs. */
  execute(command: CoordinationCommand, found: StoreResult | null): Result {
    switch (command.op) {
      case 'transactions': {
        const results = found !== null && 'transactions' in found ? found.transactions : []
        return { ok: true, transactions: command.list.map((each, at) => this.#transact(each, results[at] ?? [])) }
      }
      case 'sweep':
        this.#isCrowded = this.isCrowded
        this.values.sweep()
        return done
      case 'limit-bytes':
        this.maxBytes = command.maxBytes
        return done
      case 'disk-full':
        if (command.isFull) this.#findings.reached('full disk written into the log')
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
        if (command.run !== undefined) this.#findings.reached('session ended by its node')
        this.#end([command.session], command.isOrderly)
        return existed(true)
      case 'end-member': {
        const ids = [...this.sessions].flatMap(([id, { member }]) => (member === command.member ? id : []))
        if (ids.length > 0) this.#findings.reached('silent member lost its sessions')
        this.#end(ids, false)
        return done
      }
      case 'silence':
        for (const session of command.sessions.flatMap((id) => this.sessions.get(id) ?? [])) {
          if (session.isSilent && !command.isSilent) this.#findings.reached('silent session heard again')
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
        if (command.run !== undefined) this.#findings.reached('lock freed by its node')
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
        return done
      case 'remove-job':
        return existed(this.queue(command.queue).remove(command.id))
      case 'retry-job': {
        const job = this.queue(command.queue).jobs.get(command.id)
        if (job === undefined) return refused('job-not-found')
        // The store decides the pause after a lost attempt, and when a job that is due begins to wait.
        const mayPause = this.version >= since.retryNow && job.state === 'queued' && job.attempts > 0
        if (mayPause && (job.dueMs > this.now.timestampMs || found?.ok)) this.queue(command.queue).endPause(job)
        else if (job.state === 'failed') this.queue(command.queue).retry(job)
        else return refused('job-not-failed')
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
        if (this.schedules.all.has(command.name)) this.#findings.reached('schedule deleted')
        return existed(this.schedules.all.delete(command.name))
      case 'due': {
        const { job, json = '' } = this.schedules.due(command, null) ?? {}
        const id = `${command.name}@${command.dueMs}`
        if (job && command.dueMs !== null) this.queue(job.queue).add({ ...job, json }, id)
        return done
      }
      default:
        this.#findings.violated('the model knows every command', command.op)
        return done
    }
  }

  /** Checks the production store after the current entry. */
  compare(store: StoreView): void {
    this.values.compare(store)
    this.locks.compare(store)
    const queues = [...this.queues]
    const suspected = queues.flatMap(([name, queue]) => queue.follow(store.queues.get(name), this.#isCrowded))
    for (const session of suspected) {
      const ids = queues.flatMap(([, queue]) => queue.suspectsOf(session))
      if (ids.length > 1) this.#findings.violated('jobs that were lost twice run apart', `${session} runs ${ids}`)
    }
    const found = store.sessions.all().map(({ id, isSilent }) => (isSilent ? `${id} (silent)` : id))
    const expected = [...this.sessions].map(([id, { isSilent }]) => (isSilent ? `${id} (silent)` : id))
    if (found.join() !== expected.join())
      this.#findings.violated('sessions follow their commands', `[${found}] instead of [${expected}]`)
    const { sizeBytes } = this
    if (store.sizeBytes !== sizeBytes)
      this.#findings.violated('the store knows its size', `${store.sizeBytes} bytes instead of ${sizeBytes}`)
    this.#wasRefusing = this.isFair && (this.isDiskFull || sizeBytes > (1 + reserveShare) * this.maxBytes)
  }

  /** Whether the session is open, and no later run of its node has continued it. */
  #isCurrent(id: string, run = Number.POSITIVE_INFINITY): boolean {
    const session = this.sessions.get(id)
    return session !== undefined && session.run <= run
  }

  #end(ids: readonly string[], isOrderly: boolean): void {
    this.locks.remove(({ session }) => ids.includes(session))
    for (const id of ids) {
      this.sessions.delete(id)
      this.values.dismiss(id)
      // The order matters, because the record of one release can fill the store before the next.
      for (const name of [...this.queues.keys()].sort()) this.queue(name).dismiss(id, isOrderly)
    }
  }

  // Transactions

  #transact(transaction: Transaction, found: TransactionResult): object {
    const refusal = this.#refusalOf(transaction)
    const ids = 'code' in found ? [] : found.map((result) => ('id' in result ? result.id : ''))
    const expected = refusal ?? transaction.changes.map((change, at) => this.#change(change, ids[at]))
    if (refusal === null) this.#findings.reached('transaction applied')
    else
      for (const change of transaction.changes)
        if (change.op === 'finish') this.queue(change.queue ?? '').refuse(change, refusal.code)
    if (JSON.stringify(found) !== JSON.stringify(expected)) {
      const message = `${JSON.stringify(transaction)} gives ${JSON.stringify(found)}, not ${JSON.stringify(expected)}`
      const isRoomDenied = refusal === null && 'code' in found && found.code === 'store-full' && finishes(transaction)
      const rule = isRoomDenied ? 'a full store drains' : rules[refusal?.code ?? '']
      this.#findings.violated(rule ?? 'transactions are sequential', message)
    }
    return expected
  }

  #refusalOf(transaction: Transaction): (Result & { readonly code: string }) | null {
    const { conditions = [], changes } = transaction
    for (const [at, condition] of conditions.entries()) {
      if (condition.op === 'key') {
        const modifiedIndex = this.values.versionOf(condition.key)
        if (modifiedIndex === condition.modifiedIndex) continue
        this.#findings.reached('condition failed')
        return { code: 'condition-failed', at, modifiedIndex }
      }
      if (condition.op === 'job') return { code: 'condition-failed', at }
      const holder = this.locks.holderOf(condition.lock)
      if (holder?.state === 'held' && holder.token === condition.token) continue
      this.#findings.reached('stale fencing token refused')
      return { code: 'condition-failed', at }
    }
    for (const [at, change] of changes.entries()) {
      const code = this.#obstacleOf(change)
      if (code !== null) return { code, at }
    }
    if (this.hasRoom(changes.reduce((sum, change) => sum + this.#growthOf(change), 0))) return null
    if (finishes(transaction) && this.hasReserve) {
      this.#findings.reached('finish used the reserve')
      return null
    }
    this.#findings.reached(finishes(transaction) && this.isFair ? 'finish refused beyond the reserve' : 'store full')
    return { code: 'store-full', at: 0 }
  }

  #obstacleOf(change: TransactionChange): string | null {
    if (change.op === 'finish') return this.queue(change.queue ?? '').refusalOf(change)
    if (change.op === 'extend' && this.values.get(change.key) === undefined) return 'key-not-found'
    return change.op === 'set' && change.session && !this.sessions.has(change.session) ? 'session-ended' : null
  }

  #growthOf(change: TransactionChange): number {
    if (change.op === 'set') return this.values.growthOf(change.key, change.json)
    if (change.op === 'delete') return this.values.growthOf(change.key)
    if (change.op === 'finish') return this.queue(change.queue ?? '').growthOf(change)
    const isNew = change.op === 'add' && !this.queue(change.queue).usesId(change.id ?? '')
    return isNew ? 256 + jsonBytes(change.json, this) : 0
  }

  #change(change: TransactionChange, drawnId: string | undefined): object {
    switch (change.op) {
      case 'set':
        return this.values.set(change.key, change.json, change.ttlMs, change.session)
      case 'delete':
        return { existed: this.values.delete(change.key) }
      case 'extend':
        return this.values.extend(change.key, change.ttlMs)
      case 'add':
        return this.queue(change.queue).add(change, drawnId)
      case 'finish':
        this.queue(change.queue ?? '').finish(change)
        return { id: change.id }
      default:
        this.#findings.violated('the model knows every command', change.op)
        return {}
    }
  }
}

function finishes({ changes }: Transaction): boolean {
  return changes.some(({ op }) => op === 'finish')
}

function existed(value: boolean): Result {
  return { ok: true, existed: value }
}

function refused(code: string): Result {
  return { ok: false, code }
}
