// Loads the whole stack for a scripted test. A test file cannot await at its top level, because the runner declares its
// tests inside of a suite, which would end first.

import { before } from 'node:test'

async function load() {
  // The runtime must load first, because the client and the API keep the timers in variables.
  await import('../runtime/runtime.ts')
  const { createClient } = await import('../../../../src/js/client/client.ts')
  const { calmPlan } = await import('../calm-plan.ts')
  const { drawPlan } = await import('../plan.ts')
  const { stepsStopWithinMs } = await import('../workloads/saga-workflow.ts')
  const { playWholeStack } = await import('../history.ts')
  return { createClient, calmPlan, drawPlan, stepsStopWithinMs, playWholeStack }
}

/** The result is filled before the first test of the file. */
export function useWholeStack(): Awaited<ReturnType<typeof load>> {
  const stack = {} as Awaited<ReturnType<typeof load>>
  before(async () => void Object.assign(stack, await load()))
  return stack
}
