// Disks that hang or are full: the node reports it, transfers leadership to a node with a better disk and refuses
// commands that it cannot save. It recovers automatically when the disk does.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeSet, encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import {
  command,
  follower,
  forwarded,
  leader,
  matched,
  momentMs,
  NodeKit,
  passedOn,
  testTimings,
  tickMs,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { watch } from '../../watched.ts'
import { threeVoters } from '../fleet-kit.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs } = testTimings

/** Fills or empties the disk. The node notices it at the next tick. */
async function fill(kit: NodeKit, isFull = true): Promise<void> {
  kit.storage.isFull = isFull
  await kit.advance(tickMs)
}

/** Fills the disks of all three nodes. */
async function allFull(kit: NodeKit): Promise<void> {
  const { currentTerm: term } = kit.node
  for (const from of ['n2', 'n3']) {
    await kit.receive(matched({ from, term, matchIndex: kit.lastIndex, isStorageFull: true }))
  }
  await fill(kit)
}

function storageEvents(kit: NodeKit) {
  return kit.events.flatMap((event) => (event.type === 'storage' ? [[event.isStalled, event.isFull]] : []))
}

test('a leader whose disk hangs transfers leadership to a voter whose disk works', async () => {
  const kit = await leader()
  kit.storage.holdsSaves = true
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  await kit.answer('n2', 'n3')
  await kit.advanceAnswered(electionTimeoutMinMs / 2 - tickMs, 'n2', 'n3')
  assert.equal(kit.sent('TimeoutNow').length, 0)
  await kit.advanceAnswered(2 * tickMs, 'n2', 'n3')
  assert.equal(kit.sent('TimeoutNow').length, 1)
})

test('a leader whose disk hangs reports it, and keeps leading while no other node could be elected', async () => {
  const kit = await leader()
  kit.storage.holdsSaves = true
  const waiting = watch(kit.node.proposeCommitted(command(), timeoutMs))
  await kit.settle()
  await kit.advanceAnswered(electionTimeoutMaxMs - tickMs, 'n2')
  assert.deepEqual([kit.node.status().disk.isStalled, storageEvents(kit)], [false, []])
  await kit.advanceAnswered(2 * tickMs, 'n2')
  assert.deepEqual([kit.node.status().disk.isStalled, storageEvents(kit)], [true, [[true, false]]])
  assert.deepEqual([kit.node.status().role, waiting.state], ['leader', 'pending'])
  kit.storage.releaseSaves()
  await kit.advance(tickMs)
  assert.deepEqual([kit.node.status().disk.isStalled, storageEvents(kit).at(-1)], [false, [false, false]])
  assert.equal(waiting.state, 'resolved')
})

test('a command that waits for earlier ones on slow disks is not refused with no-leader', async () => {
  const kit = await leader()
  const term = kit.node.currentTerm
  watch(kit.node.propose(command(), 4 * electionTimeoutMaxMs))
  await kit.settle()
  const waiting = watch(kit.node.proposeCommitted(command(), 4 * electionTimeoutMaxMs))
  for (let waitedMs = 0; waitedMs < 1.5 * electionTimeoutMaxMs; waitedMs += 100) {
    await kit.advance(100)
    // The followers answer, but have not saved the first command yet.
    for (const from of ['n2', 'n3']) await kit.receive(matched({ from, term, matchIndex: 1 }))
  }
  assert.deepEqual([kit.node.status().role, waiting.state], ['leader', 'pending'])
  await kit.answer('n2', 'n3')
  assert.equal(waiting.state, 'resolved')
})

test('a follower whose disk hangs starts no election until the disk works again', async () => {
  const kit = await follower()
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 1, entries: logOf([1]) }))
  await kit.advance(5 * electionTimeoutMaxMs)
  assert.deepEqual([kit.node.status().disk.isStalled, kit.sent('RequestPreVote')], [true, []])
  kit.storage.releaseSaves()
  await kit.advance(electionTimeoutMinMs / 10 + 2 * tickMs)
  assert.equal(kit.sent('RequestPreVote').length, 2)
})

test('a follower whose disk hangs still answers heartbeats', async () => {
  const kit = await follower()
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 1, entries: [] }))
  kit.forget()
  for (let ms = 0; ms < 2 * electionTimeoutMinMs; ms += 100) {
    await kit.receive(appendEntries({ term: 1 }))
    await kit.advance(100)
  }
  assert.equal(kit.sent('AppendEntriesResponse').length, 20)
  assert.equal(kit.node.status().role, 'follower')
})

test('a leader whose disk is full transfers leadership to a voter with room, and forwards waiting commands to it', async () => {
  const kit = await leader()
  await kit.receive(matched({ from: 'n2', term: 1, matchIndex: 1, isStorageFull: true }))
  await fill(kit)
  assert.deepEqual([kit.node.status().disk.isFull, storageEvents(kit)], [true, [[false, true]]])
  assert.deepEqual(
    kit.sent('TimeoutNow').map(({ to }) => to),
    ['n3'],
  )
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.equal(waiting.state, 'pending')
  await kit.receive(appendEntries({ term: 2, from: 'n3', prev: { term: 1, index: 1 } }))
  assert.equal(passedOn(kit).to, 'n3')
})

