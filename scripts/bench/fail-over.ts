// How long clients wait for a write after the leader was killed, after it was stopped for a restart, and after all
// nodes were started.

import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../test/until.ts'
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
  ['all started', startAll],
])

export async function measureFailOver(systems: readonly System[], rounds: number): Promise<Measurement[]> {
  const clusters: Cluster[] = []
  try {
    // Leave out the floor, which has no elections. It is the only system without reads.
    for (const system of systems.filter(({ requests }) => requests.reads !== undefined)) {
      clusters.push(await Cluster.start(system))
    }
    return await measureInTurn(clusters, cases, rounds, async (cluster, measure) => {
      await pause(restMs)
      return await measure(cluster)
    })
  } finally {
    for (const cluster of clusters) cluster.close()
  }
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
async function startAll(cluster: Cluster): Promise<Figures> {
  await Promise.all(cluster.nodes.map((node) => cluster.stop(node, 'SIGKILL')))
  for (const node of cluster.nodes) cluster.start(node)
  for (const node of cluster.nodes) await until(`${node.name} of ${cluster.name}`, () => connects(node.apiPort))
  return { 'first write ms': await firstWriteMs(cluster, cluster.nodes[0]) }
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
