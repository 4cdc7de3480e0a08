// The signal of a processor also aborts when its job may soon start elsewhere. BullMQ gives a backend no way to do
// that, so the worker's call of its processor is wrapped.

import type { Job } from 'bullmq'
import type { SidecarQueue } from '../sidecar-queue.ts'

interface Worker {
  callProcessJob?(job: Job, token: string, signal?: AbortSignal): Promise<unknown>
}

export function passSignals(worker: Worker | undefined, { connection, storeName }: SidecarQueue): void {
  if (worker?.callProcessJob === undefined) return
  function value(this: Worker, job: Job, token: string, signal?: AbortSignal) {
    const own = signal && follow(connection.holds.abortOf(storeName, job.id ?? '', token), signal)
    return Object.getPrototypeOf(this).callProcessJob.call(this, job, token, own)
  }
  Object.defineProperty(worker, 'callProcessJob', { value, writable: true, configurable: true })
}

/** BullMQ's own signal aborts on `cancelJob`. */
function follow(abort: AbortController, signal: AbortSignal): AbortSignal {
  signal.addEventListener('abort', () => abort.abort(signal.reason))
  return abort.signal
}
