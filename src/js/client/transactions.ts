// Transactions. Writes of keys, and adding and finishing jobs, travel together with them.

import type { TransactionResponse } from '../../server/api/store/transactions.ts'
import { writeTogether } from './calls/batch.ts'
import type { Caller, CallOptions } from './calls/caller.ts'
import { type Alone, type Call, Gathering, type Together } from './calls/gathering.ts'
import { refuseNonNumbers } from './calls/refuse-non-numbers.ts'
import { refuseUnknown } from './calls/refuse-unknown.ts'
import { jsonOf, requestOf, retried } from './calls/request.ts'
import { type Condition, changeOf, type TransactionChange } from './changes.ts'
import { nowMs } from './clock.ts'
import { currentTrace } from './jobs/trace.ts'

export type { TransactionResponse }

export interface Transaction {
  readonly if?: readonly Condition[]
  /** At most 128. */
  readonly then: readonly TransactionChange[]
}

export interface TransactionOptions extends CallOptions {
  /** Makes your own retry safe: of all calls with the same key, only one takes effect. Default: a new key. */
  readonly idempotencyKey?: string
}

const places = { ...retried, idempotencyKey: 'idempotency-key' } as const

export class Transactions {
  readonly #caller: Caller
  readonly #gathering: Gathering
  readonly #together: Together

  constructor(caller: Caller) {
    this.#caller = caller
    this.#together = writeTogether(caller, 'POST /v1/transactions/batch')
    this.#gathering = new Gathering((calls, timeoutMs) => this.#sendTogether(calls, timeoutMs))
  }

  async run(transaction: Transaction, options?: TransactionOptions): Promise<TransactionResponse> {
    refuseUnknown('transaction', options, places)
    const conditions = Array.isArray(transaction.if) ? transaction.if : []
    for (const condition of conditions) refuseNonNumbers('transaction', condition)
    // A repeat with the application's own key must have the same bytes, also in another trace.
    const trace = options?.idempotencyKey === undefined ? currentTrace() : undefined
    const changes = transaction.then?.map((change) => changeOf(change, trace))
    const line = jsonOf(this.#caller.json, { ...transaction, then: changes })
    const isOfAttempt =
      conditions.some((one) => 'token' in Object(one)) || changes?.some((change) => 'finishJob' in change)
    return await (isOfAttempt ? this.sendForAttempt(line, options) : this.send(line, options))
  }

  /** `line` is the JSON of a transaction. */
  send(line: string, options?: TransactionOptions): Promise<TransactionResponse> {
    return this.gather(line, options, this.#alone(line, options))
  }

  /** Like `send`, for the finish, a step or the progress of a running job. A full disk still takes these. */
  sendForAttempt(line: string, options?: TransactionOptions): Promise<TransactionResponse> {
    return this.gather(line, options, this.#alone(line, options), true)
  }

  /**
   * For a short form that has a route of its own. Resolves with the answer of that route, or with that of the
   * transaction.
   */
  gather<Answer = never>(
    line: string,
    options: TransactionOptions | undefined,
    alone: Alone,
    isOfAttempt = false,
  ): Promise<Answer | TransactionResponse> {
    return options?.idempotencyKey === undefined
      ? this.#gathering.add(line, options, alone, isOfAttempt)
      : (alone({}) as Promise<Answer>)
  }

  #alone(line: string, options: TransactionOptions | undefined): Alone {
    return async (left) => {
      const own = { ...options, ...left }
      const request = requestOf('transaction', 'POST /v1/transactions', own, places, line)
      return await this.#caller.writeRequest(request, own)
    }
  }

  async #sendTogether(calls: readonly Call[], timeoutMs: number): Promise<readonly Call[]> {
    const deadlineMs = nowMs() + timeoutMs
    const refused = await this.#together(calls, timeoutMs)
    // A full disk takes finishes and steps, but not in one entry with transactions that only add data.
    const finishes = refused.filter(({ isOfAttempt }) => isOfAttempt)
    if (finishes.length < 2 || finishes.length === calls.length) return refused
    const rest = await this.#together(finishes, deadlineMs - nowMs())
    return [...rest, ...refused.filter(({ isOfAttempt }) => !isOfAttempt)]
  }
}
