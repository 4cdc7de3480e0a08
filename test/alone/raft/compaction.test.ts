// Log compaction (§7): a snapshot removes entries from the log, except those that followers, transfers or the disk
// still need.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { accepted, acceptedByFull, appendEntries, logOf, rejected, snapshotOf } from '../../tools/raft/kit/entries.ts'
import { follower, leader } from '../../tools/raft/kit/roles.ts'
import { TestNode, type TestNodeSetup, testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

const { electionTimeoutMaxMs, heartbeatIntervalMs } = testTimings

/** A follower of n2 with ten entries of term 1, all durable and committed. */
function tenCommitted(maxLogEntries: number): TestNode {
  const node = follower({ options: { maxLogEntries } })
  node.receive(appendEntries({ term: 1, entries: logOf(Array<number>(10).fill(1)), leaderCommit: 10 }))
  node.takeSent()
  return node
}

/** A leader of term 2 with six entries. n3 holds all of them. n2 holds none, and is being sent a snapshot. */
function withLaggard(setup: TestNodeSetup = {}): TestNode {
  const options = { maxLogEntries: 0, ...setup.options }
  const node = leader({ log: [1, 1, 1, 1, 1], ...setup, options })
  node.receive(accepted(2, 6, 'n3'))
  node.takeSnapshot()
  node.receive(rejected(2, 5, { term: 0, index: 0 }, 'n2'))
  assert.equal(node.isSendingSnapshot('n2'), true)
  node.takeSent()
  return node
}

describe('a snapshot through entry 8 of 10 keeps the last maxLogEntries entries that it covers', () => {
  for (const [maxLogEntries, base] of [
    [0, 8],
    [1, 7],
    [7, 1],
    [8, 0],
    [1000, 0],
  ] as const) {
    test(`with maxLogEntries ${maxLogEntries} the log begins after entry ${base}`, () => {
      const node = tenCommitted(maxLogEntries)
      node.beginSnapshot(8)
      node.completeSnapshot()
      assert.equal(node.raft.log.base.index, base)
      assert.deepEqual(node.compactedThrough, base === 0 ? null : { term: 1, index: base })
      assert.equal(node.disk.base.index, base)
      assert.equal(node.raft.log.lastIndex, 10)
      assert.equal(node.raft.log.termAt(base), base === 0 ? 0 : 1)
    })
  }
})

test('entries from neededFrom on stay in the log until neededFrom moves', () => {
  const node = tenCommitted(0)
  node.beginSnapshot(8)
  node.neededFrom = 5
  node.completeSnapshot()
  node.tick()
  assert.equal(node.raft.log.base.index, 4)
  node.neededFrom = 7
  node.tick()
  assert.equal(node.raft.log.base.index, 6, 'the log is compacted without another snapshot')
  node.neededFrom = Number.POSITIVE_INFINITY
  node.takeSnapshot()
  assert.equal(node.raft.log.base.index, 10)
})

test('the storage is told once about each compaction', () => {
  const node = tenCommitted(0)
  node.takeSnapshot()
  node.compactedThrough = null
  node.tick()
  node.drain()
  assert.equal(node.compactedThrough, null)
})

test('a snapshot that is older than the newest one changes nothing', () => {
  const node = tenCommitted(2)
  node.takeSnapshot()
  node.step({ type: 'snapshotTaken', snapshot: snapshotOf(1, 4) })
  assert.equal(node.raft.log.base.index, 8)
})

test('a node that compacted its log accepts the entries after the snapshot, and knows the term at the boundary', () => {
  const node = tenCommitted(0)
  node.takeSnapshot()
  node.receive(appendEntries({ term: 1, prev: { term: 1, index: 10 }, entries: logOf([1], 11), leaderCommit: 11 }))
  assert.equal(node.raft.commitIndex, 11)
  assert.deepEqual(node.disk.base, { term: 1, index: 10 })
})

test('a follower acknowledges repeated entries that lie before the base of its log or cross it', () => {
  const node = tenCommitted(0)
  node.takeSnapshot()
  node.receive(appendEntries({ term: 1, prev: { term: 1, index: 4 }, entries: logOf([1, 1], 5) }))
  node.receive(appendEntries({ term: 1, prev: { term: 1, index: 8 }, entries: logOf([1, 1, 1, 1], 9) }))
  assert.deepEqual(
    node.takeSentOf('AppendEntriesResponse').map((answer) => answer.success && answer.matchIndex),
    [10, 12],
  )
  assert.deepEqual(node.terms, [1, 1])
})

for (const [what, snapshot] of [
  ['of an entry that is not committed', snapshotOf(1, 11)],
  ['whose last term differs from the log', snapshotOf(7, 9)],
] as const) {
  test(`a snapshot ${what} stops the process`, () => {
    const node = tenCommitted(0)
    assert.throws(() => node.step({ type: 'snapshotTaken', snapshot }), { name: 'InvariantError' })
  })
}

test('committed entries stay in the log until the node’s own disk holds them', () => {
  const node = leader({ options: { maxLogEntries: 0 } })
  node.holdSaves = true
  node.propose(1, 1, 1)
  node.receive(accepted(1, 4, 'n2'), accepted(1, 4, 'n3'))
  node.takeSnapshot()
  assert.deepEqual([node.raft.commitIndex, node.raft.log.durableIndex, node.raft.log.base.index], [4, 1, 1])
  node.completeSaves()
  node.tick()
  assert.equal(node.raft.log.base.index, 4)
})

describe('while a follower is being sent a snapshot', () => {
  test('the log keeps the entries after that snapshot, although newer snapshots are taken', () => {
    const node = withLaggard()
    node.propose(1, 1)
    node.receive(accepted(2, 8, 'n3'))
    node.takeSnapshot()
    assert.deepEqual([node.raft.commitIndex, node.raft.log.base.index], [8, 6])
    node.takeSent()
    node.receive(accepted(2, 6, 'n2'))
    const [message] = node.takeSentOf('AppendEntries')
    assert.deepEqual([message?.prev.index, message?.entries.length], [6, 2])
    assert.equal(node.isSendingSnapshot('n2'), false)
    node.receive(accepted(2, 8, 'n2'))
    node.tick()
    assert.equal(node.raft.log.base.index, 8)
  })

  const releases: Readonly<Record<string, (node: TestNode) => void>> = {
    'the transfer fails': (node) => node.failSnapshot('n2'),
    'the follower has been silent for ten election timeouts': (node) => {
      for (let waitedMs = 0; waitedMs <= 10 * electionTimeoutMaxMs; waitedMs += heartbeatIntervalMs) {
        node.receive(accepted(2, 8, 'n3'))
        node.tick(heartbeatIntervalMs)
      }
    },
    'the node is no longer the leader': (node) => node.receive(appendEntries({ term: 3, from: 'n3' })),
  }
  for (const [what, release] of Object.entries(releases)) {
    test(`the log keeps those entries only until ${what}`, () => {
      const node = withLaggard()
      node.propose(1, 1)
      node.receive(accepted(2, 8, 'n3'))
      node.takeSnapshot()
      node.tick()
      assert.equal(node.raft.log.base.index, 6)
      release(node)
      node.tick()
      assert.equal(node.raft.log.base.index, 8)
    })
  }

  test('the log does not wait for a follower whose disk is full, which gets a newer snapshot later', () => {
    const node = withLaggard()
    node.receive(acceptedByFull(2, 0, 'n2'))
    node.propose(1, 1)
    node.receive(accepted(2, 8, 'n3'))
    node.takeSnapshot()
    assert.equal(node.raft.log.base.index, 8)
    node.takeSent()
    node.receive(accepted(2, 6, 'n2'))
    assert.equal(node.transfers.get('n2')?.snapshot.lastIncluded.index, 8)
    node.tick(heartbeatIntervalMs)
    assert.equal(node.takeSentOf('AppendEntries').find(({ to }) => to === 'n2')?.prev.index, 8)
    node.receive(accepted(2, 8, 'n2'))
    assert.equal(node.isSendingSnapshot('n2'), false)
  })

  test('the log waits for a follower that answers, however long the transfer takes', () => {
    const node = withLaggard()
    node.propose(1, 1)
    node.receive(accepted(2, 8, 'n3'))
    node.takeSnapshot()
    for (let waitedMs = 0; waitedMs <= 20 * electionTimeoutMaxMs; waitedMs += heartbeatIntervalMs) {
      node.receive(accepted(2, 8, 'n3'), rejected(2, 6, { term: 0, index: 0 }, 'n2'))
      node.tick(heartbeatIntervalMs)
    }
    assert.equal(node.role, 'leader')
    assert.equal(node.raft.log.base.index, 6)
    assert.equal(node.transfers.size, 1)
  })
})

describe('after a follower has received a snapshot', () => {
  /** n2 has the snapshot through entry 6. The leader has taken a newer one, through entry 8. */
  function recovering(): TestNode {
    const node = withLaggard()
    node.propose(1, 1)
    node.receive(accepted(2, 8, 'n3'))
    node.takeSnapshot()
    node.receive(accepted(2, 6, 'n2'))
    node.tick()
    return node
  }

  test('the log keeps the entries that the follower lacks, so it needs no second snapshot', () => {
    const node = recovering()
    assert.equal(node.raft.log.base.index, 6)
    node.receive(accepted(2, 7, 'n2'))
    node.tick(heartbeatIntervalMs)
    assert.deepEqual([node.raft.log.base.index, node.isSendingSnapshot('n2')], [7, false])
  })

  const releases: Readonly<Record<string, (node: TestNode) => void>> = {
    'the follower has caught up once': (node) => node.receive(accepted(2, 8, 'n2')),
    'the disk of the follower is full': (node) => node.receive(acceptedByFull(2, 6, 'n2')),
    'the disk of the leader is full': (node) => node.storage(true),
    'the follower has been silent for ten election timeouts': (node) => {
      for (let waitedMs = 0; waitedMs <= 10 * electionTimeoutMaxMs; waitedMs += heartbeatIntervalMs) {
        node.receive(accepted(2, 9, 'n3'))
        node.tick(heartbeatIntervalMs)
      }
    },
  }
  for (const [what, release] of Object.entries(releases)) {
    test(`the log keeps those entries only until ${what}`, () => {
      const node = recovering()
      node.propose(1)
      release(node)
      node.receive(accepted(2, 9, 'n3'))
      node.takeSnapshot()
      assert.equal(node.raft.log.base.index, 9)
    })
  }
})

describe('on a full disk', () => {
  test('the log immediately drops every entry that the snapshot covers', () => {
    const node = tenCommitted(5)
    node.takeSnapshot()
    assert.equal(node.raft.log.base.index, 5)
    node.storage(true)
    assert.equal(node.raft.log.base.index, 10)
  })

  test('a new snapshot removes every entry that it covers, until the disk has room again', () => {
    const node = tenCommitted(5)
    node.storage(true)
    node.takeSnapshot()
    assert.equal(node.raft.log.base.index, 10)
    node.storage(false)
    const more = logOf(Array<number>(10).fill(1), 11)
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 10 }, entries: more, leaderCommit: 20 }))
    node.takeSnapshot()
    assert.equal(node.raft.log.base.index, 15)
  })

  test('the log keeps the entries that a follower needs after its snapshot transfer', () => {
    const node = withLaggard()
    node.propose(1)
    node.receive(accepted(2, 7, 'n3'))
    node.takeSnapshot()
    node.storage(true)
    assert.equal(node.raft.log.base.index, 6)
  })
})

