import { assertDrains } from './drain.ts'
import { type StandIns, withTrap } from './trap.ts'
import type { World } from './world.ts'

/** Runs a whole history. It may reach nothing real, and leave no rejection unhandled. Call it from a macrotask. */
export function runTrapped(world: World, history: () => void, standIns: StandIns = {}): void {
  assertDrains()
  const reject = (reason: unknown) =>
    world.violated('no rejection is unhandled', String(reason instanceof Error ? reason.stack : reason))
  process.on('unhandledRejection', reject)
  try {
    withTrap(
      (what) => world.violated('nothing real is reached', String(new Error(`A history reached ${what}`).stack)),
      history,
      standIns,
    )
  } finally {
    process.off('unhandledRejection', reject)
  }
}
