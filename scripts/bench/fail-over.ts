// How long clients wait for a write after the leader was killed, stopped for a restart, paused or cut off, and after
// all nodes were started.

import { setTimeout as pause } from 'node:timers/promises'
import { pretendBoot } from '../harness/boot.ts'
import { type Cut, Network } from '../harness/network.ts'
import { freePorts } from '../harness/ports.ts'
import { until } from '../harness/until.ts'
import { Cluster } from './cluster.ts'
import { accepts, ask, Connection, connects, Interrupted } from './connection.ts'
import { type Figures, type Measurement, measureInTurn } from './rounds.ts'
import type { Node, System } from './systems.ts'

const limitMs = 60_000
/** Time in which the nodes become idle after a start. */
const restMs = 500

const cases: ReadonlyMap<string, (cluster: Cluster) => Promise<Figures>> = new Map([
  ['leader killed', killLeader],
  ['leader stopped', stopLeader],
  ['leader paused', pauseLeader],
  ['all started', (cluster) => startAll(cluster, false)],
  ['all booted', (cluster) => startAll(cluster, true)],
])

const cuts: ReadonlyMap<string, Cut['kind']> = new Map([
  ['leader isolated', 'isolated'],
  ['leader deaf', 'deaf'],
])

export async function measureFailOver(systems: readonly System[], rounds: number): Promise<Measurement[]> {
  // Leave out the floor, which has no elections. It is the only system without reads.
  const electing = systems.filter(({ requests }) => requests.reads !== undefined)
  const clusters: Cluster[] = []
  const network = new Network()
  try {
    for (const system of electing) clusters.push(await Cluster.start(system))
    const direct = await measureInTurn(clusters, cases, rounds, async (cluster, measure) => {
      await pause(restMs)
      return await measure(cluster)
    })
    // Cuts get their own clusters, because a relay would hide that a dead node refuses connections.
    for (const cluster of clusters.splice(0)) cluster.close()
    for (const system of electing) clusters.push(await startWithRelays(system, network))
    const relayed = await measureInTurn(clusters, cuts, rounds, async (cluster, kind) => {
      await pause(restMs)
      const cut = (leader: Node) => network.cut({ pid: cluster.pid(leader), port: leader.peerPort, kind })
      return await disturbLeader(cluster, cut, () => network.heal())
    })
    return [...direct, ...relayed]
  } finally {
    network.close()
    for (const cluster of clusters) cluster.close()
  }
}

async function startWithRelays(system: System, network: Network): Promise<Cluster> {
  const ports = await freePorts(3)
  const cluster = await Cluster.prepare({
    ...system,
    launch(node, nodes) {
      const { env, ...command } = system.launch(node, nodes)
      const address = `127.0.0.1:${ports[nodes.indexOf(node)]}`
      return { ...command, env: { ...env, PEER_LISTEN: address, ETCD_LISTEN_PEER_URLS: `http://${address}` } }
    },
  })
  for (const [i, node] of cluster.nodes.entries()) await network.relay(node.peerPort, ports[i] ?? 0)
  for (const node of cluster.nodes) cluster.start(node)
  return cluster
}

function pauseLeader(cluster: Cluster): Promise<Figures> {
  const send = (signal: NodeJS.Signals) => (leader: Node) => process.kill(cluster.pid(leader), signal)
  return disturbLeader(cluster, send('SIGSTOP'), send('SIGCONT'))
}

/** The fault directly follows a write, so no part of a timeout has passed yet. */
async function disturbLeader(
  cluster: Cluster,
  begin: (leader: Node) => void,
  end: (leader: Node) => void,
): Promise<Figures> {
  for (const node of cluster.nodes) await firstWriteMs(cluster, node)
  const { leader, others } = await rolesOf(cluster)
  await firstWriteMs(cluster, others[0])
  begin(leader)
  const startedMs = performance.now()
  const write = cluster.request('keys')(0, 128)
  let gapMs = Number.POSITIVE_INFINITY
  // Writes overlap, because a system may never answer one that it has sent to the old leader.
  await until(`${cluster.name} to accept a write`, () => {
    void accepts(others[0].apiPort, write).then((isAccepted) => {
      if (isAccepted) gapMs = Math.min(gapMs, performance.now() - startedMs)
    })
    return Number.isFinite(gapMs)
  })
  end(leader)
  await firstWriteMs(cluster, leader)
  return { 'first write ms': gapMs }
}

async function killLeader(cluster: Cluster): Promise<Figures> {
  const { leader, others } = await rolesOf(cluster)
  const [survivor] = others
  const write = cluster.request('keys')(0, 128)
  await ask(survivor.apiPort, write)
  const killed = cluster.stop(leader, 'SIGKILL')
  const gapMs = await firstWriteMs(cluster, survivor)
  await killed
  await cluster.startAndCatchUp(leader)
  return { 'first write ms': gapMs }
}

/**
 * Clients of the other nodes write all the time. The next start is not measured, because it takes processor time from
 * the other nodes here.
 */
async function stopLeader(cluster: Cluster): Promise<Figures> {
  const { leader, others } = await rolesOf(cluster)
  const stop = { isOver: false }
  const clients = others.map((node) => writeDuring(stop, cluster, node))
  await pause(restMs)
  await cluster.stop(leader, 'SIGTERM')
  stop.isOver = true
  const seen = await Promise.all(clients)
  await cluster.startAndCatchUp(leader)
  return {
    'longest write ms': Math.max(...seen.map(({ longestMs }) => longestMs)),
    'failed writes': seen.reduce((sum, { failed }) => sum + failed, 0),
  }
}

/** The time begins when the last node accepts connections. */
async function startAll(cluster: Cluster, hasBooted: boolean): Promise<Figures> {
  await Promise.all(cluster.nodes.map((node) => cluster.stop(node, 'SIGKILL')))
  if (hasBooted) for (const { directory } of cluster.nodes) await pretendBoot(directory)
  for (const node of cluster.nodes) cluster.start(node)
  for (const node of cluster.nodes) await until(`${node.name} of ${cluster.name}`, () => connects(node.apiPort))
  const figures = { 'first write ms': await firstWriteMs(cluster, cluster.nodes[0]) }
  // A node saves within a second that it is confirmed. The next case must not begin before that.
  if (hasBooted) await pause(2 * restMs)
  return figures
}

async function rolesOf(cluster: Cluster): Promise<{ readonly leader: Node; readonly others: readonly [Node, Node] }> {
  const leader = await cluster.leader()
  const [first, second, third] = cluster.nodes
  return { leader, others: leader === first ? [second, third] : [first, leader === second ? third : second] }
}

async function firstWriteMs(cluster: Cluster, node: Node): Promise<number> {
  const write = cluster.request('keys')(0, 128)
  const startedMs = performance.now()
  while (!(await accepts(node.apiPort, write, 2_000))) {
    if (performance.now() - startedMs > limitMs) throw new Error(`${cluster.name} has accepted no write for a minute`)
    await pause(5)
  }
  return performance.now() - startedMs
}

async function writeDuring(stop: { readonly isOver: boolean }, cluster: Cluster, node: Node) {
  const write = cluster.request('keys')(0, 128)
  let connection = new Connection(node.apiPort)
  let longestMs = 0
  let failed = 0
  while (!stop.isOver) {
    const startedMs = performance.now()
    try {
      await connection.send(write)
    } catch (error) {
      if (!(error instanceof Interrupted)) throw error
      failed++
      connection.close()
      connection = new Connection(node.apiPort)
    }
    longestMs = Math.max(longestMs, performance.now() - startedMs)
  }
  connection.close()
  return { longestMs, failed }
}
