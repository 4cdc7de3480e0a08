// The clock of a sole voter falls back to 1970, and is still there when the faults end. Random histories rarely have a
// timer that is set at that moment.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { epochMs } from '../../world/clock.ts'
import { inMacrotask } from '../../world/drain.ts'
import type { Script } from '../history.ts'
import type { Plan } from '../plan.ts'
import { useWholeStack } from './stack.ts'

const stack = useWholeStack()

test('the status reports the late clock of a sole voter, and the timers of a machine run once it is corrected', async () => {
  const drawn = stack.drawPlan(178956807)
  const plan: Plan = { ...drawn, profile: { ...drawn.profile, faults: new Set() }, faults: new Set() }
  const script: Script = ({ world, site }) => {
    const runFor = (durationMs: number) => world.run(world.nowMs + durationMs / world.pace, () => false)
    assert.deepEqual([site.members.length, plan.receiver], [1, 'machine'])
    runFor(10_000)
    for (const { clock } of site.members) clock.wallOffsetMs = -epochMs
    runFor(20_000)
  }
  const { world } = await inMacrotask(() => stack.playWholeStack(plan, script))
  assert.equal(world.violation, null)
  assert.ok(world.excuses.has('time ahead'))
})
