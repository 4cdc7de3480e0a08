// No node answers a linearizable read with old data, and a node with too many proposals refuses new ones.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'

/** A lease lasts about as long as the minimum, which leaves enough time for the reads of a test. */
const patient = { ELECTION_TIMEOUT_MIN_MS: '2000', ELECTION_TIMEOUT_MAX_MS: '3000' }
const maxPending = 20

let cluster: ClusterProcesses
const clients = new Map<string, Client>()

before(async () => {
  const env = () => ({ ...patient, LEASE_READS: 'true', MAX_PENDING_PROPOSALS: String(maxPending) })
  cluster = await ClusterProcesses.start({ size: 3, env })
  for (const { id, apiUrl } of cluster.sidecars) clients.set(id, createClient({ url: apiUrl }))
  await cluster.leader()
})
after(async () => {
  for (const client of clients.values()) await client.close()
  await cluster.close()
})

describe('raft-min-index', () => {
  it('makes a follower that was paused wait for a newer write before it answers', async () => {
    const [leader, follower] = await ranked()
    for (let round = 1; round <= 3; round++) {
      cluster.signal(follower.id, 'SIGSTOP')
      const { modifiedIndex: index } = await clientOf(leader).kv.set('own', round)
      // The follower handles this read first when it resumes, before it receives the write.
      const read = clientOf(follower).kv.get('own', { consistency: 'local', minIndex: index })
      cluster.signal(follower.id, 'SIGCONT')
      const item = await read
      assert.deepEqual([item?.value, item?.modifiedIndex], [round, index])
    }
  })

  it('gives 412 when the node does not reach the index in time', async () => {
    const [, follower] = await ranked()
    const { headers: known } = await fetch(`${follower.apiUrl}/v1/kv/own`)
    const headers = { 'raft-min-index': String(Number(known.get('raft-index')) + 1_000_000) }
    const response = await fetch(`${follower.apiUrl}/v1/kv/own?timeout=100ms`, { headers })
    const { code } = (await response.json()) as { readonly code: string }
    assert.deepEqual([response.status, code], [412, 'index-not-reached'])
    assert.ok(Number(response.headers.get('raft-index')) > 0)
  })
})

describe('a barrier by lease', () => {
  it('succeeds on the leader while its followers do not answer', async () => {
    const [leader, ...followers] = await ranked()
    const { modifiedIndex: index } = await clientOf(leader).kv.set('leased', 1)
    assert.equal((await barrier(leader, 'lease', 1_000)).status, 200)
    for (const { id } of followers) cluster.signal(id, 'SIGSTOP')
    try {
      // A read-index barrier has to wait for the followers.
      const [leased, asked] = [await barrier(leader, 'lease', 1_000), await barrier(leader, 'read-index', 100)]
      assert.deepEqual([leased.status, asked.status], [200, 504])
      assert.ok(leased.index >= index)
    } finally {
      for (const { id } of followers) cluster.signal(id, 'SIGCONT')
    }
  })

  it('never returns an old index on a leader that was paused while another was elected', async () => {
    const [paused, ...others] = await ranked()
    await clientOf(paused).barrier({ mode: 'lease' })
    cluster.signal(paused.id, 'SIGSTOP')
    const successor = await until('another leader', async () => {
      const states = await Promise.all(others.map(({ id }) => cluster.status(id)))
      return others.find((_, at) => states[at]?.role === 'leader' && states[at]?.holdsQuorum) ?? null
    })
    const { modifiedIndex: index } = await clientOf(successor).kv.set('new', 1)
    // The paused leader handles these requests first when it resumes.
    const stale = Array.from({ length: 10 }, () => barrier(paused, 'lease', 5_000))
    cluster.signal(paused.id, 'SIGCONT')
    for (const answer of await Promise.all(stale)) {
      assert.ok(answer.status === 200, `answered ${answer.status}`)
      assert.ok(answer.index >= index, `the barrier returned ${answer.index}, but ${index} was committed before`)
    }
  })
})

describe('a node with MAX_PENDING_PROPOSALS in progress', () => {
  it('answers 429 with Retry-After, and the client repeats the write, which is applied once', async () => {
    const [leader, ...followers] = await ranked()
    for (const { id } of followers) cluster.signal(id, 'SIGSTOP')
    // Without their own keys, the writes would travel together as one proposal.
    const propose = (number: number) =>
      clientOf(leader).kv.set(`pending-${number}`, number, { ifNoneMatch: '*', idempotencyKey: `pending-${number}` })
    const waiting = Array.from({ length: maxPending }, (_, number) => propose(number))
    await until('the node to be full', async () =>
      (await clientOf(leader).status()).pendingProposals === maxPending ? true : null,
    )
    const refused = await fetch(`${leader.apiUrl}/v1/kv/too%20many`, { method: 'PUT', body: '1' })
    const { code, outcome } = (await refused.json()) as { readonly code: string; readonly outcome: string }
    assert.deepEqual([refused.status, code, outcome], [429, 'too-many-proposals', 'not_applied'])
    assert.match(String(refused.headers.get('retry-after')), /^[1-9][0-9]?$/)
    const late = propose(maxPending)

    for (const { id } of followers) cluster.signal(id, 'SIGCONT')
    const answers = await Promise.all([...waiting, late])
    assert.equal(new Set(answers.map(({ modifiedIndex }) => modifiedIndex)).size, maxPending + 1)
    for (const [number, { modifiedIndex: index }] of answers.entries()) {
      const item = await clientOf(leader).kv.get(`pending-${number}`, { minIndex: index })
      assert.deepEqual([item?.value, item?.modifiedIndex, item?.createdIndex], [number, index, index])
    }
    assert.equal(await clientOf(leader).kv.get('too many'), null)
  })
})

/** Returns the sidecars, leader first. */
async function ranked(): Promise<[SidecarProcess, SidecarProcess, SidecarProcess]> {
  const { id } = await cluster.leader()
  return [...cluster.sidecars].sort((a, b) => Number(b.id === id) - Number(a.id === id)) as [
    SidecarProcess,
    SidecarProcess,
    SidecarProcess,
  ]
}

function clientOf({ id }: SidecarProcess): Client {
  const client = clients.get(id)
  assert(client !== undefined)
  return client
}

async function barrier({ apiUrl }: SidecarProcess, mode: 'lease' | 'read-index', timeoutMs: number) {
  const response = await fetch(`${apiUrl}/v1/barrier?mode=${mode}&timeout=${timeoutMs}ms`)
  const { index = 0 } = (await response.json()) as { readonly index?: number }
  return { status: response.status, index }
}
