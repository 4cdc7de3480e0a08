// Snapshots from the follower's side (§7): a snapshot replaces the old log only when its save is durable, and only if
// the logs differ.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import { entry } from '../../tools/entries.ts'
import {
  appendEntries,
  configurationEntry,
  founding,
  installSnapshot,
  logOf,
  requestVote,
  snapshotOf,
} from '../../tools/raft/kit/entries.ts'
import { candidate, follower, precandidate } from '../../tools/raft/kit/roles.ts'
import { TestNode, testTimings } from '../../tools/raft/kit/test-node.ts'

function slow(node: TestNode): TestNode {
  node.holdSaves = true
  return node
}

/** The receiver, match index and round of each acknowledgement. */
function acknowledged(node: TestNode): (readonly [NodeId, number | false, number])[] {
  return node
    .takeSentOf('AppendEntriesResponse')
    .map((answer) => [answer.to, answer.success && answer.matchIndex, answer.round] as const)
}

describe('a snapshot replaces a log that lacks its last entry (snapshot through 3/5)', () => {
  const logs: Readonly<Record<string, readonly number[]>> = {
    'is empty': [],
    'is shorter': [1, 1, 3],
    'conflicts there': [1, 1, 2, 2, 2],
    'conflicts there and beyond': [1, 1, 2, 2, 2, 2, 2, 2],
    'conflicts from its first entry on': [2, 2, 2, 2, 2, 2],
  }
  for (const [what, log] of Object.entries(logs)) {
    test(`when the log ${what}`, () => {
      const node = follower({ log, currentTerm: 4 })
      node.receive(installSnapshot(4, snapshotOf(3, 5)))
      assert.deepEqual(
        [node.raft.log.base, node.raft.log.lastEntry],
        [
          { term: 3, index: 5 },
          { term: 3, index: 5 },
        ],
      )
      assert.equal(node.raft.commitIndex, 5)
      assert.deepEqual([node.disk.base, node.disk.entries.length], [{ term: 3, index: 5 }, 0])
      assert.deepEqual(node.disk.snapshot, snapshotOf(3, 5))
      assert.deepEqual(acknowledged(node), [['n2', 5, 0]])
      node.receive(appendEntries({ term: 4, prev: { term: 3, index: 5 }, entries: logOf([4], 6), leaderCommit: 6 }))
      assert.deepEqual([node.terms, node.raft.commitIndex], [[4], 6])
    })
  }
})

describe('when the log has the snapshot’s last entry', () => {
  test('the log stays, and every entry through the snapshot is committed', () => {
    const node = follower({ log: [1, 1, 3, 3, 3, 4, 4], currentTerm: 4 })
    node.receive(installSnapshot(4, snapshotOf(3, 5)))
    assert.deepEqual(node.terms, [1, 1, 3, 3, 3, 4, 4])
    assert.equal(node.raft.commitIndex, 5)
    assert.equal(node.disk.snapshot, null)
    assert.deepEqual(acknowledged(node), [['n2', 5, 0]])
  })

  test('the follower acknowledges the snapshot only when those entries are durable', () => {
    const node = slow(follower())
    node.receive(appendEntries({ term: 1, entries: logOf([1, 1, 1]) }))
    node.receive(installSnapshot(1, snapshotOf(1, 2)))
    assert.equal(node.raft.commitIndex, 2)
    assert.deepEqual(acknowledged(node), [])
    node.completeSaves()
    assert.deepEqual(acknowledged(node), [
      ['n2', 3, 0],
      ['n2', 2, 0],
    ])
    assert.equal(node.disk.lastIndex, 3)
  })

  for (const [what, index] of [
    ['before the commit index', 3],
    ['at the commit index', 5],
  ] as const) {
    test(`a snapshot that ends ${what} changes nothing, and is answered with the commit index`, () => {
      const node = follower({ log: [1, 1, 1, 1, 1, 1] })
      node.receive(appendEntries({ term: 1, prev: { term: 1, index: 6 }, leaderCommit: 5 }))
      node.takeSent()
      node.receive(installSnapshot(1, snapshotOf(1, index)))
      assert.deepEqual([node.terms.length, node.raft.commitIndex, node.disk.snapshot], [6, 5, null])
      assert.deepEqual(acknowledged(node), [['n2', 5, 0]])
    })
  }
})

