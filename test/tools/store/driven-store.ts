// A store at cluster version 6 whose entries and two clocks a test controls.

import assert from 'node:assert/strict'
import { newestVersion, since } from '../../../src/common/cluster-version.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { signed } from '../../../src/server/store/audit/signature.ts'
import type { StoreCommand } from '../../../src/server/store/command.ts'
import type { AddJob, FinishJob, JobState } from '../../../src/server/store/commands/job-changes.ts'
import type { Condition, TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import type { Job } from '../../../src/server/store/jobs/job.ts'
import type { SomeQueueSettings } from '../../../src/server/store/jobs/settings.ts'
import type { StoreResult } from '../../../src/server/store/store.ts'
import { encodeLines } from '../../../src/server/store/transaction-lines.ts'
import type { TransactionResult } from '../../../src/server/store/transactions.ts'
import { entry, type GivenFields } from '../entries.ts'
import type { Random } from '../random.ts'
import { randomCommand, randomSignature } from './random-commands.ts'
import { commandOf, newStore } from './store-kit.ts'

export const hourMs = 3_600_000

export class DrivenStore {
  readonly store = newStore()
  readonly log: Entry[] = []
  clusterTimeMs = 0
  timestampMs = 1_000_000

  /** Opens these sessions on n1. */
  constructor(...sessions: readonly string[]) {
    this.run({ op: 'version', version: since.tables })
    for (const session of sessions) this.open(session)
  }

  get index(): number {
    return this.store.appliedIndex
  }

  get isDue(): boolean {
    return this.store.isDue(this)
  }

  apply(fields: GivenFields): StoreResult | null {
    const { clusterTimeMs, timestampMs } = this
    const next = entry({ term: 1, index: this.index + 1, clusterTimeMs, timestampMs, ...fields })
    this.log.push(next)
    return this.store.apply(next)
  }

  run(command: Exclude<StoreCommand, { readonly op: 'set' }>): StoreResult | null {
    return this.apply({ kind: 'store', payload: commandOf(command) })
  }

  /** Lets some time pass, and applies a random command. Some have an idempotency key. */
  runAny(random: Random, nextCommand = randomCommand): StoreResult | null {
    const stepsMs = random.chance(0.01) ? [hourMs, 25 * hourMs] : [0, 0, 1, 60, 1000]
    this.clusterTimeMs += random.pick(stepsMs)
    this.timestampMs += random.pick(stepsMs)
    const numbered = `~0123456789abcde${random.integer(2)}.${this.index}.${random.integer(this.index)}`
    const key = random.chance(0.1) ? random.pick([`k${this.index}`, numbered, `${numbered}/3`]) : null
    const command = nextCommand(random, this.store)
    const isShort = command.op === 'transactions' && this.store.version >= since.shortTransactions && random.chance(0.5)
    const payload = isShort ? encodeLines(command.list, this.store.version) : commandOf(command)
    const isSigned = !isShort && this.store.version >= since.audit && random.chance(0.2)
    return this.apply({ kind: 'store', key, payload: isSigned ? signed(payload, randomSignature(random)) : payload })
  }

  /** Moves both clocks. Like a leader, it then appends a sweep only if something is due. */
  pass(ms: number): void {
    this.clusterTimeMs += ms
    this.timestampMs += ms
    if (this.isDue) this.run({ op: 'sweep' })
  }

  transact(changes: readonly TransactionChange[], conditions?: readonly Condition[]): TransactionResult {
    const result = this.run({ op: 'transactions', list: [{ conditions, changes }] })
    assert.ok(result !== null && 'transactions' in result, JSON.stringify(result))
    return result.transactions[0] as TransactionResult
  }

  open(session: string, member = 'n1') {
    return this.run({ op: 'open-session', session, member, run: 1, beginning: 0, label: null })
  }

  end(session: string, isOrderly = false) {
    return this.run({ op: 'end-session', session, isOrderly })
  }

  lock(session: string, lock = 'l', claim = 'c') {
    return this.run({ op: 'lock', lock, session, claim, waits: true })
  }

  // These concern the queue `q`.

  configure(settings: SomeQueueSettings) {
    return this.run({ op: 'configure', queue: 'q', settings })
  }

  work(session: string, slots: number) {
    return this.run({ op: 'work', queue: 'q', session, slots })
  }

  /** Returns the id, which the store chooses if none is given. */
  add(id?: string, options: Partial<AddJob> = {}): string {
    const result = this.transact([{ op: 'add', queue: 'q', json: '"data"', id, ...options }])
    assert.ok(Array.isArray(result), JSON.stringify(result))
    return result[0].id
  }

  /** By default with the token of the running attempt. */
  finish(id: string, outcome: FinishJob['outcome'] = 'done', options: Partial<FinishJob> = {}) {
    return this.transact([{ op: 'finish', id, outcome, token: this.job(id).runs.token, ...options }])
  }

  job(id: string): Job {
    return this.store.queues.get('q')?.jobs.get(id) ?? assert.fail(`The job ${id} does not exist`)
  }

  ids(state: JobState): readonly string[] {
    return (this.store.queues.get('q')?.jobs.byState[state].all() ?? []).map(({ id }) => id)
  }
}

export function set(key: string, options: { json?: string; ttlMs?: number; session?: string } = {}): TransactionChange {
  return { op: 'set', key, json: '1', ...options }
}

export function refused(code: string) {
  return { ok: false, code }
}

/** A store at the newest cluster version, with these sessions. */
export function newest(...sessions: readonly string[]): DrivenStore {
  const kit = new DrivenStore(...sessions)
  kit.run({ op: 'version', version: newestVersion })
  return kit
}
