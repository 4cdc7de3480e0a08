// Watches the application while delivery pauses, and ends the pause when the application has come back or was
// restarted. An application that keeps working gets its whole pause, so its `Retry-After` holds.

import { unanswered } from '../http/no-answer.ts'
import { type FailedAttempt, pollMs, pollPauseMs } from '../shared/obstacle.ts'
import type { DeliveryParts } from './parts.ts'

/** Resolves when the pause has ended, or when this node stops. `cause`: the failed probe that has caused it. */
export async function probeDuringPause(parts: DeliveryParts, cause: FailedAttempt | null): Promise<void> {
  const { state, gate, clock } = parts
  let isDown = cause !== null
  let isUnhealthy = false
  let dueMs = clock.monotonicMs() + (cause === null ? pollMs : pollPauseMs(cause))
  while (state.phase === 'running' && state.stage.type === 'paused') {
    const health = gate?.health.type ?? 'healthy'
    const waitMs = dueMs - clock.monotonicMs()
    if (health !== 'healthy') {
      isUnhealthy ||= health === 'unhealthy'
      await state.sleeper.sleep()
    } else if (isUnhealthy) {
      state.resume()
    } else if (waitMs > 0) {
      await state.sleeper.sleep(Math.ceil(waitMs))
    } else {
      const found = await probe(parts)
      if (found === 'rewound' || (found === 'up' && isDown)) state.resume()
      isDown = typeof found === 'object'
      dueMs = clock.monotonicMs() + (typeof found === 'object' ? pollPauseMs(found) : pollMs)
    }
  }
}

async function probe({ hooks, at }: DeliveryParts): Promise<'up' | 'rewound' | FailedAttempt> {
  try {
    return (await hooks.position()) < at.position ? 'rewound' : 'up'
  } catch (error) {
    return unanswered(error)
  }
}
