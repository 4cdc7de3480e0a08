// Slow, hanging and full disks: a leader hands over to a voter with a better disk, and keeps leading when there is
// none.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import {
  accepted,
  acceptedByFull,
  appendEntries,
  logOf,
  requestPreVote,
  requestVote,
} from '../../tools/raft/kit/entries.ts'
import { follower, leader, precandidate } from '../../tools/raft/kit/roles.ts'
import { TestNode, testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = testTimings

function told(node: TestNode): NodeId[] {
  return node.takeSentOf('TimeoutNow').map(({ to }) => to)
}

/** A leader of three voters. Both followers have its log. */
function settledLeader(): TestNode {
  const node = leader()
  node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
  node.takeSent()
  return node
}

/** A leader whose own disk does not complete the save of the last entry. */
function stuckLeader(): TestNode {
  const node = settledLeader()
  node.holdSaves = true
  node.propose(1)
  return node
}

/** Lets time pass while both followers answer. */
function tickAnswered(node: TestNode, ms: number, matchIndex: number): void {
  for (let passedMs = 0; passedMs < ms; passedMs += 100) {
    node.tick(100)
    node.receive(accepted(1, matchIndex, 'n2'), accepted(1, matchIndex, 'n3'))
  }
}

describe('a leader whose disk completes nothing', () => {
  test('hands over after half an election timeout to a voter that has saved the same entries', () => {
    const node = stuckLeader()
    node.receive(accepted(1, 2, 'n2'), accepted(1, 2, 'n3'))
    node.tick(electionTimeoutMinMs / 2 - 1)
    assert.deepEqual(told(node), [])
    node.tick(1)
    assert.deepEqual(told(node).length, 1)
    assert.equal(node.role, 'leader')
  })

  test('keeps leading while the followers are as slow, and hands over when its disk takes longer than an election', () => {
    const node = stuckLeader()
    node.tick(600)
    node.receive(accepted(1, 2, 'n2'), accepted(1, 2, 'n3'))
    tickAnswered(node, 1100, 2)
    assert.deepEqual(told(node), [])
    tickAnswered(node, 100, 2)
    assert.deepEqual(told(node).length, 1)
  })

  test('keeps leading while no majority has saved more, because no other node could be elected', () => {
    const node = stuckLeader()
    node.receive(accepted(1, 2, 'n2'))
    for (let passedMs = 0; passedMs < 10 * electionTimeoutMaxMs; passedMs += 100) {
      node.tick(100)
      node.receive(accepted(1, 2, 'n2'), accepted(1, 1, 'n3'))
    }
    assert.deepEqual([node.role, told(node)], ['leader', []])
  })

  test('keeps leading as the only voter', () => {
    const node = new TestNode({ voters: ['n1'] })
    node.tick(electionTimeoutMaxMs)
    node.holdSaves = true
    node.propose(1)
    node.tick(10 * electionTimeoutMaxMs)
    assert.equal(node.role, 'leader')
  })

  test('hands over to a voter whose disk is full rather than to none', () => {
    const node = stuckLeader()
    node.receive(acceptedByFull(1, 2, 'n2'), acceptedByFull(1, 2, 'n3'))
    node.storage(true)
    assert.deepEqual(told(node), [])
    node.tick(electionTimeoutMinMs / 2)
    assert.deepEqual(told(node).length, 1)
  })

  test('gives the faster disk as the reason for the transfer', () => {
    const node = stuckLeader()
    node.receive(accepted(1, 2, 'n2'), accepted(1, 2, 'n3'))
    node.tick(electionTimeoutMinMs / 2)
    const from = told(node)[0] ?? assert.fail('It hands over to no voter')
    node.receive(requestVote({ from, term: 2, lastEntry: { term: 1, index: 2 }, leadershipTransfer: true }))
    assert.equal(node.raft.roleReason, `it transferred leadership to ${from}: the disk of ${from} is faster`)
  })

  test('is replaced within an election timeout by another node, which commits', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    const old = cluster.node('n1')
    old.holdSaves = true
    cluster.propose('n1')
    cluster.settle()
    cluster.run(electionTimeoutMinMs)
    const now = cluster.leader() ?? assert.fail('No leader')
    assert.notEqual(now.id, 'n1')
    cluster.propose(now.id)
    cluster.settle()
    assert.equal(now.raft.commitIndex, now.raft.log.lastIndex)
    old.holdSaves = false
    old.completeSaves()
    cluster.heartbeat()
    assert.equal(old.raft.commitIndex, now.raft.log.lastIndex)
  })
})

test('a leader whose disk works through a large save keeps leading, because each completed part shows that the disk works', () => {
  const node = settledLeader()
  node.holdSaves = true
  node.propose(...new Array(20).fill(40_000))
  assert.equal(node.disk.pending.length, 20)
  for (let saved = 0; saved < 20; saved++) {
    node.receive(accepted(1, 21, 'n2'), accepted(1, 21, 'n3'))
    node.tick(electionTimeoutMinMs / 2 - 1)
    node.completeSave()
  }
  assert.deepEqual([node.role, told(node), node.raft.log.durableIndex], ['leader', [], 21])
})

