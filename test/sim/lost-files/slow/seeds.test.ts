// The random histories that delete files get as far as their checks need. `npm run sim -- --lost-files` runs more.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { orInSoak } from '../../../tools/variants.ts'
import { chooseSeeds } from '../../driver/selections.ts'
import { runKept } from '../../kit.ts'
import { lostFileSituations } from '../../model/findings.ts'
import type { Report } from '../../worker.ts'

/** These seeds only shorten the search. If this test becomes slow, the code has changed their histories. */
const withRareSituations = [313, 1011, 5105]

test('nodes put each kind of file back, amid power cuts and full disks', async () => {
  const without = ['sessions'] as const
  const missing = (reports: readonly Report[]) =>
    lostFileSituations.filter((situation) => !reports.some((report) => situation in report.situations))
  const drawn = chooseSeeds({ from: testSeed, count: 300, only: ['lost-files', 'small'], without })
  const seeds = [...orInSoak(withRareSituations, []), ...drawn]
  assert.deepEqual(missing(await runKept(seeds, { without, isEnough: (sofar) => missing(sofar).length === 0 })), [])
})
