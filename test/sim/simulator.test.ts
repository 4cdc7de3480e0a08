// New seeded histories of the production code, and the guarantees of the simulator: the same seed gives the same
// history, and a history reaches nothing real. `npm run sim` runs more histories.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { clusterFaultKinds, drawClusterProfile } from './clusters/profile.ts'
import { hunt } from './driver/bugs-cli.ts'
import { runSeeds, seedsFrom } from './driver/pool.ts'
import { sessionSituations } from './model/findings.ts'
import { drawProfile, faultKinds, fleetSeedStep, sessionFaultKinds, sessionSeedStep } from './profile.ts'
import type { Report } from './worker.ts'

const jobs = 2

/**
 * Seeds that run twice, in any process and after any other seeds. They install several snapshots each, which few other
 * seeds do. The last one has sessions.
 */
const repeated = [41, 87, 364]
/** The first one is a fleet without sessions, which would take twice as long. */
const fresh = seedsFrom(fleetSeedStep * (101 + 2 * Math.floor(Math.random() * 20_000_000)), 8)

// All histories run in one call, because a process needs seconds before it runs them at full speed.
const histories = run([...repeated, ...fresh, ...repeated.toReversed()])

async function run(seeds: readonly number[], isEnough = (_: readonly Report[]) => false): Promise<readonly Report[]> {
  const reports: Report[] = []
  await runSeeds({
    seeds,
    jobs,
    onReport: (report) => {
      reports.push(report)
      return report.violation === null && !isEnough(reports)
    },
  })
  return reports
}

function assertKept(reports: readonly Report[]): void {
  for (const { seed, violation, profile } of reports) {
    const replay = `replay: npm run sim -- --seed ${seed} --trace`
    assert.equal(violation, null, `${violation?.invariant}: ${violation?.message}\n${profile}\n${replay}`)
  }
}

test('new histories keep every invariant', async (t) => {
  t.diagnostic(`${fresh.length} histories from seed ${fresh[0]} on`)
  const reports = await histories
  assertKept(reports)
  assert.equal(reports.length, fresh.length + 2 * repeated.length)
  const committed = reports.reduce((sum, report) => sum + report.committed, 0)
  assert.ok(committed > reports.length * 20, `${reports.length} histories committed only ${committed} entries`)
  const installed = reports.reduce((sum, report) => sum + report.snapshots.installed, 0)
  assert.ok(installed > reports.length / 10, `${reports.length} histories installed only ${installed} snapshots`)
})

test('the same seed gives the same history, in any process and after any other seeds', async () => {
  const reports = await histories
  const hashes = repeated.map((seed) => reports.filter((report) => report.seed === seed).map(({ hash }) => hash))
  for (const [first, second] of hashes) assert.equal(first, second)
  assert.equal(new Set(hashes.flat()).size, repeated.length)
})

test('histories with sessions reach every situation that their checks are about', async () => {
  const earlier = await histories
  const missing = (reports: readonly Report[]) =>
    sessionSituations.filter((situation) => ![...earlier, ...reports].some((report) => situation in report.situations))
  // The first seeds complete the list. After a change of the code, it may take a few of the others.
  const small = seedsFrom(400, 300, sessionSeedStep).filter(
    (seed) => drawProfile(seed).members === 3 && seed % fleetSeedStep !== 0,
  )
  const seeds = [5120, 532, 5380, 616, 6760, 6580, 1220, 2420, 528, 1020, 736, ...small]
  const reports = await run(seeds, (sofar) => missing(sofar).length === 0)
  assertKept(reports)
  assert.deepEqual(missing(reports), [])
})

test('a few hundred seeds cover every kind of fault and every size of cluster', () => {
  const profiles = Array.from({ length: 300 }, (_, seed) => drawProfile(seed))
  for (const kind of faultKinds) assert.ok(profiles.filter(({ faults }) => faults.has(kind)).length > 30, kind)
  for (const kind of sessionFaultKinds) assert.ok(profiles.filter(({ faults }) => faults.has(kind)).length > 20, kind)
  for (const members of [1, 2, 3, 4, 5, 6, 7]) assert.ok(profiles.some((profile) => profile.members === members))
})

test('production code that reaches a real clock is detected, even if it swallows the error', async () => {
  const find = 'tickElection(s: RaftState, role: Follower | Precandidate | Candidate): void {'
  const patches = [{ file: 'src/server/raft/election.ts', find, replace: `${find}\n  try { Date.now() } catch {}` }]
  const { report } = await hunt({ patches }, 1, 1)
  assert.equal(report?.violation?.invariant, 'nothing real is reached')
})

test('the hunt for a bug whose anchor is missing fails', async () => {
  const patches = [{ file: 'src/server/raft/raft.ts', find: 'this text is not there', replace: '' }]
  await assert.rejects(hunt({ patches }, 1, 1), /its anchor occurs 0 times, not once/)
})

test('a few hundred seeds cover every fault of clusters', () => {
  const profiles = Array.from({ length: 300 }, (_, seed) => drawClusterProfile(seed))
  for (const kind of clusterFaultKinds) assert.ok(profiles.filter(({ faults }) => faults.has(kind)).length > 30, kind)
})
