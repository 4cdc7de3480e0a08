// Lets manual time pass until a condition holds or nothing more happens.

import type { ManualTime } from './storage-kit.ts'
import { runTurnsUntil, turn } from './storage-kit.ts'

/** Waits for the condition while timers fire. */
export function fireTimersUntil(time: ManualTime, condition: () => boolean): Promise<void> {
  return runTurnsUntil(() => {
    if (condition()) return true
    time.fire()
    return false
  })
}

/** Waits until pending work has finished. Timers fire only if `time` is given. */
export async function rest(time?: ManualTime): Promise<void> {
  for (let turns = 0; turns < 100; turns++) {
    time?.fire()
    await turn()
  }
}
