// An abort signal that follows several others, and a time-out. `release` detaches it from all of them. AbortSignal.any
// would not: it would leave listeners on a signal that lives as long as the application.

import { after, type Cancel } from '../clock.ts'

export class LimitedSignal {
  /** Called when it aborts. Unlike a listener of `signal`, this costs almost nothing. */
  onAbort: (reason: unknown) => void = () => {}
  /** The limit has passed. */
  hasTimedOut = false
  #controller: AbortController | undefined
  readonly #parents: readonly AbortSignal[]
  #cancelTimer: Cancel | undefined
  readonly #follow = () => this.#abort()

  constructor(...parents: readonly (AbortSignal | undefined)[]) {
    this.#parents = parents.filter((parent) => parent !== undefined)
    for (const parent of this.#parents) {
      parent.addEventListener('abort', this.#follow)
      if (parent.aborted) this.#follow()
    }
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    return this.#controller.signal
  }

  throwIfAborted(): void {
    this.#controller?.signal.throwIfAborted()
  }

  /** Aborts after this time. Replaces an earlier limit. */
  limit(timeoutMs: number): void {
    this.unlimit()
    this.#cancelTimer = after(timeoutMs, () => this.expire(`No data arrived for ${timeoutMs} ms`))
  }

  /** Aborts as if the limit had passed. */
  expire(why = 'The node does not answer or has no leader, and another node serves'): void {
    this.hasTimedOut = true
    this.#abort(new Error(why))
  }

  unlimit(): void {
    this.#cancelTimer?.()
  }

  release(): void {
    this.unlimit()
    for (const parent of this.#parents) parent.removeEventListener('abort', this.#follow)
  }

  /** Ends the exchange that uses the signal, unless it is already complete. */
  abort(): void {
    this.release()
    this.#abort()
  }

  #abort(reason?: Error): void {
    const { signal } = this
    if (signal.aborted) return
    this.#controller?.abort(reason)
    this.onAbort(signal.reason)
  }
}
