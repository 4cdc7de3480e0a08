// The short form of `npm run test:faults`.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { describeReport } from '../../../../tools/cluster/exactly-once/report.ts'
import { soak } from '../../../../tools/cluster/exactly-once/soak.ts'

it('each acknowledged command takes effect exactly once and in one order on all three applications, despite kills', async (t) => {
  const seed = Math.floor(Math.random() * 1_000_000)
  t.diagnostic(`seed ${seed}`)
  const report = await soak({ seed, kills: 5, clients: 8 })
  t.diagnostic(describeReport(report))
  assert.deepEqual(report.faults, [], `seed ${seed}; the directory is kept: ${report.directory}`)
  assert.ok(report.acknowledged > 0)
})
