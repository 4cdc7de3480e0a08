// How long an empty node takes to join after many writes, and then to restart. It recovers from a long log, or from a
// snapshot of a large store.

import { memoryMiB } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { ask } from './connection.ts'
import { Load } from './load.ts'
import { type Figures, type Measurement, measureInTurn } from './rounds.ts'
import { perRequest, type System } from './systems.ts'

const never = '100000000'
const snapshotTimeoutMs = 600_000

/**
 * What the nodes have before the measurement: `log` keeps every entry, and `snapshots` replaces the log by a snapshot.
 */
const histories = {
  log: {
    kind: 'batches',
    bytes: 128,
    keys: 10_000,
    env: { SNAPSHOT_THRESHOLD: never, MAX_LOG_ENTRIES: never, ETCD_SNAPSHOT_COUNT: never },
  },
  snapshots: {
    kind: 'keys',
    bytes: 1024,
    keys: Number.POSITIVE_INFINITY,
    env: { SNAPSHOT_THRESHOLD: never, MAX_LOG_ENTRIES: '1000', SNAPSHOT_SEND_RATE: '1GiB' },
  },
} as const

export async function measureRecovery(
  systems: readonly System[],
  history: keyof typeof histories,
  writes: number,
  rounds: number,
): Promise<Measurement[]> {
  const needed = history === 'snapshots' ? 'snapshot' : 'reads'
  const able = systems.filter(({ requests }) => requests[needed] !== undefined)
  return await measureInTurn(able, new Map([[history, history]]), rounds, async (system) => {
    const cluster = await Cluster.prepare(system, histories[history].env)
    try {
      return await recover(cluster, history, writes)
    } finally {
      cluster.close()
    }
  })
}

async function recover(cluster: Cluster, history: keyof typeof histories, writes: number): Promise<Figures> {
  const { kind, bytes, keys } = histories[history]
  const [first, second, joining] = cluster.nodes
  cluster.start(first)
  cluster.start(second)
  const leader = await cluster.leader()
  const filling = new Load(leader.apiPort, 64, cluster.requests(kind, keys, bytes), writes / perRequest(kind))
  await filling.end()
  const perSecond = filling.served().perSecond * perRequest(kind)

  const others = new Load(leader.apiPort, 8, cluster.requests('keys', 100, 128))
  const snapshot: Record<string, number> = {}
  if (history === 'snapshots') {
    const request = cluster.request('snapshot')(0, 0)
    snapshot['snapshot s'] = await secondsOf(() => ask(leader.apiPort, request, snapshotTimeoutMs))
  }
  const joinS = await secondsOf(() => cluster.startAndCatchUp(joining))
  const { p99Ms } = others.served()
  await others.stop()
  await cluster.stop(joining, 'SIGKILL')
  const restartS = await secondsOf(() => cluster.startAndCatchUp(joining))
  return {
    'per second': perSecond,
    ...snapshot,
    'join s': joinS,
    'restart s': restartS,
    'p99 ms': p99Ms,
    'peak MiB': memoryMiB(cluster.pid(leader)).peak,
  }
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now()
  await work()
  return (performance.now() - startedMs) / 1000
}
