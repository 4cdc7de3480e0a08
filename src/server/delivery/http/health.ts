// Requests the health check of the application at the start, after every failure, and about every second, on its own
// connection. Delivery uses the last answer. After a failure, it waits for a new one.

import { messageOf } from '../../base/errors.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { Clock } from '../../node/ports.ts'
import { redirectClause } from './answers.ts'
import { HookClient, type HookClientOptions } from './hook-client.ts'
import type { WebhookSigner } from './webhook-signature.ts'

export type Health =
  | { readonly type: 'healthy' }
  /** The application has not answered since the start or the last failure. */
  | { readonly type: 'unknown'; readonly sentence: string }
  | { readonly type: 'unhealthy'; readonly sentence: string }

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
  readonly clock: Pick<Clock, 'after' | 'monotonicMs'>
  readonly timeoutMs: number
  readonly signer: WebhookSigner | null
}

/** Pause between an answer and the next request. */
const intervalMs = 1000
/** An application that takes longer to answer is not healthy. */
const maxTimeoutMs = 5000
const maxResponseBytes = 64 * 1024

const healthy: Health = { type: 'healthy' }

export class HealthCheck implements HealthGate {
  askedMs = 0
  readonly #clock: HealthOptions['clock']
  readonly #client: HookClient
  readonly #sleeper: Sleeper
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
      const health = await this.#ask()
      // An answer does not count when delivery failed after the request was sent.
      if (this.#isClosed || doubts < this.#doubts) continue
      this.askedMs = askedMs
      this.#become(health)
      await this.#sleeper.sleep(intervalMs)
    }
  }

  async #ask(): Promise<Health> {
    try {
      const request = { method: 'GET', path: this.#path, name: 'health', isMomentary: true, body: null } as const
      const answer = await this.#client.request({ ...request, mayRepeat: true })
      const { status } = answer
      if (status >= 200 && status < 300) return healthy
      const cause = answer.redirect === undefined ? '' : `. That is ${redirectClause(answer, 'APP_HEALTH')}`
      return unhealthy(`GET ${this.#url} answered ${status}, and delivery waits for 2xx there${cause}`)
    } catch (error) {
      return unhealthy(`${messageOf(error)}, and delivery waits for 2xx there`)
    }
  }

  #become(health: Health): void {
    const before = this.#health
    this.#health = health
    if (before.type !== health.type || sentenceOf(before) !== sentenceOf(health)) this.#changed()
  }
}

function unhealthy(why: string): Health {
  return { type: 'unhealthy', sentence: `The application is not healthy: ${why}` }
}

function sentenceOf(health: Health): string {
  return health.type === 'healthy' ? '' : health.sentence
}
