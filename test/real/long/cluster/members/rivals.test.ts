// Machines that were moved, reverted or recovered twice, as real processes. At most one cluster accepts writes, and
// following the advice heals the rest.

import assert from 'node:assert/strict'
import { cp, rename } from 'node:fs/promises'
import { afterEach, test } from 'node:test'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { ClusterProcesses, type SidecarProcess, type Status } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { soakTest } from '../../../../tools/variants.ts'

// The cluster replaces a lost member after 30 times the election timeout.
const timings = { ELECTION_TIMEOUT_MIN_MS: '300', ELECTION_TIMEOUT_MAX_MS: '600', HEARTBEAT_INTERVAL_MS: '100' }
const env = () => timings

let cluster: ClusterProcesses
afterEach(() => cluster.close())

/** The status of the write, or 0 without an answer. */
async function put({ apiUrl }: SidecarProcess, key: string): Promise<number> {
  const response = await fetch(`${apiUrl}/v1/kv/${key}?timeout=3s`, { method: 'PUT', body: key }).catch(() => null)
  return response?.status ?? 0
}

async function accepts(node: SidecarProcess, key: string): Promise<void> {
  await until(`${node.id} to accept a write`, async () => (await put(node, key)) === 200)
}

async function shows(id: string, what: string, holds: (status: Status) => boolean): Promise<void> {
  await until(`${id} to show ${what}`, async () => {
    const status = await cluster.status(id)
    return status !== null && holds(status)
  })
}

/** As the messages advise. */
async function rejoin({ id, dataDir }: SidecarProcess): Promise<void> {
  await cluster.kill(id, 'SIGTERM')
  await rename(dataDir, `${dataDir}.old`)
  cluster.start(id)
}

async function recoverAlone({ id, dataDir }: SidecarProcess): Promise<void> {
  await cluster.kill(id, 'SIGTERM')
  const survivor = `${dataDir}.survivor`
  await rename(dataDir, survivor)
  const done = await command(cluster.get(id), 'recover', survivor, dataDir, '--accept-loss')
  assert.equal(done.exitCode, 0, done.error)
}

test('nodes whose addresses have all changed find each other through MEMBERS, and the log records the addresses', async () => {
  cluster = await ClusterProcesses.start({ size: 3, env })
  await cluster.serve()
  await accepts(cluster.get('n1'), 'before')
  await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id)))
  // Two of them swap their addresses, and one gets a new address.
  const [port] = await freePorts(1)
  const [first, second] = cluster.sidecars.map(({ peerAddress }) => peerAddress)
  const moved = { n1: second, n2: first, n3: `127.0.0.1:${port}` }
  const MEMBERS = Object.entries(moved)
    .map(([id, peerAddress]) => `${id}=${peerAddress}`)
    .join(',')
  for (const [id, PEER_LISTEN = ''] of Object.entries(moved)) {
    const node = cluster.get(id)
    node.env = { ...node.env, MEMBERS, PEER_LISTEN }
    cluster.start(id)
  }
  for (const node of cluster.sidecars) await accepts(node, 'after')
  await shows('n1', 'all new addresses', ({ members }) => {
    return members.every(({ id, peerAddress }) => peerAddress === moved[id as keyof typeof moved])
  })
})

test('after `recover` on both survivors, one accepts writes, and the other joins it as the status advises', async () => {
  cluster = await ClusterProcesses.start({ size: 3, env })
  await cluster.serve()
  const [n1, n2, n3] = cluster.sidecars as [SidecarProcess, SidecarProcess, SidecarProcess]
  await cluster.kill(n3.id)
  await cluster.kill(n1.id)
  await recoverAlone(n2)
  await recoverAlone(n1)
  for (const { id } of [n1, n2]) cluster.start(id)
  const isWeaker = (status: Status) => status.problems[0]?.name === 'other-cluster' && status.leader === null
  const weaker = await until('one cluster to give way', async () => {
    const states = await Promise.all([n1, n2].map(({ id }) => cluster.status(id)))
    return states.find((status) => status !== null && isWeaker(status)) ?? null
  })
  const [loser, winner] = weaker.id === n1.id ? [n1, n2] : [n2, n1]
  await accepts(winner, 'a')
  assert.equal(await put(loser, 'b'), 503)
  await rejoin(loser)
  await accepts(loser, 'c')
  await shows(winner.id, 'that the other stands by', ({ members }) =>
    members.some(({ id, role }) => id === loser.id && role === 'standby'),
  )
  await shows(winner.id, 'that n3 is missing', ({ problems }) =>
    problems.some(({ name, what }) => name === 'members-missing' && what.startsWith('MEMBERS names n3,')),
  )
})

