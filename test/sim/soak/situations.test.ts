// The random histories get as far as their checks need. Some situations are rare, so this may run hundreds of seeds.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runKept } from '../kit.ts'
import { sessionSituations } from '../model/findings.ts'
import { drawProfile, fleetSeedStep, sessionSeedStep } from '../profile.ts'
import type { Report } from '../worker.ts'

test('histories with sessions reach every situation that their checks are about', async () => {
  const without = ['small', 'whole-stack', 'worst-day', 'erasures', 'lost-files'] as const
  const missing = (reports: readonly Report[]) =>
    sessionSituations.filter((situation) => !reports.some((report) => situation in report.situations))
  const others = Array.from({ length: 300 }, (_, at) => 400 + at * sessionSeedStep).filter(
    (seed) => drawProfile(seed).members === 3 && seed % fleetSeedStep !== 0,
  )
  const seeds = [41, 87, 364, 2040, 4180, 3560, 3620, 4220, 5380, 6760, 3940, 4860, ...others]
  assert.deepEqual(missing(await runKept(seeds, { without, isEnough: (sofar) => missing(sofar).length === 0 })), [])
})
