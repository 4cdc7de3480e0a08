// Requests that wait until an index is reached. Their number is limited.

import { ReadError } from '../../base/errors.ts'

interface Wait {
  readonly index: number
  readonly deadlineMs: number
  readonly resolve: (reached: number) => void
  readonly reject: (error: Error) => void
  /**
   * Creates the error for a request whose time is over. With null, the request resolves with the index that was
   * reached.
   */
  readonly late: ((reached: number) => Error) | null
}

export class IndexWaits {
  /** No request times out before this time. */
  dueMs = Number.POSITIVE_INFINITY
  readonly #maxWaiting: number
  /** In the order of their arrival. */
  #waits: Wait[] = []
  #isStopped = false

  constructor(maxWaiting: number) {
    this.#maxWaiting = maxWaiting
  }

  /** Index that the oldest request waits for. Infinity without a request. */
  get oldest(): number {
    return this.#waits[0]?.index ?? Number.POSITIVE_INFINITY
  }

  /** Index that the newest request waits for. 0 without a request. */
  get newest(): number {
    return this.#waits.at(-1)?.index ?? 0
  }

  /**
   * Resolves with the index that was reached. It is at least `index`, unless `signal` is aborted, or the time is over
   * and `late` is null. Rejects with ReadError.
   */
  async wait(
    index: number,
    reached: number,
    deadlineMs: number,
    late: Wait['late'],
    signal?: AbortSignal,
  ): Promise<number> {
    if (reached >= index || signal?.aborted) return reached
    if (this.#isStopped) throw stopping()
    if (this.#waits.length >= this.#maxWaiting) {
      const sentence = `Cannot take another read: ${this.#maxWaiting} reads already wait for their answer. Try again later`
      throw new ReadError('read-timeout', sentence)
    }
    return await new Promise((resolve, reject) => {
      const leave = () => {
        this.#waits = this.#waits.filter((each) => each !== wait)
        wait.resolve(reached)
      }
      const wait: Wait = {
        index,
        deadlineMs,
        resolve: (reached) => {
          signal?.removeEventListener('abort', leave)
          resolve(reached)
        },
        reject,
        late,
      }
      this.#waits.push(wait)
      this.dueMs = Math.min(this.dueMs, deadlineMs)
      signal?.addEventListener('abort', leave)
    })
  }

  /** Call this when the index has risen, or when time has passed. Returns whether the time of any request is over. */
  update(reached: number, nowMs: number): boolean {
    const ended = this.#waits.filter(({ index, deadlineMs }) => reached >= index || nowMs >= deadlineMs)
    if (ended.length === 0 && nowMs < this.dueMs) return false
    this.#waits = this.#waits.filter(({ index, deadlineMs }) => reached < index && nowMs < deadlineMs)
    this.dueMs = this.#waits.reduce((first, { deadlineMs }) => Math.min(first, deadlineMs), Number.POSITIVE_INFINITY)
    for (const { index, resolve, reject, late } of ended) {
      if (reached >= index || late === null) resolve(reached)
      else reject(late(reached))
    }
    return ended.some(({ index }) => reached < index)
  }

  /** The node has stopped: rejects all requests, including later ones. */
  abandon(): void {
    this.#isStopped = true
    for (const { reject } of this.#waits) reject(stopping())
    this.#waits = []
  }
}

export function stopping(): ReadError {
  return new ReadError('shutting-down', 'Cannot read: this node is shutting down')
}
