// One seeded run. During the faults only safety is checked. After them the cluster must elect a leader, commit and
// answer reads. Each seed draws its own mix of faults.

import assert from 'node:assert/strict'
import { nodeName } from '../../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../../src/server/raft/entry.ts'
import type { MemberChange } from '../../../../src/server/raft/membership.ts'
import type { Received } from '../../../../src/server/raft/messages.ts'
import type { RaftOptions } from '../../../../src/server/raft/state.ts'
import { type TestNode, testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Random } from '../../../tools/random.ts'
import { Cluster } from './cluster.ts'

const maxMessages = 60

export interface RunSummary {
  readonly committed: number
  readonly highestTerm: number
  readonly crashes: number
  readonly truncations: number
  readonly compactions: number
  readonly installs: number
  /** Number of checks that found a leader with a lease. */
  readonly leases: number
  /** Number of configurations that were committed. */
  readonly changes: number
  readonly earlyCommits: number
}

type Action = (random: Random, cluster: Cluster) => void

export function randomRun(seed: number, steps: number): RunSummary {
  const random = new Random(seed)
  // Leases have their own random numbers, so a seed without leases still replays the run that it had before leases
  // existed.
  const leases = drawLeases(new Random(seed + 2_000_003))
  // For the same reason, so have membership changes.
  const membership = new Random(seed + 3_000_017)
  const changesMembers = membership.chance(0.5)
  const cluster = new Cluster({
    voters: random.pick([3, 3, 3, 5, 5, 1, 2]),
    learners: random.chance(0.2) ? 1 : 0,
    seed: seed + 1_000_003,
    ...leases,
    // In some runs entries leave memory immediately, so that followers that lag are served from disk, or the window is
    // tiny.
    options: {
      maxCachedBytes: random.pick([0, 40, 1_000_000]),
      maxMessageBytes: random.pick([8, 24, 1_000_000]),
      maxInFlightMessages: random.pick([1, 2, 16]),
      maxUncommittedBytes: random.pick([64, 1_000_000]),
      // With few entries in the log, a follower that lags needs a snapshot.
      maxLogEntries: random.pick([0, 0, 1, 5, 1_000_000]),
      ...leases?.options,
      replaceAfterMs: membership.pick([0, 5000]),
    },
  })
  const counts = { crashes: 0 }
  // In some runs every save is slow.
  const areDisksSlow = random.chance(0.3)
  for (const node of cluster.nodes.values()) node.holdSaves = areDisksSlow
  const pace = random.pick([
    [1, 10, 50],
    [10, 50, 300],
    [1, 50, 1500],
  ])
  const actions = drawMix(random, counts)
  if (leases !== null) actions.push(...new Array<Action>(2 + random.integer(6)).fill(usurp))
  if (changesMembers) actions.push(...new Array<Action>(4 + membership.integer(12)).fill(changeMembers))
  for (let step = 0; step < steps; step++) {
    if (random.chance(0.2)) cluster.advance(random.pick(pace))
    random.pick(actions)(random, cluster)
    while (cluster.network.length > maxMessages) cluster.network.splice(random.integer(cluster.network.length), 1)
  }
  // One disk may stay full, because another node has room to lead. But the other node may be about to leave the
  // cluster.
  const full = !changesMembers && cluster.voters.length > 1 && random.chance(0.3) ? random.pick(cluster.voters) : null
  heal(cluster, full)
  const highestTerm = Math.max(...[...cluster.nodes.values()].map((node) => node.raft.currentTerm))
  const { committedIndex, truncations, compactions, installs, leases: held, changes, earlyCommits } = cluster.invariants
  return {
    committed: committedIndex,
    highestTerm,
    truncations,
    compactions,
    installs,
    leases: held,
    changes,
    earlyCommits,
    ...counts,
  }
}

const nodeIds: readonly NodeId[] = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6']

/** In half of the runs most nodes use leases, and their clocks drift by up to the allowed limit. */
function drawLeases(random: Random) {
  if (random.chance(0.5)) return null
  const maxClockDriftPpm = random.pick([500, 20_000, 100_000])
  const drift = maxClockDriftPpm / 1_000_000
  const rate = () => 1 + drift * random.pick([-1, 0, 1, 2 * random.next() - 1])
  const options: Partial<RaftOptions> = { promisedMs: testTimings.electionTimeoutMinMs, maxClockDriftPpm }
  const leaseReads = () => ({ leaseReads: random.chance(0.85) })
  return {
    options,
    optionsOf: Object.fromEntries(nodeIds.map((id) => [id, leaseReads()])),
    clockRates: Object.fromEntries(nodeIds.map((id) => [id, rate()])),
  }
}

