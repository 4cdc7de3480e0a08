// Nodes with empty data directories: they wait for each other, and never found a second cluster.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { soakTest } from '../../../../tools/variants.ts'

let cluster: ClusterProcesses

/** Waits until the node's API says why the node waits. */
async function reasonOf(id: string, names: RegExp): Promise<void> {
  const { apiUrl } = cluster.get(id)
  await until(`${id} to wait for ${names}`, async () => {
    const response = await fetch(`${apiUrl}/v1/status`).catch(() => null)
    if (response === null || response.status !== 503) return false
    const { code, detail } = (await response.json()) as { readonly code: string; readonly detail: string }
    return code === 'not-founded' && names.test(detail)
  })
  assert.equal((await fetch(`${apiUrl}/livez`)).status, 200)
}

async function put(key: string): Promise<void> {
  const { apiUrl } = await cluster.leader()
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`${apiUrl}/v1/kv/${key}`, { method: 'PUT', headers, body: '1' })
  assert.equal(response.status, 200)
}

/** Waits until every node names these voters. */
async function voters(...ids: readonly string[]): Promise<void> {
  await until(`the voters ${ids}`, async () => {
    const states = await Promise.all(cluster.sidecars.map(({ id }) => cluster.status(id)))
    const named = states.map((status) => status?.members.filter(({ role }) => role === 'voter').map(({ id }) => id))
    return named.every((each) => each?.sort().join() === ids.join())
  })
}

describe('a node that MEMBERS names', () => {
  before(async () => {
    // The cluster replaces a lost member after 30 times the election timeout.
    const env = { ELECTION_TIMEOUT_MIN_MS: '300', ELECTION_TIMEOUT_MAX_MS: '600', HEARTBEAT_INTERVAL_MS: '100' }
    cluster = await ClusterProcesses.prepare({ size: 3, env: () => env })
  })
  after(() => cluster.close())

  it('names the missing nodes, and founds the cluster with them when they have started', async () => {
    cluster.start('n1')
    await reasonOf('n1', /n2.*n3/)
    cluster.start('n3')
    await reasonOf('n3', /Waiting for n2 /)
    cluster.start('n2')
    await cluster.serve()
    assert.deepEqual(cluster.surprises, [])
  })

  soakTest('is found by the others when it has a new address, and the log records the address', async () => {
    const n3 = cluster.get('n3')
    await cluster.kill('n3')
    const [port] = await freePorts(1)
    const address = `127.0.0.1:${port}`
    const MEMBERS = (n3.env.MEMBERS ?? '').replace(n3.peerAddress, address)
    // The other nodes keep their settings.
    n3.env = { ...n3.env, PEER_LISTEN: address, MEMBERS }
    cluster.start('n3')
    await until('every node to know the new address', async () => {
      const states = await Promise.all(cluster.sidecars.map(({ id }) => cluster.status(id)))
      return states.every((status) => status?.members.find(({ id }) => id === 'n3')?.peerAddress === address)
    })
    // A restarted node reads the address from its log.
    await cluster.kill('n1')
    cluster.start('n1')
    await until('n1 to reach n3', async () => {
      return (await cluster.status('n1'))?.members.find(({ id }) => id === 'n3')?.reachable
    })
    assert.deepEqual(cluster.surprises, [])
    for (const sidecar of cluster.sidecars) sidecar.env = { ...sidecar.env, MEMBERS }
  })

  soakTest(
    'replaces the lost member of the same name after the cluster has not heard from it for some time',
    async () => {
      await put('before')
      const { id, dataDir } = await cluster.leader()
      await cluster.kill(id)
      await rm(dataDir, { recursive: true })
      cluster.start(id)
      await reasonOf(id, /has not added this node yet/)
      await voters('n1', 'n2', 'n3')
      await cluster.caughtUp(id)
      const response = await fetch(`${cluster.get(id).apiUrl}/v1/kv/before`)
      assert.equal(((await response.json()) as { readonly value: unknown }).value, 1)
      assert.deepEqual(cluster.surprises, [])
    },
  )

  it('waits for the cluster when its machine has lost the disk, even if most machines have', async () => {
    await cluster.end()
    for (const id of ['n1', 'n2']) {
      await rm(cluster.get(id).dataDir, { recursive: true })
      cluster.start(id)
    }
    await reasonOf('n1', /n3/)
    cluster.start('n3')
    await reasonOf('n1', /has not added this node yet/)
    await reasonOf('n2', /has not added this node yet/)
    assert.equal((await cluster.status('n3'))?.leader, null)
  })
})

describe('a node that has founded its cluster alone', () => {
  after(() => cluster.close())

  it('joins the members that were added later when it has lost its disk', async () => {
    cluster = await ClusterProcesses.start({ size: 3, founders: 1 })
    await put('before')
    for (const id of ['n2', 'n3']) cluster.start(id)
    await voters('n1', 'n2', 'n3')
    await cluster.kill('n1')
    await rm(cluster.get('n1').dataDir, { recursive: true })
    cluster.start('n1')
    await reasonOf('n1', /has not added this node yet/)
  })
})
