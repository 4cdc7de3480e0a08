// Since when the application has been silent.

import type { Clock, Delivery } from '../node/ports.ts'

export class Requests {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  #unanswered: Delivery['unanswered'] = null

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  get unanswered(): Delivery['unanswered'] {
    return this.#unanswered
  }

  /** `index` is that of the first command in the request. */
  async answerTo<T>(index: number | null, request: Promise<T>): Promise<T> {
    this.#unanswered = { index, sinceMs: this.#clock.monotonicMs() }
    try {
      return await request
    } finally {
      this.#unanswered = null
    }
  }
}
