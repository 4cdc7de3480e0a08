// Leadership transfer (§3.10 of Ongaro's thesis).

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { accepted } from '../../../tools/raft/kit/entries.ts'
import { candidate, follower, leader, precandidate } from '../../../tools/raft/kit/roles.ts'
import { TestNode, testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Cluster } from '../kit/cluster.ts'

test('an up-to-date node takes over leadership immediately, without waiting for a timeout', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.propose('n1')
  cluster.settle()
  const startedMs = cluster.clock.nowMs
  cluster.node('n1').step({ type: 'transferLeadership', to: 'n3' })
  cluster.settle()
  assert.equal(cluster.node('n3').role, 'leader')
  assert.equal(cluster.node('n1').raft.leader, 'n3')
  assert.equal(cluster.clock.nowMs, startedMs)
  cluster.propose('n3')
  cluster.settle()
  assert.equal(cluster.node('n1').raft.commitIndex, cluster.node('n3').raft.log.lastIndex)
})

test('a transfer without a target goes to the voter with the longest log', () => {
  const node = leader({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })
  node.propose(1)
  node.receive(accepted(1, 1, 'n2'), accepted(1, 2, 'n4'), accepted(1, 1, 'n3'))
  node.takeSent()
  node.step({ type: 'transferLeadership', to: null })
  assert.deepEqual(
    node.takeSentOf('TimeoutNow').map(({ to, term }) => [to, term]),
    [['n4', 1]],
  )
})

test('a transfer without a target does not go to a voter whose connection is closed', () => {
  const node = leader()
  node.propose(1)
  node.receive(accepted(1, 2, 'n2'), accepted(1, 1, 'n3'))
  node.step({ type: 'peerDown', id: 'n2' })
  node.step({ type: 'transferLeadership', to: null })
  node.receive(accepted(1, 2, 'n3'))
  assert.deepEqual(
    node.takeSentOf('TimeoutNow').map(({ to }) => to),
    ['n3'],
  )
})

test('a target that lags gets the rest of the log first, while the leader refuses proposals', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.isolate('n3')
  cluster.propose('n1', 5)
  cluster.settle()
  cluster.heal()
  const old = cluster.node('n1')
  old.step({ type: 'transferLeadership', to: 'n3' })
  assert.equal(old.takeSentOf('TimeoutNow').length, 0)
  assert.equal(old.propose(1), 'transferring')
  cluster.heartbeat()
  assert.equal(cluster.node('n3').role, 'leader')
  assert.equal(cluster.node('n3').raft.commitIndex, cluster.node('n3').raft.log.lastIndex)
})

test('a leader gives up a transfer that takes too long, and accepts proposals again', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.isolate('n3')
  const old = cluster.node('n1')
  old.step({ type: 'transferLeadership', to: 'n3' })
  cluster.run(testTimings.electionTimeoutMaxMs - 50)
  assert.equal(old.propose(1), 'transferring')
  cluster.run(100)
  assert.equal(old.role, 'leader')
  assert.equal(old.propose(1), null)
})

test('a leader that is deposed during a transfer accepts proposals when it leads again', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.isolate('n3')
  cluster.node('n1').step({ type: 'transferLeadership', to: 'n3' })
  cluster.elect('n2')
  cluster.elect('n1')
  assert.equal(cluster.node('n1').propose(1), null)
})

test('a leader gives up a transfer as soon as the connection to the target is closed, and can transfer to another node', () => {
  const node = leader()
  node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
  node.step({ type: 'transferLeadership', to: 'n2' })
  node.step({ type: 'peerDown', id: 'n2' })
  assert.equal(node.propose(1), null)
  node.receive(accepted(1, 2, 'n3'))
  node.takeSent()
  node.step({ type: 'transferLeadership', to: null })
  assert.deepEqual(
    node.takeSentOf('TimeoutNow').map(({ to }) => to),
    ['n3'],
  )
})

test('a request for another target replaces a transfer that does not complete, and does not extend it', () => {
  const node = leader()
  node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
  node.takeSent()
  const beat = (afterMs: number) => {
    node.tick(afterMs)
    node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
  }
  node.step({ type: 'transferLeadership', to: 'n2' })
  beat(testTimings.electionTimeoutMaxMs / 2)
  node.step({ type: 'transferLeadership', to: 'n3' })
  assert.deepEqual(
    node.takeSentOf('TimeoutNow').map(({ to }) => to),
    ['n2', 'n3'],
  )
  beat(testTimings.electionTimeoutMaxMs / 2)
  assert.equal(node.propose(1), null)
})

