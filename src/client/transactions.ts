// Transactions. Writes of keys, and adding and finishing jobs, travel together with them.

import type { TransactionResponse } from '../api/store/transactions.ts'
import type { Status } from './answers.ts'
import { writeTogether } from './calls/batch.ts'
import type { Caller, CallOptions } from './calls/caller.ts'
import { type Alone, type Call, Gathering, type Together } from './calls/gathering.ts'
import { refuseNonNumbers } from './calls/refuse-non-numbers.ts'
import { refuseUnknown } from './calls/refuse-unknown.ts'
import { call, jsonOf, requestOf } from './calls/request.ts'
import { isTransient } from './calls/retries.ts'
import { nowMs } from './clock.ts'
import { ownError, SidecarError } from './error.ts'

export type { TransactionResponse }

/** Milliseconds, or a text such as `30s`, `10m` or `1h30m`. */
export type Duration = number | string

export type Condition =
  /** `modifiedIndex` is 0 for a key that must not exist. */
  { readonly key: string; readonly modifiedIndex: number } | { readonly lock: string; readonly fencingToken: number }

export interface JobOptions {
  /** While a job with this id exists, and for 24 hours after its end, adding it again adds nothing. */
  readonly id?: string
  readonly delay?: Duration
  readonly at?: Date | string
  /** Jobs of one group run one at a time, in the order of adding. */
  readonly group?: string
  /** Higher ones start first. Default: 0. */
  readonly priority?: number
}

export type TransactionChange =
  /** `session` is the id of a session. */
  | { readonly set: string; readonly value: unknown; readonly ttl?: Duration; readonly session?: string }
  | { readonly delete: string }
  /** The key lives for at least this long from now on, without a new version. */
  | { readonly extend: string; readonly ttl: Duration }
  /** `addJob` is the queue. */
  | ({ readonly addJob: string; readonly data: unknown } & JobOptions)
  | {
      readonly finishJob: string
      readonly token: number
      readonly queue?: string
      readonly result?: unknown
      readonly error?: string
      readonly retryIn?: Duration
      readonly release?: true
    }

export interface Transaction {
  readonly if?: readonly Condition[]
  /** At most 128. */
  readonly then: readonly TransactionChange[]
}

export interface TransactionOptions extends CallOptions {
  /** Like `key` of `propose`. Default: a new key. */
  readonly idempotencyKey?: string
}

const places = { ...call, idempotencyKey: 'idempotency-key' } as const
/** The cluster version that offers transactions. */
const neededVersion = 6
const askAgainMs = 1000

export class Transactions {
  readonly #caller: Caller
  readonly #gathering: Gathering
  readonly #together: Together
  /** The version of the cluster is at least this. */
  #version = 0
  #answeredMs = Number.NEGATIVE_INFINITY
  /** The question that the calls of `hasVersion` share. */
  #asking: Promise<void> | null = null

  constructor(caller: Caller) {
    this.#caller = caller
    this.#together = writeTogether(caller, 'POST /v1/transactions/batch')
    this.#gathering = new Gathering((calls, timeoutMs) => this.#sendTogether(calls, timeoutMs))
  }

  async run(transaction: Transaction, options?: TransactionOptions): Promise<TransactionResponse> {
    refuseUnknown('transaction', options, places)
    if (Array.isArray(transaction.if))
      for (const condition of transaction.if) refuseNonNumbers('transaction', condition)
    return await this.send(
      jsonOf(this.#caller.json, { ...transaction, then: transaction.then?.map(changeOf) }),
      options,
    )
  }

  /** Whether the cluster is known to have at least this version. Never rejects. */
  async hasVersion(version: number): Promise<boolean> {
    if (this.#version >= version) return true
    this.#asking ??= this.#askVersion(askAgainMs).catch(() => {})
    await this.#asking
    this.#asking = null
    return this.#version >= version
  }

  /** `line` is the JSON of a transaction. */
  send(line: string, options?: TransactionOptions): Promise<TransactionResponse> {
    return this.gather(line, options, async (left) => {
      const own = { ...options, ...left }
      const request = requestOf('transaction', 'POST /v1/transactions', own, places, line)
      return await this.#caller.writeRequest({ ...request, isDirect: true }, own)
    })
  }

  /**
   * For a short form that has a route of its own. Resolves with the answer of that route, or with that of the
   * transaction.
   */
  gather<Answer = never>(
    line: string,
    options: TransactionOptions | undefined,
    alone: Alone,
  ): Promise<Answer | TransactionResponse> {
    return options?.idempotencyKey === undefined
      ? this.#gathering.add(line, options, alone)
      : (alone({}) as Promise<Answer>)
  }

  async #sendTogether<One extends Call>(calls: readonly One[], timeoutMs: number): Promise<readonly One[]> {
    const deadlineMs = nowMs() + timeoutMs
    if (this.#version < neededVersion) await this.#askVersion(timeoutMs)
    if (this.#version < neededVersion) return calls
    const refused = await this.#together(calls, deadlineMs - nowMs())
    // A full disk takes finishes, but not in one entry with transactions that only add data.
    const finishes = refused.filter(isFinish)
    if (finishes.length < 2 || finishes.length === calls.length) return refused
    const rest = await this.#together(finishes, deadlineMs - nowMs())
    return [...rest, ...refused.filter((call) => !isFinish(call))]
  }

  /**
   * Keys must also work during an upgrade. Trying a batch would not do: after a lost answer, its writes could not go
   * another way. The calls wait for the answer, because thousands of single requests would miss their time-outs.
   */
  async #askVersion(timeoutMs: number): Promise<void> {
    if (nowMs() - this.#answeredMs < askAgainMs) return
    const ask = async (attemptMs: number) => {
      const status = await this.#caller.callOnce<Status | null>('status', 'GET /v1/status', undefined, attemptMs)
      const version = Number(status?.clusterVersion) || 0
      // A node that has just started learns the version from its leader.
      if (version < neededVersion && status?.leader === null) throw ownError('no-leader', 'The sidecar knows no leader')
      return version
    }
    const version = await this.#caller.repeat({ timeoutMs }, ask).catch((error) => {
      // Each call then gets its own refusal.
      if (!(error instanceof SidecarError && isTransient(error))) return 0
      const status = error.code === 'no-leader' ? 503 : error.status
      throw new SidecarError(error.message, { ...error, status, outcome: 'not_applied', cause: error.cause })
    })
    this.#version = Math.max(this.#version, version)
    this.#answeredMs = nowMs()
  }
}

/** A match within the data of a job does no harm: what is refused again travels alone. */
function isFinish({ line }: Call): boolean {
  return line.includes('"finishJob":')
}

export function durationText(duration: Duration): string {
  return typeof duration === 'number' ? `${Math.ceil(duration)}ms` : duration
}

/** The change as the API takes it. */
export function changeOf(change: TransactionChange): object {
  refuseNonNumbers('transaction or onFinish', change)
  if ('ttl' in change && typeof change.ttl === 'number') return { ...change, ttl: durationText(change.ttl) }
  if ('delay' in change && typeof change.delay === 'number') return { ...change, delay: durationText(change.delay) }
  if ('retryIn' in change && typeof change.retryIn === 'number')
    return { ...change, retryIn: durationText(change.retryIn) }
  return change
}