/** The actions from which each step picks one. An action that is listed more often is more likely. */
function drawMix(random: Random, counts: { crashes: number }): Action[] {
  const rare: Action[] = [
    duplicate,
    drop,
    cutOneLink,
    isolateOne,
    (_, cluster) => cluster.heal(),
    (_, cluster) => cluster.heal(),
    (r, cluster) => {
      counts.crashes++
      crashOrRestart(r, cluster)
    },
    transfer,
    peerDown,
    peerUp,
    holdSaves,
    timeOut,
    failSnapshot,
    fillStorage,
  ]
  const mix: Action[] = []
  for (const action of rare) {
    for (let n = random.integer(3); n > 0; n--) mix.push(action)
  }
  for (let n = 0; n < 10; n++) mix.push(tick, tick, ...new Array<Action>(9).fill(deliver), save, save, propose)
  for (let n = random.integer(12); n > 0; n--) mix.push(snapshot, arrive)
  for (let n = random.integer(6); n > 0; n--) mix.push(arrive, arriveUnasked)
  mix.push(
    timeOut,
    burst,
    burst,
    burst,
    burst,
    announceCommit,
    announceCommit,
    read,
    read,
    read,
    load,
    load,
    load,
    load,
  )
  return mix
}

function anyAlive(random: Random, cluster: Cluster): TestNode | null {
  const alive = [...cluster.nodes.values()].filter((node) => node.alive)
  return alive.length === 0 ? null : random.pick(alive)
}

function tick(random: Random, cluster: Cluster): void {
  const node = anyAlive(random, cluster)
  if (node !== null) cluster.tick(node.id)
}

/**
 * Delivers mostly in order. Sometimes it leaves the work in the core, as when several inputs share a turn of the event
 * loop.
 */
function deliver(random: Random, cluster: Cluster): void {
  if (cluster.network.length === 0) return
  const at = random.chance(0.7) ? 0 : random.integer(cluster.network.length)
  const [message] = cluster.network.splice(at, 1)
  if (message !== undefined) cluster.deliver(message, random.chance(0.8))
}

/** Delivers many messages without a fault, so that the next fault hits a working cluster. */
function burst(random: Random, cluster: Cluster): void {
  for (let n = 10 + random.integer(30); n > 0; n--) {
    const message = cluster.network.shift()
    if (message !== undefined) cluster.deliver(message)
    else if (random.chance(0.8)) save(random, cluster)
    else arrive(random, cluster)
  }
}

function duplicate(random: Random, cluster: Cluster): void {
  if (cluster.network.length > 0) cluster.network.push(random.pick(cluster.network))
}

function drop(random: Random, cluster: Cluster): void {
  if (cluster.network.length > 0) cluster.network.splice(random.integer(cluster.network.length), 1)
}

function propose(random: Random, cluster: Cluster): void {
  const leaders = [...cluster.nodes.values()].filter((node) => node.alive && node.role === 'leader')
  const node = leaders.length > 0 && random.chance(0.9) ? random.pick(leaders) : anyAlive(random, cluster)
  if (node === null) return
  const forwardedBy = random.chance(0.3) ? random.pick(cluster.voters) : undefined
  cluster.propose(node.id, 1 + random.integer(3), forwardedBy)
}

function announceCommit(_: Random, cluster: Cluster): void {
  cluster.leader()?.tick()
  cluster.collect()
}

function read(random: Random, cluster: Cluster): void {
  const node = anyAlive(random, cluster)
  if (node !== null) cluster.read(node.id)
}

function save(random: Random, cluster: Cluster): void {
  const node = anyAlive(random, cluster)
  node?.completeSave(random.chance(0.8))
  cluster.collect()
}

function holdSaves(random: Random, cluster: Cluster): void {
  const node = anyAlive(random, cluster)
  if (node !== null) node.holdSaves = random.chance(0.5)
}

function load(random: Random, cluster: Cluster): void {
  anyAlive(random, cluster)?.completeLoad()
  cluster.collect()
}

/**
 * A snapshot begins in one step and is durable in a later one. It covers all committed entries, or fewer if the applier
 * lags.
 */
function snapshot(random: Random, cluster: Cluster): void {
  const node = anyAlive(random, cluster)
  if (node === null) return
  if (node.snapshotting !== null) {
    node.completeSnapshot({ drain: random.chance(0.8) })
  } else {
    const { commitIndex, snapshot: newest } = node.raft
    const newEntries = commitIndex - (newest?.lastIncluded.index ?? 0)
    if (newEntries > 0) node.beginSnapshot(random.chance(0.5) ? commitIndex : commitIndex - random.integer(newEntries))
  }
  cluster.collect()
}

