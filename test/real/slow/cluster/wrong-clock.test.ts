// One wrong wall clock in a cluster, also on the leader: idempotency keys and timestamps do not depend on it, and the
// status names it.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'

const hourMs = 60 * 60 * 1000
const tenYearsMs = 10 * 365 * 24 * hourMs
const shiftClock = `const now = Date.now; Date.now = () => now() + ${tenYearsMs}`

let cluster: ClusterProcesses
let clients: readonly [Client, Client, Client]

before(async () => {
  cluster = await ClusterProcesses.start({
    size: 3,
    env: (id): Record<string, string> =>
      id === 'n1' ? { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(shiftClock)}` } : {},
  })
  clients = cluster.sidecars.map(({ apiUrl }) => createClient({ url: apiUrl })) as unknown as [Client, Client, Client]
  await cluster.leader()
  for (const { id } of cluster.sidecars) await until(`${id} to serve`, () => cluster.status(id))
})
after(async () => {
  for (const client of clients) await client.close()
  await cluster.close()
})

describe('a member whose wall clock is ten years ahead', () => {
  it('is named by the status of the others', async () => {
    const [, n2] = clients
    await until('the status to name n1', async () =>
      /^The clock of n1 is \d+ s ahead of the quorum's\. Synchronize it/.test((await n2.status()).diagnosis),
    )
  })

  it('does not expire idempotency keys or change timestamps while it is the leader', async () => {
    const [, , n3] = clients
    await becomesLeader('n2')
    const first = await n3.propose('pay', { key: 'pay' })
    await becomesLeader('n1')
    const underWrongClock = await n3.propose('another')
    assert.deepEqual(await n3.propose('pay', { key: 'pay' }), { ...first, duplicate: true })
    await becomesLeader('n2')
    assert.deepEqual(await n3.propose('pay', { key: 'pay' }), { ...first, duplicate: true })
    const last = await n3.propose('the last')
    for (const { timestamp } of [first, underWrongClock, last]) {
      assert.ok(Math.abs(Date.parse(timestamp) - Date.now()) < hourMs, timestamp)
    }
  })
})

async function becomesLeader(id: string): Promise<void> {
  const leader = await cluster.leader()
  if (leader.id !== id) await clients[cluster.sidecars.indexOf(leader)]?.transfer(id, { timeoutMs: 30_000 })
}
