// One history of clusters. Machines with empty disks found a cluster. Then they move, lose their disks, and are
// restored, also by mistake, and a second cluster of the same name may run beside them. At the end, the faults stop,
// and the cluster that can continue must accept writes.

import type { Excuse } from '../exemptions.ts'
import { runTrapped } from '../world/run-trapped.ts'
import type { Violation } from '../world/world.ts'
import { World } from '../world/world.ts'
import { begin } from './beginnings.ts'
import { Clients } from './clients.ts'
import { Faults } from './faults.ts'
import type { Machine } from './machine.ts'
import { Operator } from './operator.ts'
import { type ClusterProfile, drawClusterProfile } from './profile.ts'
import { Readers } from './readers.ts'
import { RestoreWaits } from './restore-waits.ts'
import { Rivalry } from './rivalry.ts'
import { type Cluster, Truth } from './truth.ts'
import { Wires } from './wires.ts'

export interface ClusterHistoryResult {
  readonly seed: number
  readonly profile: ClusterProfile
  readonly violation: Violation | null
  readonly hash: string
  readonly events: number
  readonly clusters: number
  readonly acknowledged: number
  readonly excuses: readonly Excuse[]
}

/** After the faults, the clusters find out which of them continues. */
const settlingMs = 10_000
/** Within this time after that, it must accept writes. */
const livenessBoundMs = 20_000

/** Runs a whole history synchronously. Must be called from a macrotask. */
export function runClusters(
  seed: number,
  { without = [], listener = null }: { without?: readonly string[]; listener?: ((line: string) => void) | null } = {},
): ClusterHistoryResult {
  const profile = drawClusterProfile(seed, without)
  const world = new World(seed, listener)
  const truth = new Truth(world)
  runTrapped(world, () => run(world, truth, profile))
  const { violation, events, trace } = world
  const acknowledged = truth.clusters.reduce((sum, cluster) => sum + cluster.acknowledged.size, 0)
  return {
    seed,
    profile,
    violation,
    hash: trace.hash,
    events,
    clusters: truth.clusters.length,
    acknowledged,
    excuses: [...world.excuses],
  }
}

function run(world: World, truth: Truth, profile: ClusterProfile): void {
  const { hasApplications, faultsMs } = profile
  const wires = new Wires(world, world.random('wires'))
  const beginning = begin({ world, wires, truth, hasApplications }, profile)
  const { machines } = beginning
  const clients = new Clients(world, truth, machines, hasApplications)
  const operator = new Operator(world, wires, truth)
  const faults = new Faults(world, profile, wires, truth, beginning, { operator, clients })
  faults.start()
  clients.start()
  new RestoreWaits(world, wires, truth, machines).start()
  new Rivalry(world, wires, truth, machines).start()
  for (const machine of machines) new Readers(world, truth, machine).start()
  world.run(faultsMs, () => false)
  if (world.violation === null) {
    faults.heal()
    let settledMs = world.nowMs + settlingMs
    const running = () => machines.filter(({ node }) => node !== null)
    /** Voters of the largest cluster that has a majority with all its data. 0: none has. */
    const wanted = () => {
      const intact = running().filter(({ hasForgotten }) => !hasForgotten)
      return Math.max(...truth.clusters.map((cluster) => votersOf(cluster, intact)))
    }
    // A cluster may also continue with machines that have lost data which no other one remembers.
    const hasContinued = () =>
      truth.clusters.some((each) => each.acceptedMs > settledMs && votersOf(each, running()) >= wanted())
    world.run(settledMs, () => false)
    world.run(settledMs + livenessBoundMs, hasContinued)
    // Each advice ends one wait, and members may wait for several restores.
    for (let left = 2 * truth.clusters.length; left > 0 && !hasContinued() && faults.settleRestore(); left--) {
      settledMs = world.nowMs + settlingMs
      world.run(settledMs, () => false)
      world.run(settledMs + livenessBoundMs, hasContinued)
    }
    const isUnfounded = truth.clusters.length === 0
    if (isUnfounded && machines.some(({ isRunning }) => !isRunning)) world.excuse('absent founder')
    else if (isUnfounded && profile.faults.has('split-founding')) world.excuse('two founders')
    else if (!hasContinued() && wanted() === 0) world.excuse('no majority')
    else if (!hasContinued()) {
      const states = machines.map((machine) => machine.describe())
      world.violated('progress without faults', `after ${settlingMs + livenessBoundMs} ms: ${states.join('; ')}`)
    }
    for (const { disks } of truth.clusters) {
      if (disks.missingAlarm() !== null) world.run(world.nowMs + settlingMs, () => false)
      const missing = disks.missingAlarm()
      if (missing !== null) world.violated('a fork is reported', missing)
    }
  }
  for (const { owner } of machines) owner?.die()
}

/**
 * Number of voters, or 0 when no majority of them is among these machines. The newest log names the voters, also
 * before a commit, because its node votes for no older one.
 */
export function votersOf(cluster: Cluster, machines: readonly Machine[]): number {
  const own = machines.filter((each) => each.cluster === cluster)
  const logs = own.flatMap(({ name, node }) => (node ? [{ node, ...cluster.disks.branches.lastEntry(name) }] : []))
  const [newest] = logs.sort((a, b) => b.term - a.term || b.index - a.index)
  const members = newest?.node.status().configuration.members ?? []
  const voters = members.filter(({ role }) => role === 'voter')
  const running = voters.filter(({ id }) => own.some(({ nodeId }) => nodeId === id))
  return running.length > voters.length / 2 ? voters.length : 0
}
