// The benchmark's nodes have the default election timeouts, so this test needs a quiet machine.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { measureFootprint, measureSlowLoad } from '../../../../scripts/bench/footprint.ts'
import { sidecar } from '../../../../scripts/bench/systems.ts'
import { project } from '../../../../scripts/build/compile.ts'

test('the benchmark measures what a node costs in each of its cases', async (t) => {
  t.mock.method(console, 'log', () => {})
  const systems = [sidecar('ours', project)]
  const measurements = [
    ...(await measureFootprint(systems, { rounds: 1, settleMs: 0, forMs: 300 })),
    ...(await measureSlowLoad(systems, 1200)),
  ]
  assert.deepEqual(
    measurements.map((one) => one.case),
    ['idle', '10 per second', '200 per second', 'burst', 'start', 'slow load'],
  )
  for (const { figures } of measurements)
    assert.ok(Object.values(figures).every(Number.isFinite), JSON.stringify(figures))
})
