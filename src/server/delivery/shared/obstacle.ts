// Why requests to the application are blocked, and when the next one is made.

import type { Clock } from '../../node/ports.ts'
import type { Logger } from './logger.ts'

/**
 * `ahead`: the application is past the known commit index. This is normal for a moment after a start. `foreign`: it was
 * past everything that a majority had committed. `outdated`: it does not know the application version. `differs`: a
 * replay has given other results than before. `shared`: other instances write its database.
 */
export type ObstacleKind =
  | 'unavailable'
  | 'unhealthy'
  | 'malformed'
  | 'rejected'
  | 'held'
  | 'misconfigured'
  | 'ahead'
  | 'foreign'
  | 'unreadable'
  | 'restoring'
  | 'outdated'
  | 'differs'
  | 'shared'

/** First limit of the backoff, and the shortest `Retry-After`. Otherwise an application could cause a tight loop. */
export const firstBackoffMs = 100
/** Pause after an error that an operator must fix. */
export const slowRetryMs = 30_000
/** How often an idle or blocked application is asked for its position. It may be restarted or replaced at any time. */
export const pollMs = 1000

/**
 * Returns the pause after a failed poll. It follows `Retry-After` only up to a limit, because nothing but a poll shows
 * that the application has stopped or was fixed.
 */
export function pollPauseMs({ retryAfterMs }: FailedAttempt): number {
  return Math.min(Math.max(retryAfterMs ?? 0, pollMs), slowRetryMs)
}

/** A failure after which the request is repeated. */
export interface FailedAttempt {
  readonly type: 'failed'
  readonly kind: ObstacleKind
  /** Reason as a complete sentence. */
  readonly reason: string
  /** Null when the backoff decides. */
  readonly retryAfterMs: number | null
  /** A TLS error or a rate limit shows that the server is running, so `status` must not advise starting it. */
  readonly isRunning?: true
}

export function failed(kind: ObstacleKind, reason: string, retryAfterMs: number | null = null): FailedAttempt {
  return { type: 'failed', kind, reason, retryAfterMs }
}

export interface ObstacleOptions {
  readonly clock: Pick<Clock, 'after'>
  /** Returns a random number in [0, 1). */
  readonly random: () => number
  readonly logger: Logger
  /** Blocked activity, as named in the log. */
  readonly activity: 'delivery' | 'leadership'
  /** Default: 30 s. */
  readonly maxBackoffMs?: number
}

export class Obstacle {
  readonly #options: ObstacleOptions
  #sentence: string | null = null
  #isRunning = false
  #failures = 0
  /** The pause before a retry. After `closed`, no retry is scheduled. */
  #pause: { readonly cancel: () => void } | 'none' | 'closed' = 'none'

  constructor(options: ObstacleOptions) {
    this.#options = options
  }

  get sentence(): string | null {
    return this.#sentence
  }

  /** Whether the current obstacle shows that the application's server runs. */
  get isRunning(): boolean {
    return this.#sentence !== null && this.#isRunning
  }

  get isPaused(): boolean {
    return typeof this.#pause === 'object'
  }

  get isClosed(): boolean {
    return this.#pause === 'closed'
  }

  meet(kind: ObstacleKind, sentence: string, isRunning = false): void {
    this.#isRunning = isRunning
    // Log each sentence once, not at every attempt.
    if (sentence === this.#sentence) return
    this.#sentence = sentence
    const { logger, activity } = this.#options
    logger[kind === 'ahead' || kind === 'restoring' ? 'info' : 'warn']({ event: `${activity}-blocked`, kind }, sentence)
  }

  overcome(): void {
    this.stopTimer()
    this.#failures = 0
    if (this.#sentence === null) return
    this.#sentence = null
    const { logger, activity } = this.#options
    logger.info({ event: `${activity}-resumed` }, 'The application takes requests again')
  }

  /** Runs the next attempt after `afterMs`. With null, the backoff decides. */
  retry(afterMs: number | null, run: () => void): void {
    this.stopTimer()
    if (this.isClosed) return
    const cancel = this.#options.clock.after(afterMs ?? this.#backoffMs(), () => {
      this.#pause = 'none'
      run()
    })
    this.#pause = { cancel }
  }

  stopTimer(): void {
    if (typeof this.#pause !== 'object') return
    this.#pause.cancel()
    this.#pause = 'none'
  }

  close(): void {
    this.stopTimer()
    this.#pause = 'closed'
  }

  /** Next delay, with full jitter. Otherwise many nodes would return to a shared service at the same time. */
  #backoffMs(): number {
    const { maxBackoffMs = 30_000 } = this.#options
    const ceilingMs = Math.min(maxBackoffMs, firstBackoffMs * 2 ** this.#failures)
    if (ceilingMs < maxBackoffMs) this.#failures++
    return this.#options.random() * ceilingMs
  }
}
