// Delivery after an interruption: the cluster may have skipped a command, and this node may not know it yet.

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { test } from 'node:test'
import { entry } from '../../../../tools/entries.ts'
import {
  follower,
  leader,
  NodeKit,
  otherOrigin,
  started,
  testTimings,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { commandOf } from '../../../../tools/store/store-kit.ts'
import { watch } from '../../watched.ts'
import { managed } from '../fleet-kit.ts'

test('after a start, delivery waits until the store has applied the commit index of the leader', async () => {
  const kit = await started({ log: [1, 1, 1, 1] })
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 4 }, leaderCommit: 2 }))
  assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [2, 0])
  await kit.catchUp('n2', 4)
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 4 }, leaderCommit: 3 }))
  assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [3, 0])
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 4 }, leaderCommit: 4 }))
  assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [4, 4])
})

test('after a start, delivery begins even if nothing new is committed', async () => {
  const kit = await started({ snapshot: { index: 10, term: 1 } })
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 10 }, leaderCommit: 10 }))
  await kit.catchUp()
  assert.equal(kit.delivery.commitIndex, 10)
})

for (const [name, interrupt] of [
  ['its connection to the leader was lost', 'connection'],
  ['another leader was elected', 'election'],
] as const) {
  test(`a node does not deliver a command that was skipped while ${name}`, async () => {
    const kit = await follower()
    const [command] = [entry({ term: 1, index: 1, origin: otherOrigin })]
    await kit.receive(appendEntries({ term: 1, entries: [command] }))
    const [from, term] = interrupt === 'election' ? ['n3', 2] : ['n2', 1]
    if (interrupt === 'connection') kit.transport.events?.peerDown('n2')
    // The log arrives in pieces, and the piece with the command comes first.
    await kit.receive(appendEntries({ from, term, prev: { term: 1, index: 1 }, leaderCommit: 1 }))
    assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [1, 0])
    await kit.catchUp(from, 3)
    const decision = [
      commandOf({ op: 'hold', index: 1 }),
      commandOf({ op: 'skip', index: 1, heldAt: 2, reason: 'It fails' }),
    ].map((payload, i) => entry({ term, index: i + 2, origin: otherOrigin, kind: 'store', payload }))
    const prev = { term: 1, index: 1 }
    await kit.receive(appendEntries({ from, term, prev, entries: decision, leaderCommit: 3 }))
    assert.deepEqual([kit.delivery.commitIndex, kit.delivery.source?.isSkipped(1)], [3, true])
  })
}

test('delivery passes entries without a command while no majority confirms the new leader, so that a snapshot is possible', async () => {
  const kit = await follower()
  await kit.receive(
    appendEntries({ term: 1, entries: [entry({ term: 1, index: 1, origin: otherOrigin })], leaderCommit: 1 }),
  )
  const noop = entry({ term: 2, index: 2, origin: otherOrigin, kind: 'noop', payload: Buffer.alloc(0) })
  const later = [noop, entry({ term: 2, index: 3, origin: otherOrigin })]
  await kit.receive(
    appendEntries({ from: 'n3', term: 2, prev: { term: 1, index: 1 }, entries: later, leaderCommit: 2 }),
  )
  assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [2, 2])
  await kit.receive(appendEntries({ from: 'n3', term: 2, prev: { term: 2, index: 3 }, leaderCommit: 3 }))
  assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [3, 2])
})

test('delivery follows every commit while the node is connected to its leader', async () => {
  const kit = await follower()
  for (const index of [1, 2, 3]) {
    const prev = { term: index === 1 ? 0 : 1, index: index - 1 }
    await kit.receive(appendEntries({ term: 1, prev, entries: logOf([1], index), leaderCommit: index }))
    assert.equal(kit.delivery.commitIndex, index)
  }
})

test('a new leader delivers after a quorum has confirmed it and its store has applied the log', async () => {
  const kit = await leader({ log: [1, 1] })
  assert.equal(kit.delivery.commitIndex, 3)
})

test('elections without a winner do not use up the limit for reads of clients', async () => {
  const kit = await started({ limits: { maxPendingProposals: 2 } })
  for (let term = 1; term <= 5; term++) {
    const lastEntry = { term: 0, index: 0 }
    await kit.receive({ type: 'RequestVote', from: 'n2', to: 'n1', term, lastEntry, leadershipTransfer: false })
  }
  assert.equal(kit.node.currentTerm, 5)
  const read = watch(kit.node.readBarrier('store', timeoutMs))
  await kit.settle()
  assert.equal(read.state, 'pending')
})

test('a lone leader whose own read finds no room does not ask again in every turn', async () => {
  const kit = new NodeKit(
    managed(['n1'], [], { log: [1, 1, 1], limits: { maxPendingProposals: 1 }, hasApplication: true }),
  )
  const disk = new EventEmitter()
  const read = kit.storage.read.bind(kit.storage)
  kit.storage.read = (...range) => once(disk, 'ready').then(() => read(...range))
  await kit.node.start()
  const client = watch(kit.node.waitApplied('store', 1, timeoutMs))
  // Each step fails unless the node becomes idle.
  await kit.advance(testTimings.electionTimeoutMaxMs)
  assert.deepEqual([kit.node.commitIndex, kit.delivery.commitIndex], [4, 0])
  disk.emit('ready')
  await kit.advance(testTimings.heartbeatIntervalMs)
  assert.deepEqual([client.state, kit.delivery.commitIndex], ['resolved', 4])
})
