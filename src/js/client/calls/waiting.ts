// Ways to wait that leave no timer and no listener behind.

import { atMost } from '../../../common/timeout.ts'
import { after, inBackgroundAfter } from '../clock.ts'
import { LimitedSignal } from './limited-signal.ts'

export interface Deferred<T> {
  readonly promise: Promise<T>
  readonly resolve: (value: T) => void
  readonly reject: (error: unknown) => void
}

/** Its rejection does not count as unhandled. */
export function deferred<T = void>(): Deferred<T> {
  const result = Promise.withResolvers<T>()
  result.promise.catch(() => {})
  return result
}

/** Settles like the promise, or resolves with undefined after the time. Rejects with the signal's reason. */
export async function within<T>(promise: Promise<T>, timeoutMs: number, signal?: AbortSignal): Promise<T | undefined> {
  signal?.throwIfAborted()
  const limited = new LimitedSignal(signal)
  const aborted = deferred<never>()
  limited.onAbort = () => aborted.reject(signal?.reason)
  try {
    return await atMost(timeoutMs, Promise.race([promise, aborted.promise]), { after })
  } finally {
    limited.release()
  }
}

/** Settles like the promise, or rejects with the reason of the signal, which must not have aborted yet. */
export function untilAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return promise
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}

/** Runs work that several calls wait for. The signal of the work aborts when the signals of all calls have. */
export async function untilAllAborted<T>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  if (signals.some((signal) => !signal)) return await work(undefined)
  const left = new Set(signals.filter((signal) => !signal?.aborted))
  if (left.size <= 1) return await work([...left][0] ?? signals[0])
  const all = new AbortController()
  function leave(this: AbortSignal): void {
    left.delete(this)
    if (left.size === 0) all.abort(this.reason)
  }
  for (const signal of left) signal?.addEventListener('abort', leave, { once: true })
  try {
    return await work(all.signal)
  } finally {
    for (const signal of left) signal?.removeEventListener('abort', leave)
  }
}

/** A pause that does not keep the process alive. */
export function pause(durationMs: number): Promise<void> {
  return new Promise((resolve) => inBackgroundAfter(durationMs, resolve))
}