/** Sends a snapshot from a leader to a node that did not need one. The snapshot may overtake other messages. */
function arriveUnasked(random: Random, cluster: Cluster): void {
  const leaders = [...cluster.nodes.values()].filter((node) => node.alive && node.role === 'leader')
  if (leaders.length === 0) return
  const leader = random.pick(leaders)
  const to = random.pick([...cluster.nodes.keys()])
  if (random.chance(0.5)) leader.takeSnapshot()
  const { id: from, raft, disk } = leader
  if (to === from || leader.role !== 'leader' || disk.snapshot === null) return
  const message = { type: 'InstallSnapshot', from, to, term: raft.currentTerm, snapshot: disk.snapshot } as const
  if (random.chance(0.5)) cluster.network.push(message)
  else cluster.deliver(message, random.chance(0.8))
}

/** Completes a snapshot transfer, possibly a second time. The network may delay or lose the message. */
function arrive(random: Random, cluster: Cluster): void {
  const node = senderOfSnapshot(random, cluster)
  if (node !== null) cluster.arrive(node.id, random.pick([...node.transfers.keys()]))
}

function failSnapshot(random: Random, cluster: Cluster): void {
  const node = senderOfSnapshot(random, cluster)
  node?.failSnapshot(random.pick([...node.transfers.keys()]))
  cluster.collect()
}

function senderOfSnapshot(random: Random, cluster: Cluster): TestNode | null {
  const senders = [...cluster.nodes.values()].filter((node) => node.alive && node.transfers.size > 0)
  return senders.length === 0 ? null : random.pick(senders)
}

function fillStorage(random: Random, cluster: Cluster): void {
  anyAlive(random, cluster)?.storage(random.chance(0.4))
  cluster.collect()
}

function transfer(random: Random, cluster: Cluster): void {
  const to = random.chance(0.5) ? null : random.pick(cluster.voters)
  cluster.leader()?.step({ type: 'transferLeadership', to })
  cluster.collect()
}

function peerDown(random: Random, cluster: Cluster): void {
  const node = anyAlive(random, cluster)
  node?.step({ type: 'peerDown', id: random.chance(0.7) ? (node.raft.leader ?? 'n1') : random.pick(cluster.voters) })
  cluster.collect()
}

function peerUp(random: Random, cluster: Cluster): void {
  const node = cluster.leader() ?? anyAlive(random, cluster)
  node?.step({ type: 'peerUp', id: random.pick([...cluster.nodes.keys()]) })
  cluster.collect()
}

function cutOneLink(random: Random, cluster: Cluster): void {
  cluster.cut(random.pick([...cluster.nodes.keys()]), random.pick([...cluster.nodes.keys()]))
}

/**
 * Asks a node that takes itself for the leader. Replaced and removed nodes keep running, as if no node had told them.
 */
function changeMembers(random: Random, cluster: Cluster): void {
  const leaders = [...cluster.nodes.values()].filter((node) => node.alive && node.role === 'leader')
  if (leaders.length === 0) return
  const leader = random.pick(leaders)
  const { id } = random.pick(leader.raft.log.configuration.configuration.members)
  const change = drawChange(random, cluster, id)
  if (change === null) return
  const force = random.chance(0.3)
  if (leader.change(change, { dryRun: true, force }) !== null) return
  if (change.kind === 'add') cluster.start(change.member.id)
  leader.change(change, { force })
  cluster.collect()
}

const maxNodes = 12

function drawChange(random: Random, { nodes }: Cluster, id: NodeId): MemberChange | null {
  const kind = random.pick(['add', 'replace', 'remove', 'promote', 'demote', 'move'] as const)
  if (kind === 'move') return { kind, id, peerAddress: `moved-${random.integer(1000)}:1` }
  if (kind !== 'add' && kind !== 'replace') return { kind, id }
  if (nodes.size >= maxNodes) return null
  const newId = kind === 'add' ? `n${nodes.size + 1}` : `${nodeName(id)}~${nodes.size + 1}`
  const role = random.chance(0.8) ? 'joining' : 'learner'
  return { kind: 'add', member: { id: newId, peerAddress: `${newId}:1`, role } }
}

function isolateOne(random: Random, cluster: Cluster): void {
  cluster.isolate(random.chance(0.5) ? (cluster.leader()?.id ?? 'n1') : random.pick([...cluster.nodes.keys()]))
}

function crashOrRestart(random: Random, cluster: Cluster): void {
  const node = random.pick([...cluster.nodes.values()])
  if (node.alive) cluster.crash(node.id, random.chance(0.3) ? random.next() : 0)
  else cluster.restart(node.id)
}

/**
 * Cuts the links from the leader to the others. They do all they can to replace the leader while it may still hold its
 * lease.
 */
