// Check-quorum (§6.2 of Ongaro's thesis): a leader that gets no answers from a majority steps down.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { accepted } from '../../../tools/raft/kit/entries.ts'
import { leader } from '../../../tools/raft/kit/roles.ts'
import { testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Random } from '../../../tools/random.ts'
import { Cluster } from '../kit/cluster.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = testTimings

test('a leader whose quorum is silent for the longest election timeout steps down and keeps its term', () => {
  const node = leader()
  node.tick(electionTimeoutMaxMs)
  assert.equal(node.role, 'leader')
  node.tick(1)
  assert.equal(node.role, 'follower')
  assert.equal(node.raft.currentTerm, 1)
  assert.equal(node.raft.leader, null)
})

test('a leader of three voters stays in place while one follower answers', () => {
  const node = leader()
  for (let i = 0; i < 20; i++) {
    node.tick(heartbeatIntervalMs)
    node.receive(accepted(1, 1, 'n3'))
  }
  assert.equal(node.role, 'leader')
})

test('a leader of five voters steps down when only one follower answers', () => {
  const node = leader({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })
  for (let i = 0; i < 7; i++) {
    node.tick(heartbeatIntervalMs)
    node.receive(accepted(1, 1, 'n3'))
  }
  assert.equal(node.role, 'follower')
})

test('the answers of a learner do not keep a leader in place', () => {
  const node = leader({ learners: ['n4'] })
  for (let i = 0; i < 7; i++) {
    node.tick(heartbeatIntervalMs)
    node.receive(accepted(1, 1, 'n4'))
  }
  assert.equal(node.role, 'follower')
})

test('a leader that slept through an election timeout steps down before it does anything else', () => {
  const node = leader()
  node.tick(60_000)
  assert.equal(node.role, 'follower')
  assert.deepEqual(node.takeSent(), [])
})

test('an isolated leader steps down, and the others elect a new leader', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.isolate('n1')
  cluster.run(electionTimeoutMaxMs + 50)
  assert.notEqual(cluster.node('n1').role, 'leader')
  cluster.run(2 * electionTimeoutMaxMs)
  assert.notEqual(cluster.leader()?.id ?? 'n1', 'n1')
})

test('a leader stays in place while 30 percent of all messages are lost', () => {
  for (let seed = 1; seed <= 3; seed++) {
    const cluster = new Cluster({ voters: 3, seed })
    cluster.elect('n1')
    const random = new Random(seed)
    for (let passedMs = 0; passedMs < 60_000; passedMs += 100) {
      cluster.advance(100)
      cluster.tickAll()
      for (let message = cluster.network.shift(); message !== undefined; message = cluster.network.shift()) {
        if (!random.chance(0.3)) cluster.deliver(message)
      }
    }
    assert.deepEqual([cluster.leader()?.id, cluster.leader()?.raft.currentTerm], ['n1', 1], `seed ${seed}`)
  }
})

test('followers elect a new leader only after they have lost the old one', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.advance(electionTimeoutMinMs - 1)
  cluster.tick('n3')
  cluster.settle()
  assert.equal(cluster.leader()?.id, 'n1')
  cluster.elect('n3')
  assert.equal(cluster.node('n1').role, 'follower')
  assert.equal(cluster.node('n1').raft.leader, 'n3')
})

test('a node that both sides of a partial partition can reach keeps the cluster working', () => {
  const cluster = new Cluster({ voters: 5 })
  cluster.elect('n1')
  for (const left of ['n1', 'n2']) {
    for (const right of ['n4', 'n5']) {
      cluster.cut(left, right)
      cluster.cut(right, left)
    }
  }
  cluster.run(10_000)
  const leader = cluster.leader() ?? assert.fail('No leader')
  cluster.propose(leader.id)
  cluster.settle()
  assert.equal(leader.raft.commitIndex, leader.raft.log.lastIndex)
})

test('holdsQuorum is true from the answer to a round until an election timeout after the round was sent', () => {
  const node = leader()
  assert.equal(node.raft.holdsQuorum(node.clock.nowMs), false)
  node.tick(heartbeatIntervalMs)
  const sentMs = node.clock.nowMs
  const round = node.takeSentOf('AppendEntries')[0]?.round ?? 0
  node.clock.nowMs += 200
  node.receive(accepted(1, 1, 'n2', round))
  assert.equal(node.raft.holdsQuorum(node.clock.nowMs), true)
  assert.equal(node.raft.holdsQuorum(sentMs + electionTimeoutMinMs - 1), true)
  assert.equal(node.raft.holdsQuorum(sentMs + electionTimeoutMinMs), false)
})

test('holdsQuorum is false while the connections to a majority are closed, until they answer again', () => {
  const node = leader()
  node.tick(heartbeatIntervalMs)
  const round = node.takeSentOf('AppendEntries')[0]?.round ?? 0
  node.receive(accepted(1, 1, 'n2', round), accepted(1, 1, 'n3', round))
  node.step({ type: 'peerDown', id: 'n2' })
  assert.equal(node.raft.holdsQuorum(node.clock.nowMs), true)
  node.step({ type: 'peerDown', id: 'n3' })
  assert.equal(node.raft.holdsQuorum(node.clock.nowMs), false)
  node.receive(accepted(1, 1, 'n3', round))
  assert.equal(node.raft.holdsQuorum(node.clock.nowMs), true)
})

test('holdsQuorum is false after a leadership transfer, because voters no longer wait for the old leader', () => {
  const cluster = new Cluster({ voters: 3 })
  cluster.elect('n1')
  cluster.heartbeat()
  const old = cluster.node('n1')
  assert.equal(old.raft.holdsQuorum(cluster.clock.nowMs), true)
  old.step({ type: 'transferLeadership', to: 'n2' })
  cluster.collect()
  cluster.cut('n2', 'n1')
  cluster.cut('n3', 'n1')
  cluster.settle()
  cluster.advance(heartbeatIntervalMs)
  cluster.tick('n2')
  cluster.settle()
  assert.equal(cluster.node('n2').raft.holdsQuorum(cluster.clock.nowMs), true)
  assert.equal(old.raft.holdsQuorum(cluster.clock.nowMs), false, 'two nodes hold a quorum at the same time')
})
