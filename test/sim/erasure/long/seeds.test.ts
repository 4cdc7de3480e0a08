// The random histories with erasures get as far as their check needs. `npm run sim -- --erasures` runs more of them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { chooseSeeds } from '../../driver/selections.ts'
import { runKept } from '../../kit.ts'
import type { Report } from '../../worker.ts'

const situations = ['job of a customer ran', 'erasure completed amid faults', 'erasure completed after the faults']

test('random histories erase the jobs of customers, during the faults and after them', async () => {
  const without = ['small', 'whole-stack', 'worst-day', 'sessions', 'fleets', 'clusters', 'status'] as const
  const missing = (reports: readonly Report[]) =>
    situations.filter((situation) => !reports.some((report) => situation in report.situations))
  const seeds = chooseSeeds({ from: testSeed, count: 200, only: ['erasures'], without })
  assert.deepEqual(missing(await runKept(seeds, { without, isEnough: (sofar) => missing(sofar).length === 0 })), [])
})
