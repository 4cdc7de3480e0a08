// Requests the health check of the application at the start, after every failure, and about every second, on its own
// connection. Delivery uses the last answer. After a failure, it waits for a new one.

import { Sleeper } from '../../base/sleeper.ts'
import type { Clock } from '../../node/ports.ts'
import { pollMs, pollPauseMs } from '../shared/obstacle.ts'
import { rateLimitAdvice, redirectClause, turnedAway } from './answers.ts'
import { HookClient, type HookClientOptions } from './hook-client.ts'
import { rethrowAfterTlsCheck, unanswered } from './no-answer.ts'
import { tlsMistakeIn } from './tls-mistakes.ts'
import type { WebhookSigner } from './webhook-signature.ts'

export type Health =
  /** `warning`: a rate limit has answered the check, which shows only that the application runs. */
  | { readonly type: 'healthy'; readonly warning?: string }
  /** The application has not answered since the start or the last failure. */
  | { readonly type: 'unknown'; readonly sentence: string }
  /** See FailedAttempt for `isRunning`. */
  | { readonly type: 'unhealthy'; readonly sentence: string; readonly isRunning?: true }

/** Delivery continues only while `health` is healthy. */
export interface HealthGate {
  readonly health: Health
  /** Monotonic time of the request that has given `health`. */
  readonly askedMs?: number
  /** Starts the health checks. `changed` is called after every change of `health`. */
  watch(changed: () => void): void
  /** Call it after delivery failed. The last answer then no longer counts. */
  doubt(): void
  close(): Promise<void>
}

export interface HealthOptions extends Pick<HookClientOptions, 'shownAs' | 'secretUrl' | 'headers'> {
  readonly origin: string
  /** Path, with a query or without. */
  readonly path: string
  readonly clock: Pick<Clock, 'after' | 'monotonicMs' | 'unixMs'>
  readonly timeoutMs: number
  readonly signer: WebhookSigner | null
}

/** An application that takes longer to answer is not healthy. */
const maxTimeoutMs = 5000
const maxResponseBytes = 64 * 1024

const healthy: Health = { type: 'healthy' }

export class HealthCheck implements HealthGate {
  askedMs = 0
  readonly #clock: HealthOptions['clock']
  readonly #client: HookClient
  readonly #sleeper: Sleeper
  readonly #origin: string
  readonly #path: string
  readonly #url: string
  readonly #unknown: Health
  #health: Health
  #changed: () => void = () => {}
  /** Number of calls of `doubt`. */
  #doubts = 0
  #isClosed = false

  constructor(options: HealthOptions) {
    const { origin, path, clock, timeoutMs, shownAs } = options
    this.#clock = clock
    this.#origin = origin
    this.#path = path
    this.#url = shownAs ?? `${origin}${path.split('?')[0]}`
    const sentence = `GET ${this.#url} has not answered yet, so delivery waits`
    this.#unknown = { type: 'unknown', sentence }
    this.#health = this.#unknown
    this.#sleeper = new Sleeper(clock)
    const boundedMs = Math.min(timeoutMs, maxTimeoutMs)
    this.#client = new HookClient({ ...options, timeoutMs: boundedMs, maxResponseBytes, shownAs: this.#url })
  }

  get health(): Health {
    return this.#health
  }

  watch(changed: () => void): void {
    this.#changed = changed
    void this.#run()
  }

  doubt(): void {
    this.#doubts++
    if (this.#health.type === 'healthy') this.#become(this.#unknown)
    this.#sleeper.wake()
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#sleeper.wake()
    await this.#client.close()
  }

  async #run(): Promise<void> {
    while (!this.#isClosed) {
      const doubts = this.#doubts
      const askedMs = this.#clock.monotonicMs()
      const { health, pauseMs = pollMs } = await this.#ask()
      // An answer does not count when delivery failed after the request was sent.
      if (this.#isClosed || doubts < this.#doubts) continue
      this.askedMs = askedMs
      this.#become(health)
      await this.#sleeper.sleep(pauseMs)
    }
  }

  async #ask(): Promise<{ readonly health: Health; readonly pauseMs?: number }> {
    try {
      const request = { method: 'GET', path: this.#path, name: 'health', isMomentary: true, body: null } as const
      const answer = await this.#client
        .request({ ...request, mayRepeat: true })
        .catch((error: unknown) => rethrowAfterTlsCheck(error, this.#origin))
      const { status } = answer
      if (status >= 200 && status < 300) return { health: healthy }
      const answered = `GET ${this.#url} answered ${status}`
      const mistake = tlsMistakeIn(answer)
      if (mistake !== null) return { health: unhealthy(`${answered}, because ${mistake}`, true) }
      const limit = turnedAway(answer, this.#clock.unixMs())
      if (limit !== null) {
        const warning = `${answered}, so the health checks have reached a rate limit. ${rateLimitAdvice}`
        return { health: { type: 'healthy', warning }, pauseMs: pollPauseMs(limit) }
      }
      const cause = answer.redirect === undefined ? '' : `. That is ${redirectClause(answer, 'APP_HEALTH')}`
      return { health: unhealthy(`${answered}, and delivery waits for 2xx there${cause}`) }
    } catch (error) {
      const { reason, isRunning } = unanswered(error)
      return { health: unhealthy(`${reason}. Delivery waits for 2xx there`, isRunning) }
    }
  }

  #become(health: Health): void {
    const before = this.#health
    this.#health = health
    if (before.type !== health.type || sentenceOf(before) !== sentenceOf(health)) this.#changed()
  }
}

function unhealthy(why: string, isRunning?: true): Health {
  return { type: 'unhealthy', sentence: `The application is not healthy: ${why}`, ...(isRunning && { isRunning }) }
}

function sentenceOf(health: Health): string {
  return health.type === 'healthy' ? '' : health.sentence
}