test('a cluster of one node compacts its log and restarts from its snapshot', () => {
  const cluster = new Cluster({ voters: 1, options: { maxLogEntries: 2 } })
  cluster.elect('n1')
  const node = cluster.node('n1')
  for (let i = 0; i < 5; i++) {
    cluster.propose('n1', 4)
    node.takeSnapshot()
  }
  assert.deepEqual([node.raft.commitIndex, node.raft.log.base.index, node.disk.entries.length], [21, 19, 2])
  cluster.crash('n1')
  cluster.restart('n1')
  assert.deepEqual([node.raft.commitIndex, node.raft.log.base.index, node.raft.log.lastIndex], [21, 19, 21])
  cluster.elect('n1')
  cluster.propose('n1')
  assert.equal(node.raft.commitIndex, 23)
})

describe('a node that starts', () => {
  test('with a snapshot and an empty log continues after the snapshot, with its term and timestamp', () => {
    const node = new TestNode({ snapshot: snapshotOf(3, 20, { timestampMs: 5000 }) })
    const { commitIndex, log, currentTerm } = node.raft
    assert.deepEqual([commitIndex, log.lastEntry, log.durableIndex], [20, { term: 3, index: 20 }, 20])
    assert.deepEqual([currentTerm, log.lastTimes.timestampMs], [3, 5000])
  })

  test('with more old entries than maxLogEntries removes them at its first tick', () => {
    const node = new TestNode({ log: [1, 1, 1, 1], options: { maxLogEntries: 1 } })
    node.disk.takeSnapshot(snapshotOf(1, 3))
    node.crash()
    node.restart()
    assert.deepEqual([node.raft.commitIndex, node.raft.log.base.index, node.raft.log.lastIndex], [3, 0, 4])
    node.tick()
    assert.equal(node.raft.log.base.index, 2)
  })

  test('with a log that lacks the snapshot’s last entry replaces that log by the snapshot', () => {
    for (const log of [[1], [1, 1, 1, 1], [1, 2, 2, 2, 2]]) {
      const node = new TestNode({ log, currentTerm: 3 })
      node.disk.takeSnapshot(snapshotOf(3, 3))
      node.crash()
      node.restart()
      assert.deepEqual(node.raft.log.base, { term: 3, index: 3 })
      assert.deepEqual([node.raft.log.lastIndex, node.raft.commitIndex], [3, 3])
    }
  })

  test('refuses a log that begins after the end of every snapshot', () => {
    const node = new TestNode({ snapshot: snapshotOf(3, 20), log: [3] })
    node.crash()
    node.disk.snapshots = []
    assert.throws(() => node.restart(), { name: 'InvariantError' })
  })
})

