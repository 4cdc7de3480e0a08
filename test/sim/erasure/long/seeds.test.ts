// The random histories with erasures get as far as their check needs. `npm run sim -- --erasures` runs more of them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { erasureSeedsFrom, runSeeds } from '../../driver/pool.ts'
import type { Situation } from '../../model/findings.ts'

test('random histories erase the jobs of customers, during the faults and after them', async () => {
  const without = ['sessions', 'fleets', 'clusters', 'status'] as const
  const failures: string[] = []
  let missing: Situation[] = [
    'job of a customer ran',
    'erasure completed amid faults',
    'erasure completed after the faults',
  ]
  await runSeeds({
    seeds: erasureSeedsFrom(1, 50),
    jobs: 1,
    without,
    onReport: ({ seed, violation, situations }) => {
      if (violation !== null)
        failures.push(`${violation.message}\nreplay: npm run sim -- --seed ${seed} --without ${without}`)
      missing = missing.filter((situation) => !(situation in situations))
      return missing.length > 0
    },
  })
  assert.deepEqual({ failures, missing }, { failures: [], missing: [] })
})
