// Decides when to probe a listener. A probe is a request without commands, to which the listener
// answers with its position. Invariant: only a request that was sent after a doubt can end that doubt.

import type { Clock } from '../../node/ports.ts'
import type { Exchange, HookFailure } from '../hooks.ts'
import type { Logger } from '../shared/logger.ts'
import { pollMs } from '../shared/obstacle.ts'

/** `now`: the listener may have been replaced, so barriers wait. `soon`: nothing waits for the probe. */
type Need = 'none' | 'soon' | 'now'

interface ProbesOptions {
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly logger: Logger
  /** Whether to probe every second. Without APP_HEALTH, an idle listener gets no calls, because each may cost money. */
  readonly isRegular: boolean
}

export class Probes {
  readonly #options: ProbesOptions
  #need: Need = 'now'
  /** The need that has arisen since the last request was sent. The answer to that request does not meet it. */
  #laterNeed: Need = 'none'
  #confirmedMs: number | null = null
  #retryMs = Number.NEGATIVE_INFINITY
  /** `isRefusal`: the listener's code does not accept probes, as after a rollback. */
  #failure: { readonly reason: string; readonly isRefusal: boolean } | null = null

  constructor(options: ProbesOptions) {
    this.#options = options
  }

  /** Monotonic time of the newest request whose answer has confirmed the position. Null before the first. */
  get confirmedMs(): number | null {
    return this.#confirmedMs
  }

  /** Whether barriers must wait until the listener has confirmed its position. */
  get isAwaited(): boolean {
    return this.#need === 'now'
  }

  /** Why the last probe got no position, as a sentence. Otherwise null. */
  get failure(): string | null {
    return this.#failure?.reason ?? null
  }

  /** Whether the listener has answered the last probe with 400 or 422. Barriers then work as without probes. */
  get isRefused(): boolean {
    return this.#failure?.isRefusal === true
  }

  /** Returns the time until the next probe, or null if none is needed. `isUrgent`: barriers wait for another reason. */
  dueInMs(isUrgent: boolean): number | null {
    const { clock, isRegular } = this.#options
    const isNow = isUrgent || this.#need === 'now' || this.#confirmedMs === null
    if (!isNow && !isRegular && this.#need === 'none') return null
    const dueMs = isNow ? this.#retryMs : Math.max(this.#retryMs, (this.#confirmedMs ?? 0) + pollMs)
    return Math.max(dueMs - clock.monotonicMs(), 0)
  }

  /** Call it when the listener may have been replaced. A probe is then due immediately, and barriers wait for it. */
  doubt(): void {
    this.#need = 'now'
    this.#laterNeed = 'now'
    this.#retryMs = Number.NEGATIVE_INFINITY
  }

  /** Asks for a probe within a second. Returns false if one was wanted already. */
  want(): boolean {
    if (this.#laterNeed === 'none') this.#laterNeed = 'soon'
    if (this.#need !== 'none') return false
    this.#need = 'soon'
    return true
  }

  /** Call it before each request, with or without commands. */
  sending(): void {
    this.#laterNeed = 'none'
  }

  /** Records that the answer to the last request has shown a position from which delivery can continue. */
  confirmed(sentMs: number, by: 'probe' | 'batch'): void {
    this.#confirmedMs = sentMs
    this.#need = this.#laterNeed
    if (by === 'batch' && this.isRefused) return void this.want()
    this.#failure = null
    this.#retryMs = Number.NEGATIVE_INFINITY
  }

  /** Records that a probe has shown a position from which delivery cannot continue. */
  rejected(retryInMs: number): void {
    this.#failure = null
    this.#retryIn(retryInMs)
  }

  /** Records that a probe has shown no position. */
  failed({ reason, http, isRunning }: HookFailure & Exchange, retryInMs: number): void {
    if (reason !== this.failure) this.#options.logger.warn({ event: 'probe-failed' }, `A probe has failed. ${reason}`)
    const isRefusal = !isRunning && (http?.status === 400 || http?.status === 422)
    this.#failure = { reason, isRefusal }
    if (isRefusal) this.#need = this.#laterNeed
    this.#retryIn(retryInMs)
  }

  #retryIn(delayMs: number): void {
    if (this.#need === 'none') this.#need = 'soon'
    if (this.#laterNeed !== 'now') this.#retryMs = this.#options.clock.monotonicMs() + delayMs
  }
}
