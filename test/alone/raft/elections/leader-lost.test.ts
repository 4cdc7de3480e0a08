// A closed connection to the leader is a hint that the leader died. The hint makes fail-over faster, but never replaces
// an election.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { LostLeader } from '../../../../src/server/raft/work.ts'
import { appendEntries, logOf, requestPreVote, requestVote } from '../../../tools/raft/kit/entries.ts'
import { follower, leader } from '../../../tools/raft/kit/roles.ts'
import { type TestNode, testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Cluster } from '../kit/cluster.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs } = testTimings

function lose(cluster: Cluster, leader: string): void {
  for (const node of cluster.nodes.values()) {
    if (node.alive && node.id !== leader) node.step({ type: 'peerDown', id: leader })
  }
}

test('after the leader and its connections die, another node leads well within the election timeout', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.propose('n1')
  cluster.settle()
  cluster.crash('n1')
  lose(cluster, 'n1')
  // Steps of 1 ms are shorter than the time between the elections of the survivors.
  for (let passedMs = 0; passedMs < electionTimeoutMinMs / 5; passedMs++) {
    cluster.advance(1)
    cluster.tickAll()
    cluster.settle()
  }
  assert.notEqual(cluster.leader(), null)
})

test('a follower asks for pre-votes as soon as its connection to the leader is closed', () => {
  const node = follower()
  node.step({ type: 'peerDown', id: 'n2' })
  assert.equal(node.role, 'precandidate')
  assert.deepEqual(
    node.takeSentOf('RequestPreVote').map(({ to }) => to),
    ['n2', 'n3'],
  )
})

test('a follower whose disk is busy asks for pre-votes as soon as the save is complete', () => {
  const node = follower()
  node.holdSaves = true
  node.receive(appendEntries({ term: 1, entries: logOf([1]) }))
  node.step({ type: 'peerDown', id: 'n2' })
  node.tick(1)
  assert.equal(node.role, 'follower')
  node.completeSaves()
  assert.equal(node.role, 'precandidate')
})

describe('survivors that ask each other for pre-votes at the same time elect one of them in the next term', () => {
  const table: readonly [what: string, logs: Readonly<Record<string, readonly number[]>>, winner: string][] = [
    ['the one with the lowest id, if their logs are equal', {}, 'n1'],
    ['the one with the longest log', { n2: [1, 1] }, 'n2'],
    ['the one with the latest term in its log', { n1: [1, 1, 1], n2: [1, 2] }, 'n2'],
  ]
  for (const [what, logs, winner] of table) {
    test(what, () => {
      const cluster = new Cluster({ voters: 3, logs: { n1: [1], n2: [1], n3: [1], ...logs }, committed: [1] })
      cluster.crash('n3')
      const term = Math.max(...['n1', 'n2'].map((id) => cluster.node(id).raft.currentTerm))
      cluster.advance(electionTimeoutMaxMs)
      cluster.tickAll()
      for (const id of ['n1', 'n2']) assert.equal(cluster.node(id).role, 'precandidate')
      cluster.settle()
      assert.equal(cluster.leader()?.id, winner)
      assert.equal(cluster.leader()?.raft.currentTerm, term + 1)
    })
  }
})

test('a follower that waits for a candidate stands for election as soon as its connection to the candidate is closed', () => {
  for (const request of [requestPreVote, requestVote]) {
    const node = follower({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })
    node.clock.nowMs += electionTimeoutMinMs
    node.receive(request({ from: 'n3', term: 2 }))
    node.step({ type: 'peerDown', id: 'n2' })
    assert.equal(node.role, 'follower')
    node.step({ type: 'peerDown', id: 'n3' })
    assert.equal(node.role, 'precandidate')
  }
})

test('a node that lost only its own connection to the leader does not disturb the cluster', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const term = cluster.node('n1').raft.currentTerm
  cluster.node('n3').step({ type: 'peerDown', id: 'n1' })
  cluster.advance(150)
  cluster.tick('n3')
  cluster.settle()
  assert.equal(cluster.node('n3').role, 'precandidate')
  cluster.heartbeat()
  assert.equal(cluster.node('n3').raft.leader, 'n1')
  assert.equal(cluster.node('n1').role, 'leader')
  assert.equal(cluster.node('n1').raft.currentTerm, term)
})

