// Pre-vote and leader stickiness (§9.6 and §4.2.3 of Ongaro's thesis): a node that cannot win does not disturb the
// leader.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { appendEntries, logOf, requestPreVote, requestVote } from '../../../tools/raft/kit/entries.ts'
import { candidate, follower, leader, precandidate } from '../../../tools/raft/kit/roles.ts'
import { TestNode, testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Cluster } from '../kit/cluster.ts'

describe('a node grants a pre-vote to a candidate that would win, and keeps its own term and vote', () => {
  const table: readonly [what: string, term: number, lastEntry: { term: number; index: number }, granted: boolean][] = [
    ['a later term and the same log', 5, { term: 2, index: 2 }, true],
    ['a later term and a newer log', 5, { term: 3, index: 1 }, true],
    ['a later term and a shorter log', 5, { term: 2, index: 1 }, false],
    ['the same term', 4, { term: 2, index: 2 }, false],
    ['an older term', 3, { term: 9, index: 9 }, false],
  ]
  for (const [what, term, lastEntry, granted] of table) {
    test(`${what}: ${granted ? 'granted' : 'refused'}`, () => {
      const node = new TestNode({ log: [1, 2], currentTerm: 4, votedFor: 'n3' })
      node.receive(requestPreVote({ term, lastEntry }))
      assert.deepEqual(
        node.takeSentOf('RequestPreVoteResponse').map((answer) => [answer.voteGranted, answer.term]),
        [[granted, granted ? term : 4]],
      )
      assert.equal(node.raft.currentTerm, 4)
      assert.equal(node.raft.votedFor, 'n3')
    })
  }
})

test('a node may grant pre-votes to several candidates in the same term', () => {
  const node = new TestNode()
  for (const from of ['n2', 'n3']) node.receive(requestPreVote({ from, term: 1 }))
  assert.deepEqual(
    node.takeSentOf('RequestPreVoteResponse').map((answer) => answer.voteGranted),
    [true, true],
  )
})

test('a node that grants a pre-vote waits an election timeout before it starts its own pre-vote', () => {
  const node = new TestNode({ currentTerm: 1 })
  node.tick(testTimings.electionTimeoutMinMs - 1)
  node.receive(requestPreVote({ term: 2 }))
  node.tick(testTimings.electionTimeoutMinMs - 1)
  assert.equal(node.role, 'follower')
  node.tick(testTimings.electionTimeoutMaxMs)
  assert.equal(node.role, 'precandidate')
})

test('repeated pre-vote requests do not keep a node from standing for election', () => {
  const node = new TestNode({ currentTerm: 1 })
  const { electionTimeoutMinMs, electionTimeoutMaxMs } = testTimings
  for (let waitedMs = 0; waitedMs < 2 * electionTimeoutMaxMs; waitedMs += electionTimeoutMinMs / 2) {
    node.receive(requestPreVote({ from: 'n3', term: 2 }))
    node.tick(electionTimeoutMinMs / 2)
  }
  assert.equal(node.role, 'precandidate')
})

describe('a node that hears from its leader does not help to replace it', () => {
  const lastEntry = { term: 9, index: 9 }
  for (const [name, make] of Object.entries({ follower, leader })) {
    test(`a ${name} refuses pre-votes and ignores vote requests, including their newer term`, () => {
      const node = make({ currentTerm: 4 })
      const { currentTerm } = node.raft
      node.receive(requestPreVote({ from: 'n3', term: 9, lastEntry }))
      assert.deepEqual(
        node.takeSentOf('RequestPreVoteResponse').map((answer) => answer.voteGranted),
        [false],
      )
      node.receive(requestVote({ from: 'n3', term: 9, lastEntry }))
      assert.deepEqual(node.takeSent(), [])
      assert.equal(node.raft.currentTerm, currentTerm)
      assert.equal(node.role, name)
    })
  }

  test('a follower votes again after an election timeout without messages from the leader', () => {
    const node = follower({ currentTerm: 4 })
    node.clock.nowMs += testTimings.electionTimeoutMinMs
    node.receive(requestPreVote({ from: 'n3', term: 5, lastEntry }))
    node.receive(requestVote({ from: 'n3', term: 5, lastEntry }))
    assert.equal(node.raft.votedFor, 'n3')
  })
})

test('failed pre-votes do not raise the term, however often a node repeats them', () => {
  const node = precandidate({ currentTerm: 4 })
  for (let i = 0; i < 5; i++) {
    node.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term: 4, voteGranted: false })
    node.tick(testTimings.electionTimeoutMaxMs)
  }
  assert.equal(node.role, 'precandidate')
  assert.equal(node.raft.currentTerm, 4)
  assert.equal(node.disk.hardState.currentTerm, 4)
})

test('a precandidate repeats its request to a voter that reconnects, unless that voter has answered', () => {
  const node = precandidate({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })
  node.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term: 1, voteGranted: true })
  for (const id of ['n2', 'n3', 'n9']) node.step({ type: 'peerUp', id })
  assert.deepEqual(
    node.takeSentOf('RequestPreVote').map(({ to }) => to),
    ['n3'],
  )
})

