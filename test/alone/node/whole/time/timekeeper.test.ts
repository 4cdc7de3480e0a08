// The entries that a leader appends because time has passed.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TransactionChange } from '../../../../../src/server/store/commands/transaction.ts'
import { follower, type NodeKit } from '../../../../tools/node/node-kit.ts'
import { set } from '../../../../tools/store/driven-store.ts'
import { commit, elect, opening, propose, replicate, settledLeader } from '../store-changes.ts'

function ask(kit: NodeKit, from: string, readId: number): Promise<void> {
  return kit.receive({ type: 'ReadIndexRequest', from, to: 'n1', term: kit.node.currentTerm, readId })
}

function changing(...changes: readonly TransactionChange[]) {
  return { op: 'transactions', list: [{ changes }] } as const
}

async function membersAfter(kit: NodeKit, ms: number): Promise<readonly string[]> {
  await kit.advanceAnswered(ms, 'n2', 'n3')
  return [...kit.node.store.sessions.members]
}

test('the sessions of a member end 10 s after its last question, even if it answers heartbeats', async () => {
  const kit = await settledLeader()
  await commit(kit, opening('a', 'n2'), opening('b', 'n3'))
  assert.deepEqual(await membersAfter(kit, 2000), ['n2', 'n3'])
  await ask(kit, 'n2', 1)
  assert.deepEqual(await membersAfter(kit, 9999), ['n2'])
  assert.deepEqual(await membersAfter(kit, 100), [])
})

test('a node that is no longer a member gets no answer, and its sessions end although it keeps asking', async () => {
  const kit = await settledLeader()
  await commit(kit, opening('a', 'n9'))
  assert.deepEqual(await membersAfter(kit, 5000), ['n9'])
  await ask(kit, 'n9', 1)
  assert.deepEqual([await membersAfter(kit, 5100), kit.sent('ReadIndexResponse')], [[], []])
})

test('a new leader waits 10 s after its election', async () => {
  const kit = await follower()
  await replicate(kit, opening('a', 'n3'))
  await elect(kit)
  assert.deepEqual(await membersAfter(kit, 9999), ['n3'])
  assert.deepEqual(await membersAfter(kit, 200), [])
})

test('a member gets no answer while the end of its sessions is not committed', async () => {
  const kit = await settledLeader()
  await commit(kit, opening('a', 'n3'))
  await membersAfter(kit, 9990)
  await kit.advance(100)
  assert.equal(kit.lastIndex, kit.node.commitIndex + 1)
  await ask(kit, 'n3', 1)
  await ask(kit, 'n2', 2)
  await membersAfter(kit, 400)
  await ask(kit, 'n3', 3)
  await membersAfter(kit, 400)
  assert.deepEqual(
    kit.sent('ReadIndexResponse').map(({ readId }) => readId),
    [2, 3],
  )
})

test('an idle leader records the time every 10 s while a key waits, and expires the key on time', async () => {
  const kit = await settledLeader({ voters: ['n1'] })
  await commit(kit, changing(set('a', { ttlMs: 15_000 })))
  const { lastIndex } = kit
  for (const [ms, keys, entries] of [
    [14_999, 1, 1],
    [60, 0, 2],
    [11_000, 0, 2],
  ] as const) {
    await kit.advance(ms)
    assert.deepEqual([kit.node.store.size, kit.lastIndex - lastIndex], [keys, entries])
  }
})

test('a delayed job is due by the wall clock, and only one sweep is in progress at a time', async () => {
  const kit = await settledLeader()
  await commit(kit, changing({ op: 'add', queue: 'q', id: 'j', json: '1', delayMs: 60_000 }))
  kit.clock.wallMs += 60_000
  await kit.advance(300)
  assert.equal(kit.lastIndex, kit.node.commitIndex + 1)
  await kit.answer('n2')
  assert.equal(kit.node.store.queues.get('q')?.jobs.get('j')?.state, 'waiting')
})

test('on a full disk, jobs are finished and keys expire, but nothing is added', async () => {
  const kit = await settledLeader({ voters: ['n1'] })
  const add = { op: 'add', queue: 'q', json: '1' } as const
  await commit(
    kit,
    opening('s', 'n1'),
    { op: 'work', queue: 'q', session: 's', slots: 1 },
    changing(set('a', { ttlMs: 500 }), { ...add, id: 'j' }),
  )
  const finish = { op: 'finish', id: 'j', token: kit.lastIndex, outcome: 'done' } as const
  kit.storage.isFull = true
  await kit.advance(100)
  const proposed = [add, set('b'), finish].map((change) => propose(kit, changing(change)))
  await kit.advance(500)
  assert.deepEqual(
    proposed.map(({ state }) => state),
    ['storage-full/not_applied', 'storage-full/not_applied', 'resolved'],
  )
  assert.deepEqual([kit.node.store.size, kit.node.store.queues.get('q')?.totals.done], [0, 1])
})