test('the cluster has a leader again after the target of a transfer dies', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.node('n1').step({ type: 'transferLeadership', to: 'n3' })
  cluster.crash('n3')
  cluster.run(3 * testTimings.electionTimeoutMaxMs)
  const now = cluster.leader() ?? assert.fail('No leader')
  cluster.propose(now.id)
  cluster.settle()
  assert.equal(now.raft.commitIndex, now.raft.log.lastIndex)
})

for (const [what, to] of [
  ['itself', 'n1'],
  ['a learner', 'n4'],
  ['an unknown node', 'n9'],
] as const) {
  test(`a transfer to ${what} does nothing, and the leader still accepts proposals`, () => {
    const node = leader({ learners: ['n4'] })
    for (const id of ['n2', 'n3', 'n4']) node.receive(accepted(1, 1, id))
    node.takeSent()
    node.step({ type: 'transferLeadership', to })
    assert.deepEqual(node.takeSentOf('TimeoutNow'), [])
    assert.equal(node.propose(1), null)
  })
}

test('a leader sends TimeoutNow only once', () => {
  const node = leader()
  node.receive(accepted(1, 1, 'n2'))
  node.takeSent()
  node.step({ type: 'transferLeadership', to: 'n2' })
  node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
  assert.equal(node.takeSentOf('TimeoutNow').length, 1)
})

test('a repeated request for the same target neither extends the transfer nor sends TimeoutNow again', () => {
  const node = leader()
  node.receive(accepted(1, 1, 'n2'))
  node.takeSent()
  node.step({ type: 'transferLeadership', to: 'n2' })
  const answer = () => node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
  for (let waitedMs = 0; waitedMs < testTimings.electionTimeoutMaxMs; waitedMs += 200) {
    node.step({ type: 'transferLeadership', to: 'n2' })
    node.tick(200)
    answer()
  }
  assert.equal(node.takeSentOf('TimeoutNow').length, 1)
  assert.equal(node.propose(1), null)
})

test('a follower that receives TimeoutNow stands for election immediately, without a pre-vote', () => {
  const node = follower({ currentTerm: 4 })
  node.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term: 4 })
  assert.equal(node.role, 'candidate')
  assert.deepEqual(
    node.takeSentOf('RequestVote').map(({ to, term, leadershipTransfer }) => [to, term, leadershipTransfer]),
    [
      ['n2', 5, true],
      ['n3', 5, true],
    ],
  )
})

test('a learner ignores TimeoutNow', () => {
  const node = new TestNode({ id: 'n4', learners: ['n4'], currentTerm: 4 })
  node.receive({ type: 'TimeoutNow', from: 'n2', to: 'n4', term: 4 })
  assert.equal(node.role, 'follower')
})

for (const [name, make] of Object.entries({ precandidate, candidate, leader })) {
  test(`a ${name} ignores TimeoutNow`, () => {
    const node = make({ currentTerm: 4 })
    const { currentTerm } = node.raft
    node.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term: currentTerm })
    assert.equal(node.role, name)
    assert.equal(node.raft.currentTerm, currentTerm)
  })
}

test('a node that is not the leader ignores a request to transfer leadership', () => {
  const node = follower()
  node.step({ type: 'transferLeadership', to: 'n3' })
  assert.deepEqual(node.takeSent(), [])
})

test('a node that must stand back gives leadership up, and still votes and follows', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  const node = cluster.node('n1')
  node.step({ type: 'standBack', reason: 'another cluster continues' })
  assert.deepEqual([node.role, node.raft.lostLeader?.reason], ['follower', 'transferred'])
  cluster.elect('n2')
  cluster.settle()
  assert.equal(node.raft.leader, 'n2')
})

test('the only voter does not lead while it must stand back, and leads immediately after that', () => {
  const node = new TestNode({ voters: ['n1'] })
  node.step({ type: 'standBack', reason: 'another cluster continues' })
  node.tick(10 * testTimings.electionTimeoutMaxMs)
  assert.equal(node.role, 'follower')
  node.step({ type: 'standBack', reason: null })
  node.tick()
  assert.equal(node.role, 'leader')
})

test('a follower that must not lead forgets a leader that is silent', () => {
  const voter = follower()
  voter.step({ type: 'standBack', reason: 'another cluster continues' })
  const learner = follower({ voters: ['n2', 'n3'], learners: ['n1'] })
  for (const node of [voter, learner]) {
    assert.equal(node.raft.leader, 'n2')
    node.tick(testTimings.electionTimeoutMaxMs)
    assert.deepEqual([node.role, node.raft.leader, node.raft.lostLeader?.reason], ['follower', null, 'silent'])
  }
})
