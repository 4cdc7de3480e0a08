// Random backlogs of families on a small store, and workers that run them as the clients do.

import assert from 'node:assert/strict'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import type { Transaction, TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import type { Job } from '../../../../src/server/store/jobs/job.ts'
import type { Queue } from '../../../../src/server/store/jobs/queue.ts'
import type { Store } from '../../../../src/server/store/store.ts'
import type { Random } from '../../../tools/random.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

export const maxBytes = 256_000
/** More than the store counts for a call of a handler, or for a child, apart from their texts. */
const overheadBytes = { call: 400, child: 1100 }
const queues = ['a', 'b'] as const

type Call =
  | { readonly call: 'step'; readonly bytes: number }
  | { readonly call: 'sleep'; readonly ms: number }
  | { readonly call: 'children'; readonly count: number; readonly kind: Kind }

/** The data of a job. It tells its handler what to do. */
interface Kind {
  readonly queue: string
  readonly group?: string | undefined
  readonly calls: readonly Call[]
  readonly resultBytes: number
  readonly bytes: number
}

export class Backlog {
  readonly kit = new DrivenStore(...queues)
  peakBytes = 0
  readonly #random: Random
  readonly #kinds: Kind[] = []
  /** Each queue has one session with its name. It offers these slots, or takes jobs until it has so many. */
  readonly #workers: readonly { readonly queue: string; readonly slots: number; readonly takes: boolean }[]
  /** A store that has started from a snapshot, and gets the same entries. */
  #restored: Store | null = null
  #jobs = 0

  constructor(random: Random, version: number = newestVersion) {
    this.kit.run({ op: 'version', version })
    this.#random = random
    this.#workers = queues.map((queue) => ({ queue, slots: random.pick([1, 4, 16]), takes: random.chance(0.3) }))
    this.kit.run({ op: 'limit-bytes', maxBytes })
    this.#fill()
    for (const { queue, slots, takes } of this.#workers) {
      const settings = { concurrency: random.pick([null, null, 3]), groupConcurrency: random.pick([1, 1, 2]) }
      this.kit.run({ op: 'configure', queue, settings: { ...settings, fair: random.chance(0.2) } })
      if (!takes) this.kit.run({ op: 'work', queue, session: queue, slots })
    }
  }

  /** Resolves with whether all jobs are done. Otherwise the backlog has stood still. */
  async drain(): Promise<boolean> {
    for (let idleSeconds = 0; idleSeconds < 15; idleSeconds++) {
      if (this.#work()) idleSeconds = 0
      const dueMs = Math.min(
        ...this.#queues.map(({ jobs }) => jobs.byState.delayed.first?.atMs ?? Number.POSITIVE_INFINITY),
      )
      const skips = idleSeconds > 3 && dueMs < Number.POSITIVE_INFINITY
      this.#follow(() => this.kit.pass(skips ? Math.max(dueMs - this.kit.timestampMs, 0) : 1000))
      if (skips) idleSeconds = 0
      if (this.#random.chance(0.01)) await this.#restore()
    }
    await this.#restore()
    return this.#queues.reduce((sum, { totals }) => sum + totals.done, 0) === this.#jobs
  }

  upgrade(): void {
    this.#follow(() => this.kit.run({ op: 'version', version: newestVersion }))
  }

  get #queues(): readonly Queue[] {
    return this.kit.store.queues.all()
  }

  #fill(): void {
    const random = this.#random
    const kinds = Array.from({ length: 1 + random.integer(3) }, () => this.#family())
    const hasGroups = random.chance(0.3)
    for (let left = 30 + random.integer(90); left > 0; left--) {
      const kind = random.pick(kinds)
      const group = hasGroups && random.chance(0.75) ? random.pick(['g', 'h', 'i']) : undefined
      const add = { ...this.#addOf(kind), group, priority: Number(random.chance(0.1)) }
      if (Array.isArray(this.kit.transact([add]))) this.#jobs += sizeOf(kind)
    }
  }

  /** It grows by at most an eighth of the limit, together with what the running jobs take. */
  #family(): Kind {
    for (;;) {
      const kind = this.#kind(0)
      if (growthOf(kind) <= maxBytes / 8 - 2 * 16 * 128) return kind
    }
  }

  #kind(depth: number): Kind {
    const random = this.#random
    const calls = Array.from({ length: random.integer(6 - 2 * depth) }, (): Call => {
      const choice = random.integer(depth < 2 ? 4 : 3)
      if (choice < 2) return { call: 'step', bytes: random.integer(choice === 0 ? 8000 : 2000) }
      if (choice === 2) return { call: 'sleep', ms: random.pick([5000, 50_000, 5_000_000]) }
      return { call: 'children', count: 1 + random.integer(6), kind: this.#kind(depth + 1) }
    })
    return {
      queue: random.pick(queues),
      group: random.chance(0.25) ? random.pick(['g', 'h', 'i']) : undefined,
      calls,
      resultBytes: random.pick([0, 0, 200, 1000]),
      bytes: depth === 0 ? 2000 + random.integer(5000) : random.integer(1000),
    }
  }

  #addOf(kind: Kind) {
    if (!this.#kinds.includes(kind)) this.#kinds.push(kind)
    const json = `[${this.#kinds.indexOf(kind)},${textWith(kind.bytes)}]`
    return { op: 'add', queue: kind.queue, group: kind.group, json } as const
  }

  /** Each running job sends its next write. Returns whether one was accepted. */
  #work(): boolean {
    const list: Transaction[] = []
    const others: Transaction[] = []
    for (const { queue, slots, takes } of this.#workers) {
      const jobs = this.kit.store.queues.get(queue)?.jobs
      if (jobs === undefined) continue
      for (const job of jobs.byState.running.all()) list.push(this.#nextWrite(queue, job))
      for (const { id, token } of jobs.stopping.all())
        others.push({ changes: [{ op: 'finish', queue, id, token, outcome: 'released' }] })
      const count = slots - jobs.byState.running.size - jobs.stopping.size
      if (takes && count > 0) others.push({ changes: [{ op: 'take', queue, session: queue, count }] })
    }
    if (list.length + others.length === 0) return false
    const result = this.#follow(() => this.kit.run({ op: 'transactions', list: [...list, ...others] }))
    assert.ok(result !== null && 'transactions' in result)
    const answers = result.transactions.slice(0, list.length)
    for (const answer of answers) if ('code' in answer) assert.equal(answer.code, 'store-full')
    return answers.some((answer) => !('code' in answer))
  }

  #nextWrite(queue: string, { id, json, runs: { token }, details: { meta, family = 0 } }: Job): Transaction {
    const { families } = this.kit.store.queues
    const { calls, resultBytes } = this.#kinds[Number.parseInt(json.slice(1), 10)] as Kind
    const finish = { op: 'finish', queue, id, token } as const
    const inAttempt = (change: TransactionChange): Transaction => ({
      conditions: [{ op: 'job', queue, id, token }],
      changes: [change],
    })
    for (const [at, call] of calls.entries()) {
      const step = `step:${at}`
      if (meta?.entries.has(step)) continue
      if (call.call === 'step') return inAttempt({ op: 'update-job', queue, id, meta: [[step, textWith(call.bytes)]] })
      if (call.call === 'sleep')
        return {
          changes: [{ ...finish, outcome: 'snoozed', retryInMs: call.ms, leavesGroup: true, meta: [[step, '{}']] }],
        }
      for (let position = 0; position < call.count; position++) {
        if (families.linkAt({ family, step, position }) === undefined)
          return inAttempt({ ...this.#addOf(call.kind), parent: { queue, id, token, step, position } })
      }
      if (families.openIn(family) > 0) return { changes: [{ ...finish, outcome: 'blocked' }] }
    }
    return { changes: [{ ...finish, outcome: 'done', json: textWith(resultBytes) }] }
  }

  #follow<Result>(apply: () => Result): Result {
    const { kit } = this
    const before = kit.index
    const result = apply()
    for (const entry of kit.log.slice(before)) this.#restored?.apply(entry)
    this.peakBytes = Math.max(this.peakBytes, kit.store.sizeBytes)
    return result
  }

  async #restore(): Promise<void> {
    const text = await textOf(this.kit.store)
    if (this.#restored !== null)
      assert.ok((await textOf(this.#restored)) === text, 'A restored store has become another')
    this.#restored = await storeFrom(text, this.kit.index)
  }
}

function textWith(bytes: number): string {
  return `"${'x'.repeat(bytes)}"`
}

function growthOf({ calls, resultBytes }: Kind): number {
  return calls.reduce((sum, call) => {
    if (call.call !== 'children') return sum + overheadBytes.call + (call.call === 'step' ? call.bytes : 0)
    return sum + call.count * (overheadBytes.child + call.kind.bytes + growthOf(call.kind))
  }, resultBytes)
}

/** The number of jobs in its family. */
function sizeOf({ calls }: Kind): number {
  return calls.reduce((sum, call) => sum + (call.call === 'children' ? call.count * sizeOf(call.kind) : 0), 1)
}
