// What a started machine and a connected one share: their options, and the count of calls in progress.

import { deferred } from '../client/calls/waiting.ts'
import { closedError } from '../client/error.ts'
import type { CommandOptions, ReadOptions } from './types.ts'

export const clientOptions = {
  url: true,
  token: true,
  fetch: true,
  retryUnreachable: true,
  label: true,
  pings: true,
  onError: true,
}
export const readOptions = { timeoutMs: true, signal: true }
export const commandOptions = { key: true, traceparent: true, ...readOptions }

export function limitsOf({ key, traceparent, ...limits }: CommandOptions = {}): ReadOptions {
  return limits
}

export class OpenCalls {
  #count = 0
  #closing: { readonly callsEnded: () => void; readonly done: Promise<void> } | null = null

  get isClosing(): boolean {
    return this.#closing !== null
  }

  enter(): void {
    if (this.#closing !== null) throw closedError()
    this.#count++
  }

  leave(): void {
    if (--this.#count === 0) this.#closing?.callsEnded()
  }

  /** Refuses new calls, waits for those in progress, and then runs `cleanUp` once. */
  close(cleanUp: () => Promise<void>): Promise<void> {
    if (this.#closing !== null) return this.#closing.done
    const { promise, resolve } = deferred()
    this.#closing = { callsEnded: resolve, done: promise.then(cleanUp) }
    if (this.#count === 0) resolve()
    return this.#closing.done
  }
}
