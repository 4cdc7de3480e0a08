// The cases of `npm run fuzz -- --target limits`. In the soak, TEST_SEED chooses one heavy kind.

import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { orInSoak } from '../../../tools/variants.ts'
import { kinds, runCase, seedOf } from '../limits/cases.ts'

const heavy = kinds.filter(({ cost }) => cost === 'heavy')
const quick = kinds.filter(({ cost }) => cost === 'quick')
const all = kinds.filter((one) => one.cost !== 'heavy' || one === heavy[testSeed % heavy.length])

for (const kind of orInSoak(quick, all))
  test(`the limits hold for ${kind.about}`, () => runCase(seedOf(kind, testSeed)))
