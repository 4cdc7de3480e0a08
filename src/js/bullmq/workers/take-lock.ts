// The `lockDuration` that the takes of one queue name. The cluster keeps a job from starting elsewhere for that time,
// after it has taken the job from a process that may still run it.

import type { Caller } from '../../client/calls/caller.ts'
import { requestOf, retried } from '../../client/calls/request.ts'
import { inBackgroundAfter } from '../../client/clock.ts'
import { failedWith } from '../../client/error.ts'
import type { Transactions } from '../../client/transactions.ts'
import { patiently } from '../options.ts'
import { type ApiFields, apiDuration, type PlanAnswer, transactionJson } from '../plan.ts'
import { warnOfIgnored } from '../warnings.ts'

interface Parts {
  readonly caller: Caller
  readonly transactions: Transactions
}

const tryAgainMs = 10_000

export class TakeLock {
  readonly #parts: Parts
  readonly #onDue: () => void
  #durationMs = 0
  /** `due`: the cluster has refused the lock some time ago, and may have been upgraded since. */
  #state: 'untried' | 'refused' | 'due' | 'accepted' = 'untried'

  constructor(parts: Parts, onDue: () => void) {
    this.#parts = parts
    this.#onDue = onDue
  }

  get isDue(): boolean {
    return this.#state === 'due'
  }

  /** The field `lock` of a take. Undefined until the cluster has accepted it once. */
  get field(): string | undefined {
    return this.#state === 'accepted' ? apiDuration(this.#durationMs) : undefined
  }

  /** Returns whether the lock has become longer. */
  raise(durationMs: number): boolean {
    if (!(durationMs > this.#durationMs)) return false
    this.#durationMs = durationMs
    return true
  }

  /** Sends a transaction of takes. */
  async send(takes: readonly ApiFields[]): Promise<PlanAnswer> {
    const answer = this.#state === 'untried' || this.#state === 'due' ? await this.#try(takes) : null
    return (
      answer ?? (await this.#parts.transactions.send(transactionJson({ changes: takes as ApiFields[] }), patiently))
    )
  }

  /** Null when the cluster does not know locks yet. It would refuse a shared request as a whole. */
  async #try(takes: readonly ApiFields[]): Promise<PlanAnswer | null> {
    const line = transactionJson({ changes: takes.map((take) => ({ ...take, lock: apiDuration(this.#durationMs) })) })
    const request = requestOf('transaction', 'POST /v1/transactions', patiently, retried, line)
    try {
      const answer = await this.#parts.caller.writeRequest<PlanAnswer>(request, { ...patiently, awaitsUpgrade: false })
      this.#state = 'accepted'
      return answer
    } catch (error) {
      // A node of release 0.5 does not know the field.
      if (!failedWith(error, 'upgrade-pending') && !failedWith(error, 'invalid-command')) throw error
      warnOfIgnored('lockDuration', 'the cluster has not been upgraded to release 0.6')
      if (this.#state !== 'refused') this.#tryLater()
      return null
    }
  }

  #tryLater(): void {
    this.#state = 'refused'
    inBackgroundAfter(tryAgainMs, () => {
      if (this.#state !== 'refused') return
      this.#state = 'due'
      this.#onDue()
    })
  }
}
