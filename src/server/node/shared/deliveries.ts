// The last requests with commands that this node has sent to its application or listener. They are only in memory.

import type { KeptDelivery } from '../contract.ts'
import type { DeliveryAttempt } from '../ports.ts'
import { erasedError } from './failure-tally.ts'

const maxDeliveries = 100

export class Deliveries {
  /** Oldest first. */
  readonly #kept: KeptDelivery[] = []

  get newestFirst(): readonly KeptDelivery[] {
    return this.#kept.toReversed()
  }

  /** Drops the texts of the requests that began before this index. An error may quote the answer too. */
  forgetAnswers(index: number): void {
    for (const [at, kept] of this.#kept.entries()) {
      const { attempt } = kept
      if (attempt.firstIndex < index)
        this.#kept[at] = { ...kept, attempt: { ...attempt, answer: null, error: attempt.error && erasedError } }
    }
  }

  /** Repeats of a failure become one item. Otherwise they would soon push out what has led to the failure. */
  add(attempt: DeliveryAttempt, atMs: number): void {
    const last = this.#kept.at(-1)
    if (last !== undefined && isRepeat(attempt, last.attempt))
      this.#kept[this.#kept.length - 1] = { attempt, attempts: last.attempts + 1, sinceMs: last.sinceMs, atMs }
    else if (this.#kept.push({ attempt, attempts: 1, sinceMs: atMs, atMs }) > maxDeliveries) this.#kept.shift()
  }
}

/** The texts are not compared, because an error page often has a time or a request id. */
function isRepeat(attempt: DeliveryAttempt, earlier: DeliveryAttempt): boolean {
  const fields = ['outcome', 'status', 'firstIndex', 'lastIndex'] as const
  return attempt.outcome !== 'applied' && fields.every((field) => attempt[field] === earlier[field])
}