describe('until the save of a snapshot is durable', () => {
  test('the follower acknowledges neither the snapshot nor the entries after it', () => {
    const node = slow(follower({ log: [1, 1, 1] }))
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 3 }, leaderCommit: 2 }))
    node.takeSent()
    node.receive(installSnapshot(1, snapshotOf(1, 9)))
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 9 }, entries: logOf([1, 1], 10) }))
    assert.deepEqual(acknowledged(node), [])
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 9 }, round: 4 }))
    // A crash would bring back the old log, and only its committed entries are also in the snapshot.
    assert.deepEqual(acknowledged(node), [['n2', 2, 4]])
    node.completeSave()
    assert.deepEqual(acknowledged(node), [['n2', 9, 0]])
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 11 }, round: 5 }))
    assert.deepEqual(acknowledged(node), [['n2', 9, 5]])
    node.completeSave()
    assert.deepEqual(acknowledged(node), [['n2', 11, 0]])
  })

  test('an earlier save does not make entries of the new log durable', () => {
    const node = slow(follower())
    // n1 is saving entries 1 to 8 of n2, and 1 and 2 are committed. n3 leads next, and its log lacks entries 3 to 8.
    node.receive(appendEntries({ term: 1, entries: logOf([1, 1]), leaderCommit: 2 }))
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, entries: logOf([1, 1, 1, 1, 1, 1], 3) }))
    node.receive(installSnapshot(2, snapshotOf(2, 5), 'n3'))
    node.receive(
      appendEntries({
        from: 'n3',
        term: 2,
        prev: { term: 2, index: 5 },
        entries: logOf([2, 2, 2], 6),
        leaderCommit: 5,
      }),
    )
    const durable: number[] = []
    while (node.completeSave()) durable.push(node.raft.log.durableIndex)
    assert.deepEqual(durable, [2, 2, 5, 8])
    assert.deepEqual(acknowledged(node), [
      ['n2', 2, 0],
      ['n2', 8, 0],
      ['n3', 5, 0],
      ['n3', 8, 0],
    ])
  })

  test('the next snapshot waits for its own save', () => {
    const node = slow(follower())
    node.receive(installSnapshot(1, snapshotOf(1, 5)))
    node.receive(installSnapshot(1, snapshotOf(1, 9)))
    node.completeSave()
    assert.deepEqual([acknowledged(node), node.raft.log.durableIndex], [[['n2', 5, 0]], 5])
    node.completeSave()
    assert.deepEqual([acknowledged(node), node.raft.log.durableIndex], [[['n2', 9, 0]], 9])
    assert.deepEqual(
      node.disk.snapshots.map(({ lastIncluded }) => lastIncluded.index),
      [9, 5],
    )
  })

  test('the log is not compacted to the snapshot, even on a full disk', () => {
    const node = slow(follower({ log: [1, 1, 1], options: { maxLogEntries: 0 } }))
    node.receive(installSnapshot(1, snapshotOf(1, 9)))
    node.storage(true)
    node.tick()
    assert.equal(node.compactedThrough, null)
    node.completeSaves()
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 9 }, entries: logOf([1, 1], 10), leaderCommit: 11 }))
    node.completeSaves()
    node.takeSnapshot()
    assert.deepEqual(node.compactedThrough, { term: 1, index: 11 })
  })
})

