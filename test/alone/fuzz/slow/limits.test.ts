// One case of each kind of `npm run fuzz -- --target limits` that is too slow for `npm test`.

import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { kinds, runCase, seedOf } from '../limits/cases.ts'

for (const kind of kinds.filter(({ isQuick }) => !isQuick))
  test(`the limits hold for ${kind.about}`, () => runCase(seedOf(kind, testSeed)))
