// Throughput, latency and CPU time per command under a closed-loop load. All systems run at the same time, and the load
// goes to one after another.

import { setTimeout as pause } from 'node:timers/promises'
import { cpuMs, memoryMiB } from '../harness/process-usage.ts'
import { until } from '../harness/until.ts'
import { Cluster } from './cluster.ts'
import { Interrupted } from './connection.ts'
import { Load, type Served } from './load.ts'
import { profile } from './profiles.ts'
import { type Figures, type Measurement, measureInTurn } from './rounds.ts'
import { type Kind, type Node, perRequest, type System } from './systems.ts'

export const loads = ['commands', 'keys', 'reads', 'batches'] as const satisfies readonly Kind[]

export interface ThroughputOptions {
  readonly kind: Kind
  readonly clients: readonly number[]
  readonly seconds: number
  readonly rounds: number
}

export const commandBytes = 128
export const keys = 10_000
/**
 * Commands that each system gets before the measurement, so that V8 has optimised the code. Until then, a command
 * takes much more CPU time.
 */
const warmUpCommands = 250_000
/** Time for new connections and for the work of the last load to settle before a measurement. */
const settleMs = 200

export async function measureThroughput(
  systems: readonly System[],
  options: ThroughputOptions,
): Promise<Measurement[]> {
  const { kind, clients, seconds, rounds } = options
  const clusters: Cluster[] = []
  try {
    for (const system of systems.filter(({ requests }) => requests[kind] !== undefined)) {
      const cluster = await Cluster.start(system)
      clusters.push(cluster)
      await send(cluster, 'keys', keys)
    }
    for (const cluster of clusters) await send(cluster, kind, warmUpCommands)
    const cases = new Map(clients.map((count) => [count === 1 ? '1 client' : `${count} clients`, count]))
    const loads = await measureInTurn(clusters, cases, rounds, (cluster, count) =>
      measureLoad(cluster, kind, count, seconds * 1000),
    )
    // One value per run: memory depends on the history of the process, so more rounds would not be independent.
    const memory = await measureInTurn(clusters, new Map([['memory', null]]), 1, memoryOf)
    for (const cluster of clusters) {
      for (const count of clients)
        await profile(cluster, `${kind} ${count}`, {}, (forMs) => measureLoad(cluster, kind, count, forMs))
    }
    return [...loads, ...memory]
  } finally {
    for (const cluster of clusters) cluster.close()
  }
}

/** Starts again when it is interrupted, because a busy machine may change its leader. */
export async function send(cluster: Cluster, kind: Kind, count: number): Promise<void> {
  await until(`${cluster.name} to take ${count} commands without an interruption`, async () => {
    const { apiPort } = await cluster.leader()
    const load = new Load(apiPort, 64, cluster.requests(kind, keys, commandBytes), count / perRequest(kind))
    try {
      await load.end()
      return true
    } catch (error) {
      if (!(error instanceof Interrupted)) throw error
      await load.stop().catch(() => {})
      return false
    }
  })
}

export async function measureLoad(cluster: Cluster, kind: Kind, clients: number, forMs: number): Promise<Figures> {
  const leader = await cluster.leader()
  const load = new Load(leader.apiPort, clients, cluster.requests(kind, keys, commandBytes))
  await pause(settleMs)
  const before = byRole(cluster, leader, cpuMs)
  load.begin()
  await pause(forMs)
  const { requests, perSecond, p50Ms, p99Ms } = load.served()
  const after = byRole(cluster, leader, cpuMs)
  await load.stop()
  if ((await cluster.leader()) !== leader) throw new Interrupted('The leader changed')
  const commands = requests * perRequest(kind)
  const cpuUs = (spentMs: number) => (spentMs * 1000) / commands
  return {
    'per second': perSecond * perRequest(kind),
    'p50 ms': p50Ms,
    'p99 ms': p99Ms,
    'leader µs': cpuUs(after.leader - before.leader),
    'follower µs': cpuUs(after.follower - before.follower),
  }
}

/** Runs a load that the processes `clients` make, and that was set up for this leader. */
export async function measureCalls(
  cluster: Cluster,
  leader: Node,
  clients: readonly number[],
  run: () => Promise<Served>,
): Promise<Figures> {
  const spentMs = () => ({
    ...byRole(cluster, leader, cpuMs),
    client: clients.reduce((sum, pid) => sum + cpuMs(pid), 0),
  })
  await pause(settleMs)
  const before = spentMs()
  const { requests, perSecond, p50Ms, p99Ms } = await run()
  const after = spentMs()
  if ((await cluster.leader()) !== leader) throw new Interrupted('The leader changed')
  const cpuUs = (role: keyof typeof after) => ((after[role] - before[role]) * 1000) / requests
  return {
    'per second': perSecond,
    'p50 ms': p50Ms,
    'p99 ms': p99Ms,
    'client µs': cpuUs('client'),
    'leader µs': cpuUs('leader'),
    'follower µs': cpuUs('follower'),
  }
}

export async function memoryOf(cluster: Cluster): Promise<Figures> {
  const { leader, follower } = byRole(cluster, await cluster.leader(), (pid) => memoryMiB(pid).now)
  return { 'leader MiB': leader, 'follower MiB': follower, 'peak MiB': cluster.largestMiB('peak') }
}

/** A figure of the leader, and the mean of its followers. */
export function byRole(cluster: Cluster, leader: Node, of: (pid: number) => number) {
  const followers = cluster.nodes.filter((node) => node !== leader).map((node) => of(cluster.pid(node)))
  return {
    leader: of(cluster.pid(leader)),
    follower: followers.reduce((sum, figure) => sum + figure, 0) / followers.length,
  }
}
