// Ways to wait that leave no timer and no listener behind.

import { inBackgroundAfter } from '../clock.ts'
import { LimitedSignal } from './limited-signal.ts'

export interface Deferred<T> {
  readonly promise: Promise<T>
  readonly resolve: (value: T) => void
  readonly reject: (error: unknown) => void
}

/** Its rejection does not count as unhandled. */
export function deferred<T = void>(): Deferred<T> {
  let settle = {}
  const promise = new Promise<T>((resolve, reject) => {
    settle = { resolve, reject }
  })
  promise.catch(() => {})
  return { promise, ...settle } as Deferred<T>
}

/** Settles like the promise, or resolves with undefined after the time. Rejects with the signal's reason. */
export async function within<T>(promise: Promise<T>, timeoutMs: number, signal?: AbortSignal): Promise<T | undefined> {
  signal?.throwIfAborted()
  const limited = new LimitedSignal(signal)
  const { promise: over, resolve, reject } = deferred<undefined>()
  limited.onAbort = () => (signal?.aborted ? reject(signal.reason) : resolve(undefined))
  limited.limit(timeoutMs)
  try {
    return await Promise.race([promise, over])
  } finally {
    limited.release()
  }
}

/** A pause that does not keep the process alive. */
export function pause(durationMs: number): Promise<void> {
  return new Promise((resolve) => inBackgroundAfter(durationMs, resolve))
}