test('a leader refuses local and forwarded commands when no voter has room, and still answers reads', async () => {
  const kit = await leader()
  await allFull(kit)
  // The followers acknowledge the record of the full disk.
  await allFull(kit)
  const refused = watch(kit.node.propose(command(), timeoutMs))
  await kit.receive(forwarded([1, 2]))
  assert.equal(refused.state, 'storage-full/not_applied')
  assert.deepEqual(
    kit.sent('ForwardRefused').map(({ to, reason, sequences }) => [to, reason, sequences]),
    [['n2', 'storage-full', [1, 2]]],
  )
  const read = watch(kit.node.readBarrier('application', timeoutMs))
  await kit.settle()
  await kit.answer('n2', 'n3')
  await kit.apply()
  assert.equal(read.state, 'resolved')
  assert.deepEqual([kit.lastIndex, kit.node.store.isDiskFull], [2, true], 'the log only records the full disk')
})

test('a leader without room accepts what frees space: deletes of its own clients and of others', async () => {
  const kit = await leader()
  await allFull(kit)
  const set = watch(kit.node.propose({ kind: 'store', payload: encodeSet('a', Buffer.from('1'), null) }, timeoutMs))
  const payload = encodeStoreCommand({ op: 'delete', key: 'a', ifModifiedIndex: null })
  const deleted = watch(kit.node.proposeCommitted({ kind: 'store', payload }, timeoutMs))
  await kit.settle()
  await kit.answer('n2', 'n3')
  assert.deepEqual([set.state, deleted.state], ['storage-full/not_applied', 'resolved'])
  const { proposals, ...message } = forwarded([1, 2])
  await kit.receive({
    ...message,
    proposals: proposals.map((proposal) =>
      proposal.sequence === 2 ? { ...proposal, kind: 'store', payload } : proposal,
    ),
  })
  assert.deepEqual(
    kit.sent('ForwardRefused').map(({ sequences, reason }) => [sequences, reason]),
    [
      [[1], 'storage-full'],
      [[2], 'transferring'],
    ],
    'the delete may belong to the batch of the refused command, so its proposer decides',
  )
  await kit.receive({ ...message, proposals: [{ sequence: 2, key: null, traceparent: null, kind: 'store', payload }] })
  assert.equal(kit.lastIndex, 4, 'the no-op, the record of the full disk, and two deletes')
})

test('a leader without room answers two commands with one key, of which only the second frees space', async () => {
  const kit = await leader()
  await allFull(kit)
  const commands = [
    encodeSet('a', Buffer.from('1'), null),
    encodeStoreCommand({ op: 'delete', key: 'a', ifModifiedIndex: null }),
  ]
  const answers = commands.map((payload) =>
    watch(kit.node.proposeCommitted({ kind: 'store', payload, key: 'k' }, timeoutMs)),
  )
  await kit.settle()
  await kit.answer('n2', 'n3')
  assert.deepEqual(
    answers.map(({ state }) => state),
    ['storage-full/not_applied', 'resolved'],
  )
})

test('the client of a follower learns that the disk of the leader is full', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const reason = 'storage-full'
  await kit.receive({ type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences: [1], reason })
  assert.equal(waiting.state, 'storage-full/not_applied')
})

test('a follower whose disk is full reports it to the leader, and still forwards commands', async () => {
  const kit = await follower()
  await fill(kit)
  kit.forget()
  await kit.receive(appendEntries({ term: 1 }))
  assert.deepEqual(
    kit.sent('AppendEntriesResponse').map(({ isStorageFull }) => isStorageFull),
    [true],
  )
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.equal(passedOn(kit).to, 'n2')
})

test('a full disk triggers a snapshot, and the log drops every entry that the snapshot covers', async () => {
  const kit = await leader({ raft: { maxLogEntries: 1000 } })
  for (let i = 0; i < 5; i++) {
    watch(kit.node.propose(command(), timeoutMs))
    await kit.settle()
    await kit.answer('n2', 'n3')
  }
  await kit.apply()
  await allFull(kit)
  await kit.advance(momentMs)
  assert.deepEqual(
    [kit.storage.newestSnapshot?.lastIncluded.index, kit.storage.compacted],
    [6, [{ term: 1, index: 6 }]],
  )
})

test('a full disk triggers a snapshot immediately, even right after a slow one', async () => {
  const kit = await leader(threeVoters)
  await kit.apply()
  kit.storage.shelf.gates.take.shut()
  watch(kit.node.takeSnapshot())
  await kit.advanceAnswered(3000, 'n2', 'n3')
  kit.storage.shelf.gates.take.open()
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  await kit.answer('n2', 'n3')
  await kit.apply()
  assert.equal(kit.storage.newestSnapshot?.lastIncluded.index, 1)
  await allFull(kit)
  assert.equal(kit.storage.newestSnapshot?.lastIncluded.index, 2)
})

test('a leader accepts commands again when its disk has room again', async () => {
  const kit = await leader()
  await allFull(kit)
  await fill(kit, false)
  assert.deepEqual(
    [kit.node.status().disk.isFull, storageEvents(kit)],
    [
      false,
      [
        [false, true],
        [false, false],
      ],
    ],
  )
  const committed = watch(kit.node.proposeCommitted(command(), timeoutMs))
  await kit.settle()
  await kit.answer('n2', 'n3')
  assert.equal(committed.state, 'resolved')
})

test('a full disk does not compact a log that is the only copy of the application’s state', async () => {
  const kit = new NodeKit({
    snapshot: { index: 10, term: 1 },
    base: { index: 0, term: 0 },
    log: new Array(12).fill(1),
    raft: { maxLogEntries: 5 },
  })
  const { snapshot } = kit.storage.recovered
  assert(snapshot !== null, 'There is a snapshot')
  kit.storage.shelf.put(snapshot, Buffer.alloc(0))
  await Promise.all([kit.node.start(), kit.settle()])
  await fill(kit)
  assert.deepEqual(kit.storage.compacted, [])
  assert.match(kit.node.status().compactionBlocked ?? '', /keeps all 12 entries/)
})