describe('a snapshot that arrives in one turn with other messages', () => {
  test('shares one save with the entries after it', () => {
    const node = slow(follower({ log: [1] }))
    node.step({ type: 'receive', message: installSnapshot(1, snapshotOf(1, 5)) }, false)
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 5 }, entries: logOf([1, 1], 6) }))
    const [save, ...more] = node.disk.pending
    assert.deepEqual([save?.snapshot?.lastIncluded.index, save?.entries.map(({ index }) => index)], [5, [6, 7]])
    assert.deepEqual(more, [])
    node.completeSave()
    assert.deepEqual(acknowledged(node), [
      ['n2', 5, 0],
      ['n2', 7, 0],
    ])
  })

  test('is acknowledged but not saved when a newer snapshot follows', () => {
    const node = slow(follower({ log: [1] }))
    node.step({ type: 'receive', message: installSnapshot(1, snapshotOf(1, 5)) }, false)
    node.step(
      { type: 'receive', message: appendEntries({ term: 1, prev: { term: 1, index: 5 }, entries: logOf([1], 6) }) },
      false,
    )
    node.receive(installSnapshot(1, snapshotOf(1, 9)))
    assert.deepEqual(
      node.disk.pending.map((save) => [save.snapshot?.lastIncluded.index, save.entries.length]),
      [[9, 0]],
    )
    node.completeSave()
    assert.deepEqual(acknowledged(node), [
      ['n2', 5, 0],
      ['n2', 6, 0],
      ['n2', 9, 0],
    ])
  })

  test('is saved once and acknowledged twice when it is repeated', () => {
    const node = slow(follower())
    node.step({ type: 'receive', message: installSnapshot(1, snapshotOf(1, 5)) }, false)
    node.receive(installSnapshot(1, snapshotOf(1, 5)))
    assert.equal(node.disk.pending.length, 1)
    node.completeSave()
    assert.equal(acknowledged(node).length, 2)
  })

  test('is not replaced by an older snapshot', () => {
    const node = follower()
    node.step({ type: 'receive', message: installSnapshot(1, snapshotOf(1, 9)) }, false)
    node.receive(installSnapshot(1, snapshotOf(1, 5)))
    assert.deepEqual(node.raft.log.base.index, 9)
    assert.deepEqual(acknowledged(node), [
      ['n2', 9, 0],
      ['n2', 9, 0],
    ])
  })

  test('replaces unsaved entries before they reach the disk', () => {
    const node = slow(follower())
    node.step({ type: 'receive', message: appendEntries({ term: 1, entries: logOf([1, 1]) }) }, false)
    node.receive(installSnapshot(1, snapshotOf(1, 5)))
    assert.deepEqual(
      node.disk.pending.map((save) => [save.snapshot?.lastIncluded.index, save.entries.length]),
      [[5, 0]],
    )
  })
})

describe('a crash during the save of a snapshot and two entries (terms in the old log: 1 1 1)', () => {
  const table: readonly [torn: number, what: string, base: number, lastIndex: number, commitIndex: number][] = [
    [0, 'only the old state', 0, 3, 0],
    [0.1, 'the new term', 0, 3, 0],
    [0.3, 'the snapshot and the old log', 5, 5, 5],
    [0.5, 'the snapshot and an empty log', 5, 5, 5],
    [0.7, 'the snapshot and one entry', 5, 6, 5],
    [0.9, 'the whole save', 5, 7, 5],
  ]
  for (const [torn, what, base, lastIndex, commitIndex] of table) {
    test(`leaves ${what}, and the node continues from there`, () => {
      const node = slow(new TestNode({ log: [1, 1, 1] }))
      node.step({ type: 'receive', message: installSnapshot(2, snapshotOf(2, 5)) }, false)
      node.receive(appendEntries({ term: 2, prev: { term: 2, index: 5 }, entries: logOf([2, 2], 6) }))
      assert.deepEqual(node.takeSent(), [])
      node.crash(torn)
      node.restart()
      assert.deepEqual(
        [node.raft.log.base.index, node.raft.log.lastIndex, node.raft.commitIndex],
        [base, lastIndex, commitIndex],
      )
      assert.equal(node.raft.currentTerm, torn === 0 ? 1 : 2)
      node.receive(installSnapshot(2, snapshotOf(2, 5)))
      node.receive(appendEntries({ term: 2, prev: { term: 2, index: 5 }, entries: logOf([2, 2], 6), leaderCommit: 7 }))
      node.completeSaves()
      assert.deepEqual([node.disk.base.index, node.disk.lastIndex, node.raft.commitIndex], [5, 7, 7])
    })
  }
})

describe('a snapshot from a leader', () => {
  test('of an older term changes nothing', () => {
    const node = follower({ log: [1], currentTerm: 3 })
    node.receive(installSnapshot(2, snapshotOf(2, 9), 'n3'))
    assert.deepEqual([node.raft.log.lastIndex, node.raft.leader, node.takeSent()], [1, 'n2', []])
  })

  for (const [name, make] of Object.entries({ follower, precandidate, candidate })) {
    test(`of a newer term makes a ${name} follow it, and is acknowledged when the term is durable too`, () => {
      const node = slow(make({ currentTerm: 1 }))
      node.receive(installSnapshot(5, snapshotOf(4, 9), 'n3'))
      assert.deepEqual([node.role, node.raft.currentTerm, node.raft.leader], ['follower', 5, 'n3'])
      assert.deepEqual(node.takeSent(), [])
      assert.deepEqual(node.disk.pending.at(-1)?.hardState, { currentTerm: 5, votedFor: null })
      node.completeSaves()
      assert.deepEqual(acknowledged(node), [['n3', 9, 0]])
    })
  }

  test('counts as a heartbeat', () => {
    const node = follower()
    for (let i = 0; i < 10; i++) {
      node.tick(testTimings.electionTimeoutMinMs - 1)
      node.receive(installSnapshot(1, snapshotOf(1, 5)))
    }
    assert.equal(node.role, 'follower')
  })
})

