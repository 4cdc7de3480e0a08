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

/** A pause that does not keep the process alive. */
export function pause(durationMs: number): Promise<void> {
  return new Promise((resolve) => inBackgroundAfter(durationMs, resolve))
}