describe('the log is compacted past a probe, although the follower was sent more than it has acknowledged', () => {
  /** n2 was sent the entries through 9 on a connection that broke. The log now begins after 9. */
  function probing(): TestNode {
    const node = leader({ log: [1, 1, 1, 1, 1], options: { maxLogEntries: 0 } })
    node.receive(accepted(2, 6, 'n2'), accepted(2, 6, 'n3'))
    node.propose(1, 1, 1)
    node.receive(accepted(2, 9, 'n3'))
    node.step({ type: 'peerUp', id: 'n2' })
    node.takeSent()
    node.takeSnapshot()
    node.receive(accepted(2, 6, 'n2'))
    node.tick(heartbeatIntervalMs)
    return node
  }

  test('the leader asks for the last compacted entry, and sends no snapshot if the follower has it', () => {
    const node = probing()
    assert.equal(node.isSendingSnapshot('n2'), false)
    assert.equal(node.takeSentOf('AppendEntries').findLast(({ to }) => to === 'n2')?.prev.index, 9)
    node.receive(accepted(2, 9, 'n2'))
    assert.equal(node.isSendingSnapshot('n2'), false)
  })

  test('the leader sends the snapshot when the follower refuses that entry', () => {
    const node = probing()
    node.receive(rejected(2, 9, { term: 2, index: 7 }, 'n2'))
    assert.equal(node.isSendingSnapshot('n2'), true)
  })
})
