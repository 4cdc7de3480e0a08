// Each idempotency key has one effect and one answer, even when the processes that know the key are killed.

import assert from 'node:assert/strict'
import { after, it } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import type { Client } from '../../../../src/js/client/client.ts'
import { assertWhole, type HookedCluster, startHooked } from '../../../tools/cluster/hooked-application.ts'
import { KeyedProposals } from '../../../tools/cluster/repeats.ts'

/** Snapshots are so frequent that a node needs one after a short outage. */
const often = { SNAPSHOT_THRESHOLD: '20', MAX_LOG_ENTRIES: '5' }

let cluster: HookedCluster

after(() => cluster.close())

it('a write with an idempotency key has one effect, and its first answer from every node', async () => {
  cluster = await startHooked(() => often)
  const clients = cluster.nodes.map(({ client }) => client)
  const commands = new KeyedProposals((client, number, key) => client.propose({ number }, { key }))
  // A write that had an effect twice would fail: the item exists already.
  const items = new KeyedProposals((client, number, key) =>
    client.kv.set(`item-${number}`, number, { ifNoneMatch: '*', idempotencyKey: `item-${key}` }),
  )
  const propose = (count: number, through: readonly Client[]) =>
    Promise.all([commands.propose(count, through), items.propose(count, through)])
  const areAnsweredBy = (asked: readonly Client[]) =>
    Promise.all([commands.areAnsweredBy(asked), items.areAnsweredBy(asked)])
  await propose(30, clients)

  // Results survive an orderly stop. After a kill, the other nodes are asked for them.
  await cluster.restartSidecars(cluster.ids, 'SIGTERM')
  await areAnsweredBy(clients)

  const [leader, away, other] = await cluster.ranked()
  await cluster.processes.kill(away.id)
  // The log of the killed node may reach beyond its application's position, but not beyond the log of the leader.
  const { lastIndex } = await leader.client.status()
  await propose(60, [leader.client, other.client])
  for (const { client } of [leader, other]) await compacts(client, lastIndex)
  // The application loses its state, as one does that keeps it in memory and is restarted too.
  away.application.forget()
  away.sidecar.log = []
  cluster.processes.start(away.id)
  await areAnsweredBy([away.client, ...clients])
  assert.match(away.sidecar.log.join(''), /Installed the snapshot of/)
  assert.ok(away.application.restores > 0)

  // At least one result must be newer than the last snapshot, so that the node has to ask the others for it.
  const newest = async () => (await away.client.status()).snapshot?.index ?? 0
  do await commands.propose(3, clients)
  while ((commands.acknowledged.at(-1)?.answer.index ?? 0) <= (await newest()))
  await cluster.restartSidecars([away.id])
  await areAnsweredBy([away.client])

  await assertWhole(cluster)
  for (const { application } of cluster.nodes) {
    const keys = application.effects.map(({ key }) => key)
    assert.deepEqual(keys.sort(), commands.acknowledged.map(({ key }) => key).sort())
  }

  // The results of commands may be lost when all nodes are killed at once. Those of items are in the log.
  await cluster.restartSidecars(cluster.ids)
  await items.areAnsweredBy(clients)
})

/** Waits until the log of this node no longer holds the entry after `index`. */
async function compacts(client: Client, index: number): Promise<void> {
  await until('the log to be compacted', async () => ((await client.status()).firstIndex > index + 1 ? true : null))
}