test('when all voters are lost, a member that stood by continues with their data', async () => {
  cluster = await ClusterProcesses.start({ size: 4, founders: 3, env })
  const [n1, n4] = [cluster.get('n1'), cluster.get('n4')]
  await accepts(n1, 'before')
  cluster.start(n4.id)
  await shows(n4.id, 'that it stands by', ({ members }) => members.some(({ role }) => role === 'standby'))
  await accepts(n4, 'last')
  const read = async (key: string) => (await (await fetch(`${n4.apiUrl}/v1/kv/${key}?timeout=50s`)).json()).value
  assert.equal(await read('last'), 'last')
  await Promise.all(['n1', 'n2', 'n3'].map((id) => cluster.kill(id)))
  await recoverAlone(n4)
  cluster.start(n4.id)
  await accepts(n4, 'after')
  assert.deepEqual([await read('before'), await read('last')], ['before', 'last'])
  await shows(n4.id, 'one voter', ({ members }) => members.map(({ id, role }) => `${id} ${role}`).join() === 'n4 voter')
})

test('a node that is reverted to the time when it was the only voter accepts no write, and joins again', async () => {
  cluster = await ClusterProcesses.start({ size: 3, founders: 1, env })
  const [n1, n2, n3] = cluster.sidecars as [SidecarProcess, SidecarProcess, SidecarProcess]
  await accepts(n1, 'alone')
  await cluster.kill(n1.id, 'SIGTERM')
  await cp(n1.dataDir, `${n1.dataDir}.image`, { recursive: true })
  for (const { id } of cluster.sidecars) cluster.start(id)
  await shows(n3.id, 'three voters', ({ members }) => members.filter(({ role }) => role === 'voter').length === 3)
  await accepts(n2, 'together')
  await cluster.kill(n1.id, 'SIGTERM')
  await accepts(n2, 'without n1')

  await rename(n1.dataDir, `${n1.dataDir}.newest`)
  await rename(`${n1.dataDir}.image`, n1.dataDir)
  // MEMBERS also names the members that were added later.
  n1.env = { ...n1.env, MEMBERS: cluster.sidecars.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(',') }
  cluster.start(n1.id)
  const ended = cluster.exit(n1.id)
  let accepted = 0
  while (n1.child !== null) if ((await put(n1, 'lost')) === 200) accepted++
  assert.deepEqual([await ended, accepted], [65, 0], n1.log.join(''))
  assert.match(n1.log.join(''), /if another member accepts writes, run `raft-sidecar reset` on n1/)
  await rejoin(n1)
  await accepts(n1, 'again')
})

soakTest(
  'when all machines are reverted to different times, the messages lead to a cluster with the newest data',
  async () => {
    cluster = await ClusterProcesses.start({ size: 3, env })
    await cluster.serve()
    const [n1, n2, n3] = cluster.sidecars as [SidecarProcess, SidecarProcess, SidecarProcess]
    for (const node of cluster.sidecars) {
      await accepts(n1, `before-${node.id}`)
      await cluster.kill(node.id, 'SIGTERM')
      await cp(node.dataDir, `${node.dataDir}.image`, { recursive: true })
      cluster.start(node.id)
      for (const each of cluster.sidecars) await accepts(each, 'all')
    }
    for (const { id } of cluster.sidecars) await cluster.kill(id, 'SIGTERM')
    for (const { id, dataDir } of cluster.sidecars) {
      await rename(dataDir, `${dataDir}.newest`)
      await rename(`${dataDir}.image`, dataDir)
      cluster.start(id)
    }
    assert.deepEqual(await Promise.all([n1, n2].map(({ id }) => cluster.exit(id))), [65, 65])
    for (const { log } of [n1, n2])
      assert.match(log.join(''), /If no member accepts writes, keep all directories, and run `raft-sidecar recover`/)
    await recoverAlone(n3)
    cluster.start(n3.id)
    await accepts(n3, 'recovered')
    for (const node of [n1, n2]) await rejoin(node)
    for (const node of [n1, n2]) await accepts(node, 'again')
    assert.equal((await fetch(`${n1.apiUrl}/v1/kv/before-n3`)).status, 200)
  },
)
