// The benchmark's nodes have the default election timeouts, so this test needs a quiet machine.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sidecar } from '../../../../scripts/bench/systems.ts'
import { measureTail, tailCases } from '../../../../scripts/bench/tail.ts'
import { project } from '../../../../scripts/build/compile.ts'

test('the benchmark measures the slowest writes in each of its cases', async (t) => {
  t.mock.method(console, 'log', () => {})
  const plan = { rounds: 1, forMs: 200, warmUpMs: 100, megabytes: 1 }
  const measurements = await measureTail([sidecar('ours', project)], tailCases, plan)
  assert.deepEqual(
    measurements.map((one) => one.case),
    tailCases,
  )
  for (const { case: name, figures } of measurements) {
    const shown = `${name}: ${JSON.stringify(figures)}`
    assert.ok(Object.values(figures).every(Number.isFinite), shown)
    assert.equal('event s' in figures, name !== 'empty', shown)
    if (figures.elections === 0) assert.equal(figures.failed, 0, shown)
  }
})
