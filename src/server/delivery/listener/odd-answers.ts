// Warns of a listener's answers that count as usual, but suggest a mistake. Each warning is logged once, until an
// ordinary answer has come.

import type { Clock } from '../../node/ports.ts'
import type { HookAnswer } from '../hooks.ts'
import { isWebPage } from '../http/answers.ts'
import type { Logger } from '../shared/logger.ts'

const slowEndMs = 5000

const warnings = {
  'listener-web-page':
    'The listener has answered with a web page, which counts as an acknowledgement. Check that APP_WEBHOOK_URL names its route, and not a path that gets a fallback page',
  'listener-answer-unfinished': `The listener has begun an answer, but has not ended it after ${slowEndMs / 1000} s. Delivery waits for that end, or for APP_TIMEOUT_MS. End the response in the listener`,
}

export class OddAnswers {
  readonly #clock: Pick<Clock, 'after'>
  readonly #logger: Logger
  #logged: keyof typeof warnings | null = null
  #isSlow = false
  #cancelTimer = () => {}

  constructor(clock: Pick<Clock, 'after'>, logger: Logger) {
    this.#clock = clock
    this.#logger = logger
  }

  /** Call it when the headers of an answer have come. */
  began(): void {
    this.#cancelTimer()
    this.#cancelTimer = this.#clock.after(slowEndMs, () => {
      this.#isSlow = true
      this.#warn('listener-answer-unfinished')
    })
  }

  /** Call it when a request has ended, with its answer or null. */
  ended(answer: HookAnswer | null): void {
    this.#cancelTimer()
    if (answer !== null && isWebPage(answer)) this.#warn('listener-web-page')
    else if (answer !== null && !this.#isSlow) this.#logged = null
    this.#isSlow = false
  }

  #warn(event: keyof typeof warnings): void {
    if (event !== this.#logged) this.#logger.warn({ event }, warnings[event])
    this.#logged = event
  }
}
