// An old copy of a data directory forks a cluster of real processes. The tests take the two ways out that
// docs/reference/problems.md describes.

import assert from 'node:assert/strict'
import { cp, lstat, rename } from 'node:fs/promises'
import { afterEach, test } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { soakTest } from '../../../../tools/variants.ts'

// The cluster replaces a lost member after 30 times the election timeout.
const timings = { ELECTION_TIMEOUT_MIN_MS: '300', ELECTION_TIMEOUT_MAX_MS: '600', HEARTBEAT_INTERVAL_MS: '100' }

let cluster: ClusterProcesses
afterEach(() => cluster.close())

/** The status of the answer, or 0 without one. */
async function call({ apiUrl }: SidecarProcess, key: string, request: RequestInit = {}): Promise<number> {
  const response = await fetch(`${apiUrl}/v1/kv/${key}?timeout=2s`, request).catch(() => null)
  return response?.status ?? 0
}

async function write(node: SidecarProcess, key: string): Promise<void> {
  await until(`${node.id} to write ${key}`, async () => (await call(node, key, { method: 'PUT', body: key })) === 200)
}

async function succeeds(node: SidecarProcess, ...words: string[]): Promise<string> {
  const { exitCode, out, error } = await command(node, ...words)
  assert.equal(exitCode, 0, error)
  return out
}

const stop = (...nodes: SidecarProcess[]) => Promise.all(nodes.map(({ id }) => cluster.kill(id, 'SIGTERM')))

/** Afterwards only `holder` has the key `of-holder`, and only the two others have `of-majority`. */
async function fork({ repeatsTerm }: { readonly repeatsTerm: boolean }) {
  cluster = await ClusterProcesses.start({ size: 3, env: () => ({ ...timings, MAX_LOG_ENTRIES: '0' }) })
  await cluster.serve()
  const holder = await cluster.leader()
  const majority = cluster.sidecars.filter((node) => node !== holder)
  const [copied, absent] = majority as [SidecarProcess, SidecarProcess]
  for (const node of majority) await write(node, 'shared')
  await stop(absent)
  const filter = async (path: string) => !(await lstat(path)).isSocket()
  cluster.signal(copied.id, 'SIGSTOP')
  await cp(copied.dataDir, `${copied.dataDir}.copy`, { recursive: true, filter })
  cluster.signal(copied.id, 'SIGCONT')
  if (repeatsTerm) {
    await cluster.kill(holder.id)
    cluster.start(holder.id)
  }
  await write(holder, 'of-holder')
  await cluster.kill(copied.id)
  await stop(holder)
  await rename(copied.dataDir, `${copied.dataDir}.gone`)
  await rename(`${copied.dataDir}.copy`, copied.dataDir)
  for (const { id } of majority) cluster.start(id)
  for (const node of majority) await write(node, 'of-majority')
  // After this restart, only the snapshots tell the majority's first terms.
  for (const node of majority) await succeeds(node, 'snapshot')
  await stop(...majority)
  for (const { id } of majority) cluster.start(id)
  await write(absent, 'of-majority')
  cluster.start(holder.id)
  for (const node of cluster.sidecars) await reportsFork(node, node !== holder)
  await write(copied, 'of-majority')
  assert.equal(await call(holder, 'of-holder'), 503)
  return { holder, majority }
}

async function reportsFork({ id, apiUrl }: SidecarProcess, acceptsWrites: boolean): Promise<void> {
  const { what } = await until(`${id} to report the fork`, async () => {
    const status = await cluster.status(id)
    const worst = status?.problems[0]
    return worst?.name === 'history-forked' && status?.acceptsWrites === acceptsWrites ? worst : null
  })
  assert.match(what, /at entry \d+/)
  const metrics = await (await fetch(`${apiUrl}/metrics`)).text()
  assert.match(metrics, /^raft_sidecar_problem\{name="history-forked",severity="critical",member=""\} 1$/m)
}

async function assertHealed(keys: { readonly kept: string; readonly lost: string }): Promise<void> {
  for (const node of cluster.sidecars) {
    await write(node, 'healed')
    for (const [key, status] of Object.entries({ shared: 200, [keys.kept]: 200, [keys.lost]: 404 }))
      await until(`${node.id} to answer ${status} for ${key}`, async () => (await call(node, key)) === status)
    await until(`the alarm of ${node.id} to end`, async () => {
      const status = await cluster.status(node.id)
      return status?.problems.every(({ severity }) => severity !== 'critical') ?? false
    })
  }
}

test('after a fork, the majority continues, and the other node shows its writes and joins again', async () => {
  const { holder } = await fork({ repeatsTerm: false })
  await stop(holder)
  const { oldDirectory } = JSON.parse(await succeeds(holder, 'reset', '--json'))
  assert.match(await succeeds(holder, 'log', 'dump', oldDirectory), /of-holder/)
  cluster.start(holder.id)
  await assertHealed({ kept: 'of-majority', lost: 'of-holder' })
})

soakTest('after a term was used twice, the cluster continues from the node that has the lost writes', async () => {
  const { holder, majority } = await fork({ repeatsTerm: true })
  await stop(...majority)
  for (const node of majority) await succeeds(node, 'reset')
  await stop(holder)
  await succeeds(holder, 'recover', holder.dataDir, '--replace', '--accept-loss')
  cluster.start(holder.id)
  await write(holder, 'recovered')
  for (const { id } of majority) cluster.start(id)
  await assertHealed({ kept: 'of-holder', lost: 'of-majority' })
})