describe('while the disk of a node is busy', () => {
  /** A follower with one pending save. */
  function busyFollower(): TestNode {
    const node = follower()
    node.holdSaves = true
    node.receive(appendEntries({ term: 1, entries: logOf([1]) }))
    node.takeSent()
    return node
  }

  test('a follower begins no election until shortly after the disk has finished', () => {
    const node = busyFollower()
    for (let i = 0; i < 5; i++) node.tick(electionTimeoutMaxMs)
    assert.deepEqual([node.role, node.takeSent()], ['follower', []])
    node.completeSaves()
    node.tick(electionTimeoutMinMs / 10)
    assert.equal(node.role, 'precandidate')
  })

  test('a candidate waits until its own vote is durable, and then an election timeout for the other votes', () => {
    const node = precandidate()
    node.holdSaves = true
    node.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term: 1, voteGranted: true })
    node.tick(10 * electionTimeoutMaxMs)
    assert.deepEqual([node.role, node.takeSent()], ['candidate', []])
    node.completeSaves()
    assert.equal(node.takeSentOf('RequestVote').length, 2)
    node.tick(electionTimeoutMinMs)
    assert.deepEqual([node.role, node.raft.currentTerm], ['candidate', 1])
  })

  test('a follower does not take over leadership', () => {
    const node = busyFollower()
    node.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term: 1 })
    assert.deepEqual([node.role, node.raft.currentTerm], ['follower', 1])
  })

  test('a follower answers heartbeats', () => {
    const node = busyFollower()
    node.receive(appendEntries({ term: 1 }))
    assert.equal(node.takeSentOf('AppendEntriesResponse')[0]?.success, true)
  })
})

describe('a cluster whose disks are all slow', () => {
  for (const syncMs of [600, 1200]) {
    for (const voters of [3, 5]) {
      test(`elects a leader, which stays and commits: ${voters} voters, ${syncMs} ms for each save`, () => {
        for (let seed = 1; seed <= 10; seed++) {
          const cluster = new Cluster({ voters, seed })
          const disks = new SlowDisks(cluster, syncMs)
          disks.runUntil(`a leader, seed ${seed}`, 60_000, () => cluster.leader() !== null)
          const leader = cluster.leader() ?? assert.fail()
          const { raft } = leader
          const { currentTerm } = raft
          for (let commands = 0; commands < 10; commands++) {
            cluster.propose(leader.id)
            disks.runUntil(`a commit, seed ${seed}`, 4 * syncMs, () => raft.commitIndex === raft.log.lastIndex)
          }
          assert.deepEqual([cluster.leader()?.id, raft.currentTerm], [leader.id, currentTerm], `seed ${seed}`)
        }
      })
    }
  }
})

/** Makes every disk take `syncMs` for each save, one save after another. */
class SlowDisks {
  readonly #cluster: Cluster
  readonly #syncMs: number
  /** When the save in progress began. */
  readonly #begunMs = new Map<TestNode, number>()

  constructor(cluster: Cluster, syncMs: number) {
    this.#cluster = cluster
    this.#syncMs = syncMs
    for (const node of cluster.nodes.values()) node.holdSaves = true
  }

