// The benchmark's nodes have the default election timeouts, so this test needs a quiet machine.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { listenerCases, measureListeners } from '../../../../scripts/bench/listeners.ts'
import { sidecar } from '../../../../scripts/bench/systems.ts'
import { project } from '../../../../scripts/build/compile.ts'

test('the benchmark times commands to three listeners in each of its cases', async () => {
  const turns = { rounds: 1, forMs: 50, warmUpMs: 1 }
  const measurements = await measureListeners([sidecar('ours', project)], [...listenerCases.keys()], turns)
  assert.deepEqual(
    measurements.map((one) => one.case),
    ['128:1', '128:64', '16384:1', '16384:64', '524288:1', '524288:64'],
  )
  for (const { figures } of measurements)
    assert.ok(Object.values(figures).every(Number.isFinite), JSON.stringify(figures))
})
