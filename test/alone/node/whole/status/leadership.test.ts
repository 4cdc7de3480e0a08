// Leadership changes as the application and the clients of the event stream see them, and leadership transfer.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeChange } from '../../../../../src/server/node/contract.ts'
import {
  command,
  follower,
  leader,
  type NodeKit,
  started,
  testTimings,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { watch } from '../../watched.ts'

test('a node reports the leader, and its own leadership after its application has caught up', async () => {
  const kit = await leader()
  const changes: NodeChange[] = []
  const unsubscribe = kit.node.subscribe((change) => changes.push(change))
  await kit.apply()
  assert.deepEqual(
    changes.map((change) => (change.type === 'leadership' ? change.leadership.event : change.type)),
    ['acquired'],
  )
  changes.length = 0
  await kit.receive(appendEntries({ from: 'n3', term: 9, prev: { term: 1, index: 1 } }))
  assert.deepEqual(
    changes.map((change) => (change.type === 'leadership' ? change.leadership.event : change.type)),
    ['leader', 'lost'],
  )
  unsubscribe()
  changes.length = 0
  await kit.receive(appendEntries({ from: 'n2', term: 10, prev: { term: 1, index: 1 } }))
  assert.deepEqual(changes, [])
})

test('a leader acquires leadership only when its application holds everything through the first entry of the term', async () => {
  const kit = await leader({ log: [1, 1] })
  const told = leadershipOf(kit)
  kit.delivery.appliedIndex = 2
  kit.delivery.events?.applied(2, [], [])
  assert.deepEqual(told, [])
  kit.delivery.appliedIndex = 3
  kit.delivery.events?.applied(3, [], [])
  assert.deepEqual(told, [['acquired', 'n1', 2]])
})

test('a leader that is deposed before its application has caught up reports neither acquired nor lost leadership', async () => {
  const kit = await leader()
  const told = leadershipOf(kit)
  await kit.receive(appendEntries({ from: 'n3', term: 3, prev: { term: 1, index: 1 } }))
  assert.deepEqual(told, [['changed', 'n3', 3]])
})

test('a leader without an application acquires leadership as soon as its store has applied the first entry of the term', async () => {
  const kit = await started({ voters: ['n1'], hasApplication: false })
  const told = leadershipOf(kit)
  await kit.advance(testTimings.electionTimeoutMaxMs)
  assert.deepEqual(told, [
    ['changed', 'n1', 1],
    ['acquired', 'n1', 1],
  ])
})

function leadershipOf(kit: NodeKit): (readonly [string, string | null, number])[] {
  const told: (readonly [string, string | null, number])[] = []
  kit.node.subscribe((change) => {
    if (change.type !== 'leadership') return
    const { event, leader: by, term } = change.leadership
    told.push([event, by?.id ?? null, term])
  })
  return told
}

test('leadership is transferred to the named voter, and the answer names the new leader', async () => {
  const kit = await leader()
  const moved = watch(kit.node.transferLeadership('n2', timeoutMs))
  await kit.settle()
  assert.deepEqual(
    kit.sent('TimeoutNow').map(({ to }) => to),
    ['n2'],
  )
  await kit.receive(appendEntries({ from: 'n2', term: 2, prev: { term: 1, index: 1 }, entries: logOf([2], 2) }))
  assert.equal(moved.value?.id, 'n2')
})

test('a transfer fails if another member than the named one becomes the leader', async () => {
  const kit = await leader()
  const moved = watch(kit.node.transferLeadership('n3', timeoutMs))
  await kit.settle()
  await kit.receive(appendEntries({ from: 'n2', term: 2, prev: { term: 1, index: 1 }, entries: logOf([2], 2) }))
  assert.equal(Object(moved.error).code, 'transfer-failed')
  assert.match(String(moved.error), /n2 has become the leader instead of n3/)
})

test('a transfer fails on a follower, to a member without a vote, and when it takes too long', async () => {
  const other = await follower()
  const refusals = [watch(other.node.transferLeadership(null, timeoutMs))]
  const kit = await leader({ learners: ['n4'] })
  refusals.push(
    watch(kit.node.transferLeadership('n4', timeoutMs)),
    watch(kit.node.transferLeadership('n9', timeoutMs)),
  )
  const late = watch(kit.node.transferLeadership('n3', 200))
  const itself = watch(kit.node.transferLeadership('n1', 200))
  await kit.advance(300)
  assert.deepEqual(
    [...refusals, late].map(({ error }) => (error as { code?: string }).code),
    ['not-leader', 'unknown-member', 'unknown-member', 'transfer-failed'],
  )
  assert.equal(itself.value?.self, true)
  void watch(kit.node.propose(command(), timeoutMs))
})
