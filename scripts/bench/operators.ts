// What an operator does to a cluster of raft-sidecar or of etcd, with that system's own commands.

import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { until } from '../harness/until.ts'
import type { Cluster } from './cluster.ts'
import { accepts, ask, http } from './connection.ts'
import type { Node } from './systems.ts'

interface Operator {
  /** Text of a request that writes all these keys. */
  transaction(items: readonly { readonly key: string; readonly value: string }[]): string
  term(node: Node): Promise<number>
  backUp(node: Node, file: string): Promise<unknown>
  /** Empties a stopped node, and keeps its files aside. Returns the settings with which the node joins again. */
  reset(node: Node, leader: Node): Promise<Record<string, string>>
}

/** Only ends a backup, a snapshot or a rejoin that hangs. */
export const operationTimeoutMs = 600_000

export function operatorOf(cluster: Cluster): Operator {
  return cluster.system.checkout === undefined ? etcdOperator : sidecarOperator(cluster)
}

/** Runs `raft-sidecar` from the cluster's own checkout, with the settings of this node. */
export function runCommand({ system, nodes }: Cluster, node: Node, args: readonly string[]): Promise<string> {
  const { program, env } = system.launch(node, nodes)
  return run(program, [join(system.checkout ?? '', 'dist/main.js'), ...args], env)
}

export function takeSnapshot(cluster: Cluster, node: Node): Promise<unknown> {
  return ask(node.apiPort, cluster.request('snapshot')(0, 0), operationTimeoutMs)
}

/** Writes what earlier work left in the page cache, which would otherwise delay the syncs of a measurement. */
export function flushDisk({ directory }: Node): Promise<unknown> {
  return run('sync', ['-f', directory])
}

function sidecarOperator(cluster: Cluster): Operator {
  return {
    transaction(items) {
      const writes = items.map(({ key, value }) => ({ set: key, value }))
      return http('POST', '/v1/transactions', `{"then":${JSON.stringify(writes)}}`)
    },
    term: async (node) => (await askJson<{ term: number }>(node, '/v1/status')).term,
    backUp: (node, file) => runCommand(cluster, node, ['snapshot', file]),
    async reset(node, leader) {
      // Without the removal, the cluster waits a minute for the old node.
      await runCommand(cluster, leader, ['remove', node.name])
      await runCommand(cluster, node, ['reset'])
      return {}
    },
  }
}

const etcdOperator: Operator = {
  transaction(items) {
    const base64 = (text: string) => Buffer.from(text).toString('base64')
    const success = items.map(({ key, value }) => ({ requestPut: { key: base64(key), value: base64(value) } }))
    return http('POST', '/v3/kv/txn', JSON.stringify({ success }))
  },
  term: async (node) => Number((await askJson<{ raftTerm: string }>(node, '/v3/maintenance/status', 'POST')).raftTerm),
  backUp: ({ apiPort }, file) => run('etcdctl', ['--endpoints', `127.0.0.1:${apiPort}`, 'snapshot', 'save', file]),
  async reset(node, leader) {
    // etcd refuses a change until its members have been connected for five seconds.
    const change = (verb: string, body: object) =>
      until(`etcd to ${verb} ${node.name}`, () =>
        accepts(leader.apiPort, http('POST', `/v3/cluster/member/${verb}`, JSON.stringify(body))),
      )
    const list = await askJson<{ members: { name: string; ID: string }[] }>(leader, '/v3/cluster/member/list', 'POST')
    await change('remove', { ID: list.members.find(({ name }) => name === node.name)?.ID })
    renameSync(node.directory, `${node.directory}-old-${randomUUID()}`)
    await change('add', { peerURLs: [`http://127.0.0.1:${node.peerPort}`] })
    return { ETCD_INITIAL_CLUSTER_STATE: 'existing' }
  },
}

async function askJson<Answer>({ name, apiPort }: Node, path: string, method = 'GET'): Promise<Answer> {
  const response = await fetch(`http://127.0.0.1:${apiPort}${path}`, { method })
  if (!response.ok) throw new Error(`Cannot get ${path} from ${name}: ${await response.text()}`)
  return (await response.json()) as Answer
}

async function run(program: string, args: readonly string[], env: Record<string, string> = {}): Promise<string> {
  const options = { env: { PATH: process.env.PATH, ...env }, timeout: operationTimeoutMs }
  return (await promisify(execFile)(program, args, options)).stdout
}
