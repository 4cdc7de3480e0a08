// Sessions that may be dead get no further jobs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../../src/common/cluster-version.ts'
import { follower, leader, type NodeKit } from '../../../../tools/node/node-kit.ts'
import { commit, elect, opening, propose, replicate } from '../store-changes.ts'

const adding = { op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', id: 'j', json: '1' }] }] } as const

function working(session: string) {
  return { op: 'work', queue: 'q', session, slots: 1 } as const
}

function stateOf(kit: NodeKit) {
  return kit.node.store.queues.get('q')?.jobs.get('j')?.state
}

test('the leader silences the sessions of a member 3 s after its last question, with one entry', async () => {
  const kit = await leader({ hasApplication: false })
  await commit(kit, opening('s', 'n2'), working('s'))
  await kit.advanceAnswered(2900, 'n2', 'n3')
  const { lastIndex } = kit
  assert.equal(kit.node.store.sessions.isSilent('s'), false)
  await kit.advanceAnswered(2000, 'n2', 'n3')
  assert.equal(kit.lastIndex, lastIndex + 1)
  await commit(kit, adding)
  assert.deepEqual([stateOf(kit), kit.node.store.sessions.isOpen('s')], ['waiting', true])
})

test('a node silences its session that has no client, and ends the silence when the client returns', async () => {
  const kit = await leader({ hasApplication: false })
  await commit(kit, opening('s', 'n1'), working('s'))
  await kit.advanceAnswered(3500, 'n2', 'n3')
  await commit(kit, adding)
  assert.equal(stateOf(kit), 'waiting')
  kit.node.sessions.attach('s', { event: () => {} }, false)
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.equal(stateOf(kit), 'running')
})

test('the first job of a new leader goes to no session of an earlier cluster, even in old data', async () => {
  const kit = await follower({ storeVersion: since.silentSessions - 1 })
  const earlier = { ...opening('s', 'n3'), beginning: 7 }
  await replicate(kit, earlier, working('s'))
  await elect(kit)
  propose(kit, adding)
  await kit.advanceAnswered(300, 'n2', 'n3')
  assert.equal(stateOf(kit), 'waiting')
})
