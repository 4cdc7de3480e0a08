// Watches the application while delivery pauses, and ends the pause when the application has come back or was
// restarted. An application that keeps working gets its whole pause, so its `Retry-After` holds.

import { pollMs } from '../shared/obstacle.ts'
import type { DeliveryParts } from './parts.ts'

/** Resolves when the pause has ended, or when this node stops. `wasDown`: a failed probe has caused the pause. */
export async function probeDuringPause(parts: DeliveryParts, wasDown: boolean): Promise<void> {
  const { state, gate, clock } = parts
  let isDown = wasDown
  let isUnhealthy = false
  let dueMs = clock.monotonicMs() + pollMs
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
      isDown = found === 'down'
      dueMs = clock.monotonicMs() + pollMs
    }
  }
}

async function probe({ hooks, at }: DeliveryParts): Promise<'up' | 'down' | 'rewound'> {
  try {
    return (await hooks.position()) < at.position ? 'rewound' : 'up'
  } catch {
    return 'down'
  }
}