test('a follower grants an earlier pre-vote request when its own connection to the leader is closed, and sends none itself', () => {
  const node = follower()
  node.receive(requestPreVote({ from: 'n3', term: 2 }))
  node.step({ type: 'peerDown', id: 'n2' })
  assert.equal(node.role, 'follower')
  assert.deepEqual(
    node.takeSentOf('RequestPreVoteResponse').map((answer) => answer.voteGranted),
    [false, true],
  )
})

test('a follower forgets refused pre-vote requests when it hears from its leader', () => {
  const node = follower()
  node.receive(requestPreVote({ from: 'n3', term: 2 }), appendEntries({ term: 1 }))
  node.takeSent()
  node.step({ type: 'peerDown', id: 'n2' })
  assert.deepEqual(node.takeSentOf('RequestPreVoteResponse'), [])
})

test('a follower follows its leader again when a message arrives after the connection was closed', () => {
  const node = follower()
  node.step({ type: 'peerDown', id: 'n2' })
  assert.equal(node.raft.leader, null)
  node.receive(appendEntries({ term: 1 }))
  assert.equal(node.raft.leader, 'n2')
  node.tick(electionTimeoutMinMs - 1)
  assert.equal(node.role, 'follower')
})

test('a closed connection to another follower causes no pre-vote', () => {
  const node = follower()
  node.step({ type: 'peerDown', id: 'n3' })
  assert.equal(node.raft.leader, 'n2')
  node.tick(electionTimeoutMinMs / 5)
  assert.equal(node.role, 'follower')
})

test('repeated reports of a closed connection do not delay the pre-vote', () => {
  const node = follower()
  for (let waitedMs = 0; waitedMs <= electionTimeoutMinMs / 10 && node.role === 'follower'; waitedMs += 5) {
    node.step({ type: 'peerDown', id: 'n2' })
    node.tick(5)
  }
  assert.equal(node.role, 'precandidate')
})

test('a leader that lost all of its connections stays leader until its quorum is overdue', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const node = cluster.node('n1')
  for (const id of ['n2', 'n3']) node.step({ type: 'peerDown', id })
  assert.equal(node.role, 'leader')
  cluster.heartbeat()
  assert.equal(node.role, 'leader')
})

test('a follower that notices the loss of the leader late does not delay the election by a timeout', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.propose('n1')
  // Only n2 gets the last entry, so n3 cannot win. n2 notices the loss first.
  cluster.deliver(cluster.take('AppendEntries', 'n1', 'n2'))
  cluster.network = []
  cluster.crash('n1')
  cluster.node('n2').step({ type: 'peerDown', id: 'n1' })
  cluster.advance(electionTimeoutMinMs * 0.1)
  cluster.tick('n2')
  cluster.settle()
  assert.equal(cluster.node('n2').role, 'precandidate')
  cluster.node('n3').step({ type: 'peerDown', id: 'n1' })
  cluster.run(electionTimeoutMinMs * 0.4)
  assert.equal(cluster.leader()?.id, 'n2')
})

describe('a node knows why it has lost its leader', () => {
  const { heartbeatIntervalMs } = testTimings
  const table: readonly [reason: LostLeader['reason'], leader: string, lose: () => TestNode][] = [
    ['disconnected', 'n2', () => after(follower(), (node) => node.step({ type: 'peerDown', id: 'n2' }))],
    ['silent', 'n2', () => after(follower(), (node) => node.tick(electionTimeoutMaxMs))],
    [
      'silent',
      'n2',
      () =>
        after(follower(), (node) => {
          node.clock.nowMs += electionTimeoutMinMs
          node.receive(requestVote({ from: 'n3', term: 2 }))
        }),
    ],
    [
      'transferred',
      'n2',
      () => after(follower(), (node) => node.receive(requestVote({ from: 'n3', term: 2, leadershipTransfer: true }))),
    ],
    [
      'transferred',
      'n2',
      () => after(follower(), (node) => node.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term: 1 })),
    ],
    ['replaced', 'n2', () => after(follower(), (node) => node.receive(appendEntries({ from: 'n3', term: 2 })))],
    ['no-quorum', 'n1', () => after(leader(), (node) => node.tick(electionTimeoutMaxMs + heartbeatIntervalMs))],
  ]
  for (const [reason, id, lose] of table) {
    test(`${id} is lost: ${reason}`, () => assert.deepEqual(lose().raft.lostLeader, { id, reason }))
  }
})

function after(node: TestNode, happens: (node: TestNode) => void): TestNode {
  happens(node)
  return node
}
