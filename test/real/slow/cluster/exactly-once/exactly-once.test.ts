// The short form of `npm run test:faults`.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { testSeed } from '../../../../../scripts/harness/test-seed.ts'
import { describeReport } from '../../../../tools/cluster/exactly-once/report.ts'
import { soak } from '../../../../tools/cluster/exactly-once/soak.ts'

it('each acknowledged command takes effect exactly once and in one order on all three applications, despite kills', async (t) => {
  const report = await soak({ seed: testSeed, kills: 5, clients: 8 })
  t.diagnostic(describeReport(report))
  assert.deepEqual(report.faults, [], `The directory is kept: ${report.directory}`)
  assert.ok(report.acknowledged > 0)
})
