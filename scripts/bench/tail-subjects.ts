// The clusters that tail.ts measures: a store of keys, or a machine with an instance on every node.

import { randomBytes, randomInt } from 'node:crypto'
import { project } from '../build/compile.ts'
import { freePorts } from '../harness/ports.ts'
import { until } from '../harness/until.ts'
import { Cluster } from './cluster.ts'
import { accepts, ask, http } from './connection.ts'
import { ConnectionPool } from './connection-pool.ts'
import { operationTimeoutMs, operatorOf, takeSnapshot } from './operators.ts'
import { Program } from './program.ts'
import type { WebMachine } from './programs/web-machine.ts'
import type { Own } from './scope.ts'
import type { Node, System } from './systems.ts'

export interface Subject {
  readonly name: string
  readonly cluster: Cluster
  /** The application beside each node, which gets the writes. Empty for a store, whose nodes get them. */
  readonly instances: ReadonlyMap<Node, { readonly port: number; readonly pid: number }>
  /** Text of a small write. */
  readonly request: () => string
}

/**
 * The only change to the default settings. All clusters would compare their stores at the same moment, every five
 * minutes, so those that wait would take the cores from the one that is measured.
 */
const withoutStoreComparisons = { COMPARE_STORES_MS: '86400000' }
/** etcd allows 128 operations in a transaction. */
const keysPerTransaction = 125
/** The default of MAX_LOG_ENTRIES. */
const keptEntries = 10_000
const rowsPerMegabyte = 4000

export function portOf({ instances }: Subject, node: Node): number {
  return instances.get(node)?.port ?? node.apiPort
}

/** Each key has 1,000 random characters. */
export async function startStore(own: Own, system: System, megabytes: number): Promise<Subject> {
  const cluster = own(await Cluster.prepare(system, withoutStoreComparisons))
  for (const node of cluster.nodes) cluster.start(node)
  const write = cluster.request('keys')
  const subject = { name: system.name, cluster, instances: new Map(), request: () => write(randomInt(1000), 102) }
  await writeThroughEachNode(subject)
  if (megabytes === 0) return subject

  const { apiPort } = await cluster.leader()
  const keys = megabytes * 1000
  let filled = 0
  const nextItem = () => ({ key: `large/${filled++}`, value: randomBytes(750).toString('base64') })
  const transaction = () => operatorOf(cluster).transaction(Array.from({ length: keysPerTransaction }, nextItem))
  await fill(apiPort, transaction, { count: keys / keysPerTransaction, clients: 3 })
  // Small writes push the keys out of a sidecar's log. Otherwise only the first rejoin might replay the log.
  await fill(apiPort, subject.request, { count: Math.min(keys, keptEntries), clients: 64 })
  // A node that rejoins is asked for this key.
  await ask(apiPort, write(0, 102), operationTimeoutMs)
  await takeFirstSnapshots(subject)
  return subject
}

/** The instances use the library of the system's own checkout. */
export async function startMachine(own: Own, system: System, megabytes: number): Promise<Subject> {
  const cluster = own(await Cluster.prepare(system, withoutStoreComparisons))
  const instances = new Map<Node, { port: number; pid: number; program: Program<WebMachine> }>()
  for (const node of cluster.nodes) {
    const [hooksPort = 0, port = 0] = await freePorts(2)
    const args = [system.checkout ?? project, node.apiPort, hooksPort, port]
    const program = own(await Program.start<WebMachine>('web-machine', args, system))
    await program.call('listen', null)
    instances.set(node, { port, pid: program.pid, program })
    cluster.start(node, { APP_URL: `http://127.0.0.1:${hooksPort}/raft` })
  }
  const rows = megabytes * rowsPerMegabyte
  await instances.get(await cluster.leader())?.program.call('fill', rows)
  const subject = { name: system.name, cluster, instances, request: () => http('POST', `/${randomInt(rows)}`) }
  await takeFirstSnapshots(subject)
  return subject
}

/** Repeats a request that fails, because a regular snapshot under full load can stall the nodes for seconds. */
async function fill(port: number, next: () => string, { count, clients }: { count: number; clients: number }) {
  const pool = new ConnectionPool(port)
  let sent = 0
  const run = async () => {
    while (sent++ < count) {
      const request = next()
      await until('the store to accept more keys', () =>
        pool.send(request).then(
          () => true,
          () => false,
        ),
      )
    }
  }
  await Promise.all(Array.from({ length: clients }, run)).finally(() => pool.close())
}

/** The first round then has an old snapshot to replace, as the later rounds do. */
async function takeFirstSnapshots(subject: Subject): Promise<void> {
  const { cluster } = subject
  await writeThroughEachNode(subject)
  if (cluster.system.requests.snapshot !== undefined)
    await Promise.all(cluster.nodes.map((node) => takeSnapshot(cluster, node)))
}

async function writeThroughEachNode(subject: Subject): Promise<void> {
  for (const node of subject.cluster.nodes)
    await until(`${node.name} of ${subject.name} to write`, () => accepts(portOf(subject, node), subject.request()))
}
