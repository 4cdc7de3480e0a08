// A backup of a running cluster starts a new cluster with the same data. Nodes of the two clusters refuse each other.

import assert from 'node:assert/strict'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { serverEvents } from '../../../../tools/cluster/event-stream.ts'
import {
  assertWhole,
  type HookedCluster,
  type HookedNode,
  startHooked,
} from '../../../../tools/cluster/hooked-application.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'

let cluster: HookedCluster

after(() => cluster.close())

async function valueOn({ client }: HookedNode, key: string): Promise<unknown> {
  return (await client.kv.get(key, { timeoutMs: 20_000 }))?.value
}

test('a backup from any node starts a new cluster, which refuses the nodes of the old one, and applications that are ahead of it go back', async () => {
  cluster = await startHooked()
  const { processes, nodes } = cluster
  const [n1, n2, n3] = nodes
  for (let key = 1; key <= 20; key++) await n1.client.kv.set(`k${key}`, key)
  await n1.client.propose('in the backup')
  // The barrier makes sure that n3 holds every write before the backup.
  await n3.client.barrier()
  const file = join(processes.directory, 'backup')
  const saved = await command(n3.sidecar, 'snapshot', file, '--json')
  assert.equal(saved.exitCode, 0, saved.error)
  const { index } = JSON.parse(saved.out)
  await n1.client.kv.set('after', true)
  const lost = await n1.client.propose('after the backup')
  await assertWhole(cluster)

  const looked = await command(n3.sidecar, 'log', 'verify', n3.sidecar.dataDir, '--json')
  assert.equal(looked.exitCode, 0, looked.out)
  const { heldBy, snapshots } = JSON.parse(looked.out)
  assert.deepEqual([heldBy, snapshots.at(-1).index], [n3.sidecar.child?.pid, index])
  const refused = await command(n3.sidecar, 'restore', file)
  assert.equal(refused.exitCode, 65, refused.error)

  for (const node of [n2, n3]) await loseData(node)
  const warned = await command(n2.sidecar, 'restore', file)
  assert.equal(warned.exitCode, 1, warned.error)
  assert.match(
    warned.out,
    /\n- n1 at .* has no majority, but newer data, .* recover from its data directory instead\. To go back/,
  )
  const restored = await command(n2.sidecar, 'restore', file, '--force')
  assert.equal(restored.exitCode, 0, restored.error)
  for (const { id } of [n2, n3]) processes.start(id)
  await joins(n3, 'standby')
  await until('the new cluster to refuse the old node', async () => {
    return (await processes.status('n1'))?.members.find(({ id }) => id === 'n2')?.refusal ?? null
  })
  for (const node of [n2, n3]) {
    assert.deepEqual([await valueOn(node, 'k20'), await valueOn(node, 'after')], [20, undefined])
  }

  await loseData(n1)
  processes.start('n1')
  for (const node of [n1, n3]) await joins(node, 'voter')
  const next = await n1.client.propose('after the restore')
  assert(next.index > lost.index && next.term > lost.term)
  await assertWhole(cluster)
  for (const { id, application } of nodes) {
    const commands = application.effects.map((effect) => effect.command)
    assert.deepEqual([commands, application.restores], [['in the backup', 'after the restore'], 1], id)
  }
  assert.deepEqual([await valueOn(n1, 'k1'), await valueOn(n1, 'after')], [1, undefined])

  // Clients that saw the old cluster begin again.
  const { code } = await failureOf(n1.client.watch({ after: lost.index })[Symbol.asyncIterator]().next())
  assert.equal(code, 'compacted')
  const abort = new AbortController()
  const headers = { 'last-event-id': String(lost.index) }
  const watched = serverEvents(`${n1.sidecar.apiUrl}/v1/kv?prefix=`, headers, abort.signal)
  assert.equal((await watched.next()).value?.event, 'reset')
  abort.abort()
})

async function loseData({ id, sidecar }: HookedNode): Promise<void> {
  await cluster.processes.kill(id)
  await rename(sidecar.dataDir, `${sidecar.dataDir}.old`)
}

/** Waits until the new cluster has given this role to the node. */
async function joins({ id }: HookedNode, role: 'standby' | 'voter'): Promise<void> {
  await until(`${id} to join`, async () => {
    const members = (await cluster.processes.status('n2'))?.members ?? []
    return members.some((member) => member.id === id && member.role === role)
  })
}