function usurp(random: Random, cluster: Cluster): void {
  burst(random, cluster)
  const old = cluster.leader()
  if (old === null) return
  const others = cluster.voters.filter((id) => id !== old.id)
  cluster.advance(testTimings.heartbeatIntervalMs * 1.2)
  cluster.tick(old.id)
  if (random.chance(0.3)) transfer(random, cluster)
  deliverAll(cluster, ({ from }) => from === old.id)
  if (random.chance(0.5)) deliverAll(cluster, ({ to }) => to === old.id)
  for (const id of others) {
    cluster.cut(old.id, id)
    const node = cluster.node(id)
    if (random.chance(0.3)) {
      cluster.crash(id)
      cluster.restart(id, random.chance(0.3) ? { leaseReads: random.chance(0.5) } : {})
    } else if (node.alive && random.chance(0.8)) node.step({ type: 'peerDown', id: old.id })
  }
  cluster.collect()
  // Answers to the old leader arrive late.
  cluster.advance(random.pick([0, random.integer(testTimings.electionTimeoutMinMs)]))
  deliverAll(cluster, ({ to }) => to === old.id)
  for (let n = random.integer(40); n > 0; n--) {
    cluster.advance(random.pick([0, 5, 20, 100]))
    cluster.tick(...others.filter(() => random.chance(0.7)))
    for (let hops = random.integer(6); hops > 0; hops--) {
      deliverAll(cluster, ({ from, to }) => from !== old.id && to !== old.id)
      for (const id of others) if (random.chance(0.8)) cluster.node(id).completeSave()
      cluster.collect()
    }
    const heir = cluster.leader()
    if (heir !== null && heir !== old && random.chance(0.5)) cluster.propose(heir.id)
  }
  if (random.chance(0.7)) cluster.heal()
}

/** Delivers the messages that are in the network now, but not the answers to them. */
function deliverAll(cluster: Cluster, isMeant: (message: Received) => boolean): void {
  const meant = cluster.network.filter(isMeant)
  cluster.network = cluster.network.filter((message) => !meant.includes(message))
  for (const message of meant) cluster.deliver(message)
}

/** Lets every election timeout pass, and then one node ticks first. */
function timeOut(random: Random, cluster: Cluster): void {
  cluster.advance(2000)
  tick(random, cluster)
  burst(random, cluster)
}

function heal(cluster: Cluster, full: NodeId | null): void {
  cluster.heal()
  for (const node of cluster.nodes.values()) {
    if (!node.alive) cluster.restart(node.id)
    node.holdSaves = false
    node.drain()
    node.completeSaves()
    node.storage(node.id === full)
  }
  const isSettled = () => {
    const leader = cluster.leader()
    if (leader === null) return false
    const { commitIndex, log } = leader.raft
    const { members } = log.configuration.configuration
    return (
      commitIndex === log.lastIndex &&
      members.every(({ id, role }) => role !== 'joining' && cluster.node(id).raft.commitIndex === commitIndex)
    )
  }
  runUntil(cluster, isSettled, 'to elect a leader and agree on everything')
  const leader = cluster.leader()
  assert(leader !== null)
  const before = leader.raft.commitIndex
  // A leadership transfer from the fault phase may still refuse the first proposal.
  runUntil(
    cluster,
    () => {
      const now = cluster.leader()
      if (now !== null && now.raft.commitIndex === before) cluster.propose(now.id)
      return (now?.raft.commitIndex ?? 0) > before
    },
    'to commit another command',
  )
  runUntil(cluster, isSettled, 'to tell every node of the commit')
  for (const { id } of leader.raft.log.configuration.configuration.members) {
    const node = cluster.node(id)
    let readId = cluster.read(node.id)
    const answered = () => {
      const outcome = node.reads.find((one) => one.readId === readId)
      // Leadership may still move to a node with room, so a refused read is repeated.
      if (outcome?.index === null) readId = cluster.read(node.id)
      return outcome !== undefined && outcome.index !== null
    }
    runUntil(cluster, answered, `to answer a read on ${node.id}`)
  }
}

function runUntil(cluster: Cluster, condition: () => boolean, what: string): void {
  for (let waitedMs = 0; waitedMs < 30_000; waitedMs += 50) {
    if (condition()) return
    cluster.run(50)
  }
  const states = [...cluster.nodes.values()].map(
    ({ id, raft }) =>
      `${id}: ${raft.role.name} in ${raft.currentTerm}, commit ${raft.commitIndex} of ${raft.log.lastIndex}`,
  )
  assert.fail(`The cluster failed ${what} within 30 s after the faults; ${states.join('; ')}`)
}
