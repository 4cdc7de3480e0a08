// New seeded histories of the production code, and the guarantees of the simulator: the same seed gives the same
// history, a history reaches nothing real, and planted bugs are caught. `npm run sim` runs more histories, and
// `npm run sim:bugs` plants every bug.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { hunt, knownSeeds } from '../../scripts/sim/bugs-cli.ts'
import { runSeeds, seedsFrom } from '../../scripts/sim/pool.ts'
import { plantedBugs } from './bugs/planted-bugs.ts'
import { clusterFaultKinds, drawClusterProfile } from './clusters/profile.ts'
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
  // The first two seeds complete the list. After a change of the code, it may take a few of the others.
  const small = seedsFrom(400, 300, sessionSeedStep).filter(
    (seed) => drawProfile(seed).members === 3 && seed % fleetSeedStep !== 0,
  )
  const seeds = [28, 104, ...small]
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
  const patches = [{ file: 'src/raft/election.ts', find, replace: `${find}\n  try { Date.now() } catch {}` }]
  const { report } = await hunt({ patches }, 1, 1)
  assert.equal(report?.violation?.invariant, 'nothing real is reached')
})

test('the hunt for a bug whose anchor is missing fails', async () => {
  const patches = [{ file: 'src/raft/raft.ts', find: 'this text is not there', replace: '' }]
  await assert.rejects(hunt({ patches }, 1, 1), /its anchor occurs 0 times, not once/)
})

/** A different part of the simulator catches each of these bugs, within a few histories. */
const smoke = [
  'double vote after a restart',
  'ack before it is synced',
  'proposal that may still commit queued again',
  'acquired before the application has caught up',
  'lease promises ignored',
  'compacts past the snapshot',
  'commands lost after a restore',
  'member with an emptied disk accepted',
  'lost acknowledgement never corrected',
  'moved members never dialled',
  'clusters accept writes side by side',
  'position of another cluster counts',
  'lock freed before its holder can know',
  'job finished with an old token',
  'relay passes on uncommitted entries',
]

test('a few hundred seeds cover every fault of clusters', () => {
  const profiles = Array.from({ length: 300 }, (_, seed) => drawClusterProfile(seed))
  for (const kind of clusterFaultKinds) assert.ok(profiles.filter(({ faults }) => faults.has(kind)).length > 30, kind)
})

describe('a planted bug is caught', { concurrency: jobs }, () => {
  const known = knownSeeds()
  for (const name of smoke) {
    test(name, async () => {
      const bug = plantedBugs.find((planted) => planted.name === name)
      assert.ok(bug !== undefined, 'it is not among the planted bugs')
      // After a change of the code, the known seed may miss the bug, but hardly all seeds after it do.
      const { report } = await hunt(bug, known[name] ?? 1, 300)
      assert.ok(report !== null, 'no history caught it')
    })
  }
})
