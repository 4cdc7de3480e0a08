// Older entries from storage for followers and for delivery, and announcements of commits.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  command,
  follower,
  forwarded,
  leader,
  matched,
  momentMs,
  tickMs,
  timeoutMs,
  unusedFollower,
} from '../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../tools/raft/kit/entries.ts'
import { watch } from '../watched.ts'

/** A leader with leases tells no follower what is durable, so followers learn only of commits. */
const withoutEarlyCommit = { raft: { leaseReads: true } }

test('a leader reads older, durable entries from storage for a follower that lags', async () => {
  const kit = await leader({ log: [1, 1, 1] }, ['n2'])
  const term = kit.node.currentTerm
  kit.storage.holdsSaves = true
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.equal(kit.lastIndex, 5)
  kit.forget()
  kit.storage.holdsReads = true
  await kit.receive(matched({ from: 'n3', term, matchIndex: 0 }))
  const [load, ...more] = kit.storage.reads
  assert(load !== undefined && more.length === 0, 'One read from storage was expected')
  assert.deepEqual([load.from, load.through], [1, 4])
  assert.deepEqual(kit.sent('AppendEntries'), [])
  load.resolve(logOf([1, 1, 1]))
  await kit.settle()
  const sent = kit.sent('AppendEntries').filter(({ to }) => to === 'n3')
  assert.deepEqual(
    sent.map(({ entries }) => entries.map(({ index }) => index)),
    [[1, 2, 3]],
  )
})

test('delivery reads committed entries from memory, and older ones from storage', async () => {
  const kit = await follower({ log: [1, 1] }, 1)
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, entries: logOf([1], 3), leaderCommit: 3 }))
  assert.equal(kit.delivery.commitIndex, 3)
  const recent = kit.delivery.source?.read(3, 3, 1000)
  assert(Array.isArray(recent), 'Entries in memory must be returned synchronously')
  assert.deepEqual(
    recent.map(({ index }) => index),
    [3],
  )
  kit.storage.holdsReads = true
  void kit.delivery.source?.read(1, 3, 1000)
  assert.deepEqual(
    kit.storage.reads.map(({ from, through }) => [from, through]),
    [[1, 3]],
  )
})

test('a leader announces a commit immediately and once to each follower that is not patient', async () => {
  const kit = await leader(withoutEarlyCommit)
  await kit.receive(forwarded([1], { from: 'n2' }))
  await kit.answer('n2')
  assert.deepEqual(
    kit.sent('AppendEntries').map(({ to, leaderCommit, entries }) => [to, leaderCommit, entries.length]),
    [
      ['n2', 1, 1],
      ['n3', 1, 1],
      ['n2', 2, 0],
      ['n3', 2, 0],
    ],
  )
  kit.forget()
  await kit.advance(momentMs)
  assert.deepEqual(kit.sent('AppendEntries'), [])
})

test('new entries carry the commit index, so the leader sends no separate announcement', async () => {
  const kit = await leader(withoutEarlyCommit)
  kit.node.proposeCommitted(command(), timeoutMs)
  await kit.settle()
  kit.node.proposeCommitted(command(), timeoutMs)
  await kit.settle()
  kit.forget()
  await kit.receive(matched({ from: 'n2', term: 1, matchIndex: 2 }))
  const sent = () => kit.sent('AppendEntries').filter(({ to }) => to === 'n2')
  assert.deepEqual(
    sent().map(({ leaderCommit, entries }) => [leaderCommit, entries.length]),
    [[2, 1]],
  )
  await kit.advance(momentMs)
  assert.equal(sent().length, 1)
})

test('an unused follower saves new entries first, and applies committed ones at the next tick', async () => {
  const kit = await unusedFollower({ log: [1, 1] })
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, entries: logOf([1], 3), leaderCommit: 2 }))
  assert.deepEqual([kit.node.commitIndex, kit.node.store.appliedIndex], [2, 0])
  await kit.advance(tickMs)
  assert.equal(kit.node.store.appliedIndex, 2)
})

test('a follower with an application applies committed entries while it saves new ones', async () => {
  const kit = await follower({ log: [1, 1] }, 1)
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, entries: logOf([1], 3), leaderCommit: 2 }))
  assert.equal(kit.node.store.appliedIndex, 2)
})