test('a precandidate ignores a pre-vote that was granted for an earlier term', () => {
  const node = precandidate({ currentTerm: 4 })
  node.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term: 4, voteGranted: true })
  assert.equal(node.role, 'precandidate')
})

test('a node adopts the newer term from a refused pre-vote, and asks for the term after it next', () => {
  const node = precandidate({ currentTerm: 4 })
  node.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term: 9, voteGranted: false })
  assert.equal(node.role, 'follower')
  assert.equal(node.raft.currentTerm, 9)
  node.tick(testTimings.electionTimeoutMaxMs)
  assert.deepEqual(
    node.takeSentOf('RequestPreVote').map((request) => request.term),
    [10, 10],
  )
})

test('nodes that have just started elect a leader as soon as a majority is connected', () => {
  for (const currentTerms of [{}, { n1: 4, n2: 4, n3: 4 }]) {
    const cluster = new Cluster({ voters: 3, currentTerms })
    for (const id of ['n1', 'n2']) cluster.node(id).step({ type: 'peerUp', id: id === 'n1' ? 'n2' : 'n1' })
    cluster.settle()
    assert.equal(cluster.leader()?.id, 'n1')
    assert.equal(cluster.clock.nowMs, 0)
  }
})

test('a node that was restarted does not disturb the leader when it connects to another follower first', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const term = cluster.node('n1').raft.currentTerm
  cluster.crash('n3')
  cluster.restart('n3')
  cluster.node('n3').step({ type: 'peerUp', id: 'n2' })
  cluster.settle()
  assert.equal(cluster.node('n3').role, 'precandidate')
  cluster.heartbeat()
  assert.equal(cluster.node('n3').raft.leader, 'n1')
  assert.equal(cluster.node('n1').raft.currentTerm, term)
})

test('a node with a shorter log fails its pre-vote, so it cannot split the vote', () => {
  const cluster = new Cluster({ voters: 3, logs: { n1: [1, 1], n2: [1], n3: [1, 1] } })
  cluster.advance(testTimings.electionTimeoutMaxMs)
  cluster.tick('n2')
  cluster.settle()
  assert.equal(cluster.node('n2').role, 'precandidate')
  cluster.elect('n1')
  assert.deepEqual(cluster.node('n2').terms, [1, 1, 2])
})

test('a node with a smaller term and the longer log completes an election', () => {
  // n2 has a higher term, but a log that cannot win. n3 is down.
  const cluster = new Cluster({ voters: 3, logs: { n1: [1, 1], n2: [1], n3: [1, 1] }, currentTerms: { n2: 7 } })
  cluster.crash('n3')
  cluster.run(4 * testTimings.electionTimeoutMaxMs)
  assert.equal(cluster.leader()?.id, 'n1')
  assert.equal(cluster.node('n2').raft.commitIndex, 3)
})

test('a node that comes back from a partition does not disturb the leader', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const term = cluster.node('n1').raft.currentTerm
  cluster.isolate('n3')
  cluster.run(10_000)
  assert.equal(cluster.node('n3').role, 'precandidate')
  cluster.propose('n1')
  cluster.heal()
  cluster.run(3000)
  assert.equal(cluster.node('n1').role, 'leader')
  for (const node of cluster.nodes.values()) {
    assert.equal(node.raft.currentTerm, term)
    assert.equal(node.raft.commitIndex, 2)
  }
})

test('a node that can send but not receive does not disturb the leader', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const term = cluster.node('n1').raft.currentTerm
  cluster.cut('n1', 'n3')
  cluster.cut('n2', 'n3')
  cluster.run(10_000)
  assert.equal(cluster.leader()?.id, 'n1')
  assert.equal(cluster.leader()?.raft.currentTerm, term)
})

test('a candidate with a newer term rejoins by answering the leader, which then steps down', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const term = cluster.node('n1').raft.currentTerm
  // A transfer makes n3 a candidate, and its requests are lost.
  cluster.node('n1').step({ type: 'transferLeadership', to: 'n3' })
  cluster.collect()
  cluster.deliver(cluster.take('TimeoutNow', 'n1', 'n3'))
  cluster.network = []
  assert.equal(cluster.node('n3').raft.currentTerm, term + 1)
  cluster.heartbeat()
  assert.equal(cluster.leader(), null)
  cluster.run(2 * testTimings.electionTimeoutMaxMs)
  const { raft } = cluster.leader() ?? assert.fail('No leader')
  assert.equal(raft.currentTerm, term + 2)
  cluster.run(3000)
  for (const node of cluster.nodes.values()) assert.equal(node.raft.commitIndex, 2)
})

test('a node in a newer term refuses the entries of an older leader and returns the newer term', () => {
  const stuck = candidate({ currentTerm: 4 })
  stuck.receive(appendEntries({ term: 4, entries: logOf([4]) }))
  assert.deepEqual(
    stuck.takeSentOf('AppendEntriesResponse').map(({ success, term }) => [success, term]),
    [[false, 5]],
  )
  assert.deepEqual(stuck.terms, [])
})
