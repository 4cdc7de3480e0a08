// Decides how long a call is repeated, and how long it waits between attempts. The wait grows exponentially, with full
// jitter, so that clients that failed together do not retry together.

import { nowMs } from '../clock.ts'
import { isFromProxy, type SidecarError } from '../error.ts'
import { within } from './waiting.ts'

const baseMs = 50
const capMs = 2_000
/** Time limit of one attempt of a call. The sidecar waits out most transient failures, but some need a new attempt. */
const longestAttemptMs = 10_000
/** Shortest time-out that the sidecar accepts. */
const shortestAttemptMs = 100

/** The deadline and the backoff for the attempts of one call. */
export class Retries {
  readonly #signal: AbortSignal | undefined
  readonly #deadlineMs: number
  #failures = 0

  constructor(timeoutMs: number, signal: AbortSignal | undefined) {
    this.#signal = signal
    this.#deadlineMs = nowMs() + timeoutMs
  }

  /** The time limit for the next attempt. */
  get attemptMs(): number {
    const leftMs = Math.round(this.#deadlineMs - nowMs())
    return Math.min(Math.max(leftMs, shortestAttemptMs), longestAttemptMs)
  }

  /**
   * Waits after a failure. True when it is time for another attempt, false when there will be none. Rejects with the
   * signal's reason.
   */
  async again(retryAfterMs: number | null): Promise<boolean> {
    const waitMs = backoffMs(this.#failures++, retryAfterMs, Math.random())
    if (nowMs() + waitMs >= this.#deadlineMs) return false
    await within(new Promise(() => {}), waitMs, this.#signal)
    return true
  }

  /** Restarts the backoff at its shortest wait. Call it after a successful attempt. */
  reset(): void {
    this.#failures = 0
  }
}

/**
 * Returns how long to wait: the time of Retry-After, plus jitter. `failures` does not include the current failure.
 * `random` is uniform in [0, 1).
 */
export function backoffMs(failures: number, retryAfterMs: number | null, random: number): number {
  return (retryAfterMs ?? 0) + random * Math.min(capMs, baseMs * 2 ** failures)
}

/**
 * The codes of transient errors. They must be listed, because the error of a single line in a batch has no Retry-After.
 */
const passing: ReadonlySet<string> = new Set([
  'unreachable',
  'no-answer',
  'no-leader',
  'shutting-down',
  'not-a-member',
  'too-many-proposals',
  'too-many-keys',
  'commit-timeout',
  'leadership-lost',
  'apply-pending',
  'read-timeout',
  'index-not-reached',
])

/** Whether the same request may succeed later. Repeat a write only with its original idempotency key. */
export function isTransient({ code, status, retryAfterMs }: SidecarError): boolean {
  return (
    passing.has(code) || isFromProxy({ code, status }) || ((status === 429 || status === 503) && retryAfterMs !== null)
  )
}
