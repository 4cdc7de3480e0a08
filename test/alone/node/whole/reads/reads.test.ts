// Linearizable reads of a whole node.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  command,
  follower,
  leader,
  matched,
  type NodeKit,
  testTimings,
  tickMs,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'
import { watch } from '../../watched.ts'

test('a read is answered when the quorum has confirmed the leader and this node has applied the commit index', async () => {
  const kit = await leader()
  const committed = watch(kit.node.proposeCommitted(command(), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  assert.equal(committed.state, 'resolved')
  const barrier = watch(kit.node.readBarrier('application', timeoutMs))
  await kit.settle()
  assert.equal(barrier.state, 'pending')
  await kit.answer('n2')
  assert.equal(barrier.state, 'pending', 'the leader is confirmed, but the command is not applied yet')
  await kit.apply()
  assert.equal(barrier.value, 2)
})

test('a follower asks the leader for a read index, and ignores answers to other questions', async () => {
  const kit = await follower()
  const barrier = watch(kit.node.readBarrier('application', timeoutMs))
  await kit.settle()
  const [request] = kit.sent('ReadIndexRequest')
  assert(request !== undefined && request.to === 'n2', 'The leader was not asked')
  const answer = { type: 'ReadIndexResponse', from: 'n2', to: 'n1', term: 1, index: 0 } as const
  await kit.receive({ ...answer, readId: request.readId - 1 }, { ...answer, readId: 1 })
  assert.equal(barrier.state, 'pending')
  await kit.receive({ ...answer, readId: request.readId })
  assert.equal(barrier.value, 0)
})

test('a read in progress is sent to the new leader immediately', async () => {
  const kit = await follower()
  watch(kit.node.readBarrier('application', timeoutMs))
  await kit.settle()
  kit.forget()
  await kit.receive(appendEntries({ term: 2, from: 'n3' }))
  assert.deepEqual(
    kit.sent('ReadIndexRequest').map(({ to, term }) => [to, term]),
    [['n3', 2]],
  )
})

test('a wait for an index ends when the index is applied', async () => {
  const kit = await leader()
  const committed = watch(kit.node.proposeCommitted(command(), timeoutMs))
  const waiting = watch(kit.node.waitApplied('application', 2, timeoutMs))
  const further = watch(kit.node.waitApplied('application', 3, timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  assert.deepEqual([committed.state, waiting.state], ['resolved', 'pending'])
  await kit.apply()
  assert.deepEqual([waiting.state, further.state], ['resolved', 'pending'])
  await kit.advance(timeoutMs + tickMs)
  assert.equal(further.state, 'index-not-reached')
})

/** Lets n2 answer the next heartbeat with a promise, which counts from the time when the heartbeat was sent. */
async function promised(kit: NodeKit, leaseMs: number): Promise<void> {
  await kit.advance(testTimings.heartbeatIntervalMs)
  const sent = kit.sent('AppendEntries').findLast(({ to }) => to === 'n2')
  assert(sent !== undefined, 'n2 was sent no heartbeat')
  const { term, round, prev } = sent
  await kit.receive(matched({ from: 'n2', term, round, matchIndex: prev.index, leaseMs }))
  kit.forget()
}

test('a read under a lease needs no round trip, and waits only until this node has applied the commit index', async () => {
  const kit = await leader({ raft: { leaseReads: true } })
  watch(kit.node.proposeCommitted(command(), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  await promised(kit, testTimings.electionTimeoutMinMs)
  const barrier = watch(kit.node.readBarrier('application', timeoutMs, 'lease'))
  await kit.settle()
  assert.equal(barrier.state, 'pending')
  await kit.apply()
  assert.equal(barrier.value, 2, 'no follower has answered since')
  const again = watch(kit.node.readBarrier('application', timeoutMs, 'lease'))
  await kit.microtasks()
  assert.equal(again.value, 2, 'without a turn of the node')
})

test('a lease is checked against the current time, not the time of the last turn', async () => {
  const kit = await leader({ raft: { leaseReads: true } })
  await promised(kit, testTimings.electionTimeoutMinMs)
  await kit.apply()
  kit.clock.nowMs += testTimings.electionTimeoutMinMs
  const barrier = watch(kit.node.readBarrier('application', timeoutMs, 'lease'))
  await kit.microtasks()
  assert.equal(barrier.state, 'pending')
})

for (const [name, mode, setup] of [
  ['did not request a lease', 'read-index', { raft: { leaseReads: true } }],
  ['runs on a node without LEASE_READS', 'lease', {}],
] as const) {
  test(`a read that ${name} asks the quorum`, async () => {
    const kit = await leader(setup)
    await promised(kit, testTimings.electionTimeoutMinMs)
    await kit.apply()
    const barrier = watch(kit.node.readBarrier('application', timeoutMs, mode))
    await kit.settle()
    assert.equal(barrier.state, 'pending')
    await kit.answer('n2')
    assert.equal(barrier.value, 1)
  })
}

test('a read that requested a lease asks the leader if there is no lease', async () => {
  const kit = await follower({ raft: { leaseReads: true } })
  watch(kit.node.readBarrier('application', timeoutMs, 'lease'))
  await kit.settle()
  assert.deepEqual(
    kit.sent('ReadIndexRequest').map(({ to }) => to),
    ['n2'],
  )
})

test('a stopped node does not answer reads, even under a lease', async () => {
  const kit = await leader({ voters: ['n1'], raft: { leaseReads: true } })
  await kit.node.stop(0)
  const barrier = watch(kit.node.readBarrier('application', timeoutMs, 'lease'))
  await kit.microtasks()
  assert.equal(barrier.state, 'shutting-down')
})

test('a barrier waits until the application has confirmed its state, and has applied again what it lost', async () => {
  const kit = await leader()
  await kit.apply()
  let show = () => {}
  kit.delivery.confirm = () => new Promise((resolve) => (show = resolve))
  const barrier = watch(kit.node.readBarrier('application', timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  assert.equal(barrier.state, 'pending')
  kit.delivery.appliedIndex = 0
  show()
  await kit.settle()
  assert.equal(barrier.state, 'pending', 'the application has lost its state')
  await kit.apply()
  assert.equal(barrier.value, 1)
})

test('a barrier times out when the application does not confirm its state', async () => {
  const kit = await leader()
  await kit.apply()
  kit.delivery.blocked = 'it is away'
  kit.delivery.confirm = () => new Promise(() => {})
  const barrier = watch(kit.node.readBarrier('application', timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  await kit.advanceAnswered(timeoutMs + 100, 'n2')
  assert.equal(barrier.state, 'read-timeout')
  assert.match(String(barrier.error), /it is away/)
})
