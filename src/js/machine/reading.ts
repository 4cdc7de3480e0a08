// Gives the application copies of what it selects from the state: once for `read`, and after each change for `watch`.

import { isDeepStrictEqual, types } from 'node:util'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { deferred, within } from '../client/calls/waiting.ts'
import { nowMs } from '../client/clock.ts'
import { clone } from './clone.ts'
import type { Contents } from './contents.ts'
import { reading } from './guards.ts'
import type { WatchOptions } from './types.ts'

export type Look = (state: object, about: { readonly version: number }) => unknown

/** The caller gets a copy, so that it cannot change the state, and later commands cannot change what it has read. */
export function lookAt({ state, version }: Readonly<Contents>, look: Look): unknown {
  if (typeof look !== 'function') throw new TypeError('Cannot read: give a function, such as (state) => state.count.')
  return reading(() => copyOf(look(state, { version })))
}

function copyOf(value: unknown): unknown {
  if (value === null || (typeof value !== 'object' && typeof value !== 'function')) return value
  if (types.isPromise(value)) value.catch(() => {})
  try {
    return clone(value)
  } catch (cause) {
    const remedy = 'Return data, such as [...state.seats.keys()], and not a promise, an iterator or a function'
    throw new TypeError(`Cannot copy what the function of read has returned. ${remedy}.`, { cause })
  }
}

export interface Readable {
  /** A linearizable read, for the first value. Otherwise a watch could begin in the middle of a replay. */
  read(look: Look, options: WatchOptions): Promise<unknown>
  /** Reads this instance as it is. */
  peek(look: Look): unknown
}

/** A watch runs its function only while its reader waits. So a slow reader costs nothing, and gets the newest value. */
export class Watches {
  readonly #source: Readable
  readonly #waiting = new Set<() => void>()
  #isClosed = false

  constructor(source: Readable) {
    this.#source = source
  }

  /** The watches look in a later microtask, which is after the whole batch. */
  changed(): void {
    if (this.#waiting.size === 0) return
    for (const wake of this.#waiting) wake()
    this.#waiting.clear()
  }

  close(): void {
    this.#isClosed = true
    this.changed()
  }

  /** Checks the condition after each change. Resolves with whether it was true in time. */
  async until(isTrue: () => boolean, timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    for (const deadlineMs = nowMs() + timeoutMs; !isTrue() && nowMs() < deadlineMs;) {
      const { promise, resolve } = deferred()
      this.#waiting.add(resolve)
      await within(promise, deadlineMs - nowMs(), signal).finally(() => this.#waiting.delete(resolve))
    }
    return isTrue()
  }

  open(look: Look, options?: WatchOptions): AsyncIterableIterator<unknown> {
    const { signal } = refuseUnknown('watch', options, { signal: true })
    const end = new AbortController()
    const values = this.#values(look, end, signal)
    return {
      next: () => values.next(),
      // A generator alone would return only after the next change.
      return() {
        end.abort()
        return values.return()
      },
      [Symbol.asyncIterator]() {
        return this
      },
    }
  }

  async *#values(look: Look, end: AbortController, given: AbortSignal | undefined): AsyncGenerator<unknown, void> {
    const isOver = () => this.#isClosed || end.signal.aborted || given?.aborted === true
    const abort = () => end.abort()
    let wake = () => {}
    given?.addEventListener('abort', abort)
    end.signal.addEventListener('abort', () => wake())
    try {
      if (isOver()) return
      let last = await this.#source.read(look, { signal: end.signal })
      yield clone(last)
      while (!isOver()) {
        const value = this.#source.peek(look)
        if (isDeepStrictEqual(value, last)) {
          await new Promise<void>((resolve) => {
            wake = resolve
            this.#waiting.add(wake)
          })
        } else {
          last = value
          // The reader may change its copy.
          yield clone(value)
        }
      }
    } catch (error) {
      if (!isOver()) throw error
    } finally {
      this.#waiting.delete(wake)
      given?.removeEventListener('abort', abort)
    }
  }
}
