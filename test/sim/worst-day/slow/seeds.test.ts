// A few worst days. `npm run sim -- --worst-day` runs any number.

import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { orInSoak } from '../../../tools/variants.ts'
import { chooseSeeds } from '../../driver/selections.ts'
import { assertRepeated, runKept } from '../../kit.ts'

test('clients see after each way back what the old cluster had, and the same seed gives the same day', async () => {
  const seeds = chooseSeeds({ from: testSeed, count: orInSoak(3, 10), only: ['worst-day'] })
  const repeated = seeds.slice(0, orInSoak(1, 2))
  assertRepeated(await runKept([...seeds, ...repeated.toReversed()]), repeated)
})