  runUntil(what: string, withinMs: number, condition: () => boolean): void {
    const { clock } = this.#cluster
    for (const untilMs = clock.nowMs + withinMs; !condition();) {
      assert(clock.nowMs < untilMs, `Waited ${withinMs} ms for ${what}`)
      this.#cluster.advance(10)
      this.#cluster.tickAll()
      for (const node of this.#cluster.nodes.values()) this.#work(node)
      this.#cluster.settle()
    }
  }

  #work(node: TestNode): void {
    const { nowMs } = this.#cluster.clock
    const begunMs = this.#begunMs.get(node)
    if (begunMs !== undefined && nowMs - begunMs >= this.#syncMs) {
      node.completeSave()
      this.#begunMs.delete(node)
    }
    if (node.disk.pending.length > 0 && !this.#begunMs.has(node)) this.#begunMs.set(node, nowMs)
  }
}

describe('a leader whose disk is full', () => {
  test('refuses proposals, and accepts them again when there is room', () => {
    const node = leader()
    node.storage(true)
    assert.equal(node.propose(1, 1), 'storage-full')
    assert.equal(node.raft.log.lastIndex, 1)
    node.storage(false)
    assert.equal(node.propose(1), null)
  })

  test('answers reads', () => {
    const node = settledLeader()
    node.receive(acceptedByFull(1, 1, 'n2'), acceptedByFull(1, 1, 'n3'))
    node.storage(true)
    node.step({ type: 'readIndex', readId: 1 })
    const round = Math.max(...node.takeSentOf('AppendEntries').map((message) => message.round))
    node.receive(accepted(1, 1, 'n2', round))
    assert.deepEqual(node.reads, [{ readId: 1, index: 1 }])
  })

  test('hands over to the voter with room, although another voter has the longer log', () => {
    const node = settledLeader()
    node.propose(1)
    node.receive(acceptedByFull(1, 2, 'n2'), accepted(1, 1, 'n3'))
    node.takeSent()
    node.storage(true)
    assert.deepEqual(told(node), [])
    node.receive(accepted(1, 2, 'n3'))
    assert.deepEqual(told(node), ['n3'])
  })

  test('keeps leading while no voter has room, and hands over as soon as one has room', () => {
    const node = settledLeader()
    node.receive(acceptedByFull(1, 1, 'n2'), acceptedByFull(1, 1, 'n3'))
    node.storage(true)
    const beat = () => {
      node.receive(acceptedByFull(1, 1, 'n2'), acceptedByFull(1, 1, 'n3'))
      node.tick(heartbeatIntervalMs)
    }
    for (let waitedMs = 0; waitedMs < 3 * electionTimeoutMaxMs; waitedMs += heartbeatIntervalMs) beat()
    assert.deepEqual([node.role, told(node)], ['leader', []])
    node.receive(accepted(1, 1, 'n2'))
    node.tick()
    assert.deepEqual(told(node), ['n2'])
  })

  test('does not hand over to a voter that has not reported room or has been silent for long', () => {
    const unheard = leader()
    unheard.storage(true)
    unheard.receive(acceptedByFull(1, 1, 'n2'))
    unheard.tick()
    assert.deepEqual(told(unheard), [])
    const silent = settledLeader()
    silent.tick(electionTimeoutMinMs)
    silent.receive(acceptedByFull(1, 1, 'n2'))
    silent.tick(heartbeatIntervalMs)
    silent.storage(true)
    assert.deepEqual(told(silent), [])
  })

  test('does not hand over to a learner', () => {
    const node = leader({ learners: ['n4'] })
    node.receive(acceptedByFull(1, 1, 'n2'), acceptedByFull(1, 1, 'n3'), accepted(1, 1, 'n4'))
    node.storage(true)
    assert.deepEqual(told(node), [])
  })

  test('tries again when the other voter does not take over in time', () => {
    const node = settledLeader()
    node.storage(true)
    const first = told(node)
    for (let waitedMs = 0; waitedMs <= electionTimeoutMaxMs; waitedMs += heartbeatIntervalMs) {
      node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
      node.tick(heartbeatIntervalMs)
    }
    assert.deepEqual([first.length, told(node).length], [1, 1])
  })
})

describe('a follower whose disk is full', () => {
  function fullFollower(): TestNode {
    const node = follower({ log: [1] })
    node.storage(true)
    return node
  }

  test('reports that in every answer, and still appends entries', () => {
    const node = fullFollower()
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 1 }, entries: logOf([1], 2) }))
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 } }))
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 9 } }))
    assert.deepEqual(
      node.takeSentOf('AppendEntriesResponse').map(({ success, isStorageFull }) => [success, isStorageFull]),
      [
        [true, true],
        [true, true],
        [false, true],
      ],
    )
    assert.equal(node.disk.lastIndex, 2)
    node.storage(false)
    node.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 } }))
    assert.equal(node.takeSentOf('AppendEntriesResponse')[0]?.isStorageFull, false)
  })

  test('votes', () => {
    const node = fullFollower()
    node.step({ type: 'peerDown', id: 'n2' })
    node.receive(requestPreVote({ from: 'n3', term: 2, lastEntry: { term: 1, index: 1 } }))
    node.receive(requestVote({ from: 'n3', term: 2, lastEntry: { term: 1, index: 1 } }))
    assert.deepEqual(
      node.takeSent().flatMap((message) => ('voteGranted' in message ? [message.voteGranted] : [])),
      [true, true],
    )
  })
})

describe('in a cluster', () => {
  function leads(cluster: Cluster): NodeId {
    return (cluster.leader() ?? assert.fail('No leader')).id
  }

  test('leadership moves to the only node that has room, and stays there', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    for (const id of ['n1', 'n2']) cluster.node(id).storage(true)
    cluster.run(electionTimeoutMaxMs)
    assert.equal(leads(cluster), 'n3')
    const { currentTerm } = cluster.node('n3').raft
    cluster.run(5 * electionTimeoutMaxMs)
    assert.deepEqual([leads(cluster), cluster.node('n3').raft.currentTerm], ['n3', currentTerm])
    cluster.propose('n3')
    cluster.settle()
    assert.equal(cluster.node('n1').disk.lastIndex, cluster.node('n3').raft.log.lastIndex)
  })

  test('leadership does not move while all disks are full, and proposals work again when there is room', () => {
    const cluster = new Cluster({ voters: 3 })
    for (const id of cluster.voters) cluster.node(id).storage(true)
    cluster.elect('n1')
    cluster.run(5 * electionTimeoutMaxMs)
    assert.deepEqual([leads(cluster), cluster.node('n1').raft.currentTerm], ['n1', 1])
    cluster.propose('n1')
    assert.equal(cluster.node('n1').raft.log.lastIndex, 1)
    for (const id of cluster.voters) cluster.node(id).storage(false)
    cluster.propose('n1')
    cluster.settle()
    assert.equal(cluster.node('n2').raft.commitIndex, 2)
  })
})
