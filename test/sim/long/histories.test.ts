// Full histories of the production code, and the guarantees of the simulator: the same seed gives the same history, and
// a history reaches nothing real.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../scripts/harness/test-seed.ts'
import { orInSoak } from '../../tools/variants.ts'
import { testBugs } from '../bugs/single-tests.ts'
import { hunt } from '../driver/hunt.ts'
import { assertRepeated, runKept } from '../kit.ts'
import { fleetSeedStep } from '../profile.ts'
import type { Report } from '../worker.ts'

const without = ['small', 'whole-stack', 'worst-day', 'erasures', 'lost-files'] as const

/** Seeds that run twice, in any process and after any other seeds. The last one has sessions. */
const repeated = [41, 87, 364]
/** The first one is a fleet without sessions, which would take twice as long. */
const drawn = Array.from({ length: orInSoak(2, 8) }, (_, at) => fleetSeedStep * (101 + 2 * testSeed) + at)
const withSessions = orInSoak([2040], [2040, 4180, 3560])

// All histories run in one call, because a process needs seconds before it runs them at full speed.
const histories = runKept([...repeated, ...drawn, ...withSessions, ...repeated.toReversed()], { without })

test('full histories keep every invariant', async () => {
  const reports = await histories
  assert.equal(reports.length, drawn.length + withSessions.length + 2 * repeated.length)
  const committed = reports.reduce((sum, report) => sum + report.committed, 0)
  assert.ok(committed > reports.length * 20, `${reports.length} histories committed only ${committed} entries`)
})

test('a history that installs a snapshot is the same when it runs again', async () => {
  const installs = ({ snapshots }: Report) => snapshots.installed > 0
  const earlier = await histories
  if (earlier.some((report) => repeated.includes(report.seed) && installs(report)))
    return assertRepeated(earlier, repeated)
  const seeds = Array.from({ length: 300 }, (_, at) => at + 1)
  const reports = await runKept(seeds, { without, isEnough: (sofar) => sofar.some(installs) })
  const found = reports.find(installs) ?? assert.fail('no history installs a snapshot')
  assertRepeated([found, ...(await runKept([found.seed], { without }))], [found.seed])
})

test('the same seed gives the same history, in any process and after any other seeds', async () => {
  assertRepeated(await histories, repeated)
})

test('production code that reaches a real clock is detected, even if it swallows the error', async () => {
  const { report } = await hunt(testBugs.realClock, 1, 1)
  assert.equal(report?.violation?.invariant, 'nothing real is reached')
})

test('the hunt for a bug whose anchor is missing fails', async () => {
  const patches = [{ file: 'src/server/raft/raft.ts', find: 'this text is not there', replace: '' }]
  await assert.rejects(hunt({ patches }, 1, 1), /its anchor occurs 0 times, not once/)
})