test('a node votes as if its log ended with the snapshot’s last entry', () => {
  const table = [
    [{ term: 3, index: 9 }, true],
    [{ term: 3, index: 8 }, false],
    [{ term: 2, index: 50 }, false],
    [{ term: 4, index: 1 }, true],
  ] as const
  for (const [lastEntry, voteGranted] of table) {
    const node = follower({ log: Array<number>(20).fill(1), currentTerm: 4 })
    node.receive(installSnapshot(4, snapshotOf(3, 9)))
    node.step({ type: 'peerDown', id: 'n2' })
    node.takeSent()
    node.receive(requestVote({ from: 'n3', term: 5, lastEntry }))
    assert.equal(node.takeSentOf('RequestVoteResponse')[0]?.voteGranted, voteGranted, JSON.stringify(lastEntry))
  }
})

test('a refusal of entries after the snapshot hints at the snapshot’s last entry', () => {
  const node = follower({ currentTerm: 4 })
  node.receive(installSnapshot(4, snapshotOf(3, 5)))
  node.receive(appendEntries({ term: 4, prev: { term: 3, index: 5 }, entries: logOf([3, 3], 6) }))
  node.takeSent()
  node.receive(appendEntries({ from: 'n3', term: 6, prev: { term: 5, index: 7 } }))
  node.receive(appendEntries({ from: 'n3', term: 6, prev: { term: 5, index: 30 } }))
  node.receive(installSnapshot(6, snapshotOf(5, 12), 'n3'))
  node.takeSent()
  node.receive(appendEntries({ from: 'n3', term: 6, prev: { term: 6, index: 30 } }))
  const [answer] = node.takeSentOf('AppendEntriesResponse')
  assert.deepEqual(answer?.success === false && answer.hint, { term: 5, index: 12 })
})

describe('the configuration of a snapshot', () => {
  const four = founding(['n1', 'n2', 'n3', 'n4']).configuration
  const five = founding(['n1', 'n2', 'n3', 'n4', 'n5']).configuration
  const snapshot = snapshotOf(1, 9, { configuration: { index: 7, configuration: four } })

  test('replaces the configuration of the log, and is reported', () => {
    const node = follower()
    node.receive(
      appendEntries({
        term: 1,
        entries: [entry({ term: 1, index: 1 }), configurationEntry({ term: 1, index: 2 }, five)],
      }),
    )
    node.receive(installSnapshot(1, snapshot))
    assert.deepEqual(node.raft.log.configuration, snapshot.configuration)
    assert.deepEqual(node.configurations.at(-1), snapshot.configuration)
  })

  test('is in force again when a later configuration entry is truncated', () => {
    const node = follower()
    node.receive(installSnapshot(1, snapshot))
    node.receive(
      appendEntries({
        term: 1,
        prev: { term: 1, index: 9 },
        entries: [configurationEntry({ term: 1, index: 10 }, five)],
      }),
    )
    assert.deepEqual(node.raft.log.configuration, { index: 10, configuration: five })
    node.receive(appendEntries({ from: 'n3', term: 2, prev: { term: 1, index: 9 }, entries: logOf([2], 10) }))
    assert.deepEqual(node.raft.log.configuration, snapshot.configuration)
  })

  test('survives a restart, like the configuration entries after it', () => {
    const node = follower()
    node.receive(installSnapshot(1, snapshot))
    node.crash()
    node.restart()
    assert.deepEqual(node.raft.log.configuration, snapshot.configuration)
    node.receive(
      appendEntries({
        term: 1,
        prev: { term: 1, index: 9 },
        entries: [configurationEntry({ term: 1, index: 10 }, five)],
      }),
    )
    node.crash()
    node.restart()
    assert.deepEqual(node.raft.log.configuration, { index: 10, configuration: five })
    assert.deepEqual(node.raft.log.configurationAt(9), snapshot.configuration)
  })
})

test('timestamps continue from the snapshot', () => {
  const node = new TestNode({
    voters: ['n1'],
    snapshot: snapshotOf(1, 9, { timestampMs: 7000, configuration: founding(['n1']) }),
  })
  node.tick(testTimings.electionTimeoutMaxMs)
  node.propose(1)
  assert.deepEqual(
    node.disk.entries.map(({ index, timestampMs }) => [index, timestampMs]),
    [
      [10, 7000],
      [11, 7000],
    ],
  )
})
