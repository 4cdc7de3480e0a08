// Warns of a listener that begins an answer and does not end it. The warning is logged once, until an answer ends soon.

import type { Clock } from '../../node/ports.ts'
import type { Logger } from '../shared/logger.ts'

const slowEndMs = 5000
const warning = `The listener has begun an answer, but has not ended it after ${slowEndMs / 1000} s. Delivery waits for that end, or for APP_TIMEOUT_MS. End the response in the listener`

/** Call `began` when the headers of an answer have come, and `ended` when its request has ended. */
export function watchUnfinishedAnswers(clock: Pick<Clock, 'after'>, logger: Logger) {
  let isLogged = false
  let cancelTimer: (() => void) | null = null
  return {
    began(): void {
      cancelTimer?.()
      cancelTimer = clock.after(slowEndMs, () => {
        if (!isLogged) logger.warn({ event: 'listener-answer-unfinished' }, warning)
        isLogged = true
        cancelTimer = null
      })
    },
    ended(): void {
      if (cancelTimer !== null) isLogged = false
      cancelTimer?.()
      cancelTimer = null
    },
  }
}
