// ReadIndex (§6.4 of Ongaro's thesis): a leader answers a read after a quorum has confirmed its leadership. Before that
// it must have committed an entry of its own term.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { accepted } from '../../tools/raft/kit/entries.ts'
import { candidate, follower, leader, precandidate } from '../../tools/raft/kit/roles.ts'
import type { TestNode } from '../../tools/raft/kit/test-node.ts'
import { testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

/** A leader of term 1 that has committed its no-op. */
function settledLeader(voters = ['n1', 'n2', 'n3']): TestNode {
  const node = leader({ voters })
  for (const id of voters.slice(1)) node.receive(accepted(1, 1, id))
  node.takeSent()
  return node
}

function ask(node: TestNode, ...readIds: readonly number[]): number {
  for (const readId of readIds) node.step({ type: 'readIndex', readId })
  return Math.max(0, ...node.takeSentOf('AppendEntries').map((message) => message.round))
}

test('a leader answers a read when a quorum has answered a round that began after the read', () => {
  const node = settledLeader()
  const round = ask(node, 1)
  assert.deepEqual(node.reads, [])
  node.receive(accepted(1, 1, 'n2', round - 1))
  assert.deepEqual(node.reads, [])
  node.receive(accepted(1, 1, 'n2', round))
  assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
})

test('a read in a cluster of five voters needs answers from two different followers', () => {
  const node = settledLeader(['n1', 'n2', 'n3', 'n4', 'n5'])
  const round = ask(node, 1)
  node.receive(accepted(1, 1, 'n2', round), accepted(1, 1, 'n2', round))
  assert.deepEqual(node.reads, [])
  node.receive(accepted(1, 1, 'n5', round))
  assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
})

test('a learner’s answer does not confirm leadership', () => {
  const node = leader({ learners: ['n4'] })
  node.receive(accepted(1, 1, 'n2'))
  const round = ask(node, 1)
  node.receive(accepted(1, 1, 'n4', round))
  assert.deepEqual(node.reads, [])
})

test('a refused AppendEntries confirms leadership as well as an accepted one', () => {
  const node = settledLeader()
  const round = ask(node, 1)
  node.receive({
    type: 'AppendEntriesResponse',
    from: 'n3',
    to: 'n1',
    term: 1,
    round,
    leaseMs: 0,
    isStorageFull: false,
    success: false,
    rejectedIndex: 1,
    hint: { term: 0, index: 0 },
  })
  assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
})

test('a new leader answers no read until it has committed an entry of its own term', () => {
  const node = leader({ log: [1, 1] })
  let round = ask(node, 1)
  node.receive(accepted(2, 2, 'n2', round))
  assert.deepEqual(node.reads, [])
  node.receive(accepted(2, 3, 'n2', round))
  assert.deepEqual(node.reads, [], 'the round that confirms it must begin after the commit')
  round = Math.max(...node.takeSentOf('AppendEntries').map((message) => message.round))
  node.receive(accepted(2, 3, 'n2', round))
  assert.deepEqual(node.reads, [{ readId: 1, index: 3 }])
})

test('a read returns the commit index at the time when it arrived, not a later one', () => {
  const node = settledLeader()
  const round = ask(node, 1)
  node.propose(1)
  node.receive(accepted(1, 2, 'n2'))
  assert.equal(node.raft.commitIndex, 2)
  node.receive(accepted(1, 2, 'n2', round))
  assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
})

test('several reads share a round: one answer from a follower completes each of them once', () => {
  const node = settledLeader()
  const round = ask(node, 1, 2, 3)
  node.receive(accepted(1, 1, 'n2', round), accepted(1, 1, 'n2', round), accepted(1, 1, 'n3', round))
  assert.deepEqual(
    node.reads.map((outcome) => outcome.readId),
    [1, 2, 3],
  )
})

test('two reads with the same readId get two answers', () => {
  const node = settledLeader()
  node.receive(accepted(1, 1, 'n2', ask(node, 7, 7)))
  assert.deepEqual(node.reads, [
    { readId: 7, index: 1 },
    { readId: 7, index: 1 },
  ])
})

test('one answer from a follower completes local reads and reads of other followers together', () => {
  const node = settledLeader(['n1', 'n2', 'n3', 'n4'])
  node.receive({ type: 'ReadIndexRequest', from: 'n3', to: 'n1', term: 1, readId: 9 })
  const round = ask(node, 1)
  node.receive(accepted(1, 1, 'n4', round))
  node.receive(accepted(1, 1, 'n2', round))
  assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
  assert.deepEqual(
    node.takeSentOf('ReadIndexResponse').map(({ to, readId, index }) => [to, readId, index]),
    [['n3', 9, 1]],
  )
})

test('the only voter of a cluster answers a read immediately', () => {
  const node = leader({ voters: ['n1'] })
  ask(node, 1)
  assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
})

describe('a deposed leader does not answer reads', () => {
  const ends: Readonly<Record<string, (node: TestNode) => void>> = {
    'lost its quorum': (node) => node.tick(testTimings.electionTimeoutMaxMs + 1),
    'received a newer term': (node) =>
      node.receive({ type: 'RequestVoteResponse', from: 'n3', to: 'n1', term: 2, voteGranted: false }),
  }
  for (const [how, end] of Object.entries(ends)) {
    test(`a leader that ${how} refuses its pending reads`, () => {
      const node = settledLeader()
      const round = ask(node, 1)
      end(node)
      assert.deepEqual(node.reads, [{ readId: 1, index: null }])
      node.receive(accepted(1, 1, 'n2', round))
      assert.equal(node.reads.length, 1)
    })
  }

  test('a leader that was cut off refuses its read after the others elected a new leader', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    cluster.isolate('n1')
    const readId = cluster.read('n1')
    cluster.settle()
    cluster.advance(testTimings.electionTimeoutMaxMs)
    cluster.tick('n3')
    cluster.settle()
    cluster.propose('n3')
    cluster.settle()
    assert.equal(cluster.node('n1').role, 'leader', 'n1 does not know the new leader yet')
    cluster.heal()
    cluster.settle()
    cluster.run(1000)
    assert.deepEqual(cluster.node('n1').reads, [{ readId, index: null }])
  })

  test('a deposed leader refuses the reads that followers sent to it', () => {
    const node = settledLeader(['n1', 'n2', 'n3', 'n4'])
    node.receive({ type: 'ReadIndexRequest', from: 'n2', to: 'n1', term: 1, readId: 5 })
    node.tick(testTimings.electionTimeoutMaxMs + 1)
    assert.deepEqual(
      node.takeSentOf('ReadIndexResponse').map(({ to, readId, index }) => [to, readId, index]),
      [['n2', 5, null]],
    )
  })
})

describe('reads on other nodes', () => {
  test('a follower asks its leader and gets the answer', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    cluster.propose('n1')
    cluster.settle()
    const readId = cluster.read('n3')
    cluster.settle()
    assert.deepEqual(cluster.node('n3').reads, [{ readId, index: 2 }])
  })

  for (const [name, make] of Object.entries({ precandidate, candidate })) {
    test(`a ${name} refuses a read, because it knows no leader`, () => {
      const node = make()
      ask(node, 1)
      assert.deepEqual(node.reads, [{ readId: 1, index: null }])
    })
  }

  test('a follower that lost its leader refuses a read', () => {
    const node = follower()
    node.step({ type: 'peerDown', id: 'n2' })
    ask(node, 1)
    assert.deepEqual(node.reads, [{ readId: 1, index: null }])
  })

  test('a node that is not the leader refuses the read of a peer', () => {
    const node = follower()
    node.receive({ type: 'ReadIndexRequest', from: 'n3', to: 'n1', term: 1, readId: 5 })
    assert.deepEqual(
      node.takeSentOf('ReadIndexResponse').map(({ to, readId, index }) => [to, readId, index]),
      [['n3', 5, null]],
    )
  })
})
