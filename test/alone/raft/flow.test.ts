// How a leader replicates to its followers: probes, streams within a window, entries from memory or disk, and recovery
// from lost messages.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { AppendEntries } from '../../../src/server/raft/messages.ts'
import { accepted, proposal, rejected } from '../../tools/raft/kit/entries.ts'
import { leader } from '../../tools/raft/kit/roles.ts'
import { type TestNode, testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

const { heartbeatIntervalMs } = testTimings

/** A leader of term 1 that streams to n2 and has no entries in flight. n3 is silent. */
function streaming(options: Parameters<typeof leader>[0] = {}): TestNode {
  const node = leader(options)
  node.receive(accepted(1, 1, 'n2'))
  node.takeSent()
  return node
}

function sentTo(node: TestNode, to: NodeId): AppendEntries[] {
  return node.takeSentOf('AppendEntries').filter((message) => message.to === to)
}

function indexes(messages: readonly AppendEntries[]): number[][] {
  return messages.map((message) => message.entries.map((entry) => entry.index))
}

test('a leader sends no proposals to a follower that it is probing', () => {
  const node = leader()
  for (let i = 0; i < 3; i++) node.propose(1)
  assert.deepEqual(node.takeSent(), [])
})

test('the answer to a probe starts the stream with every entry that waited', () => {
  const node = leader()
  for (let i = 0; i < 3; i++) node.propose(1)
  node.receive(accepted(1, 0, 'n2'))
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[1, 2, 3, 4]])
})

test('a leader streams without waiting for answers until the window is full', () => {
  const node = streaming({ options: { maxInFlightMessages: 2 } })
  for (let i = 0; i < 4; i++) node.propose(1)
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[2], [3]])
  node.receive(accepted(1, 2, 'n2'))
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[4, 5]])
})

test('the window is limited in bytes as well as in messages', () => {
  const node = streaming({ options: { maxInFlightMessages: 2, maxMessageBytes: 50 } })
  node.propose(150)
  node.propose(1)
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[2]])
  node.receive(accepted(1, 2, 'n2'))
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[3]])
})

test('a window of many messages holds only as many full ones as maxInFlightBytes allows', () => {
  const node = streaming({ options: { maxInFlightMessages: 8, maxMessageBytes: 50, maxInFlightBytes: 100 } })
  node.propose(42, 42, 42)
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[2], [3]])
})

test('a leader splits entries into messages of at most maxMessageBytes, or of one larger entry', () => {
  const node = streaming({ options: { maxMessageBytes: 40 } })
  node.propose(12, 12, 12, 60, 12)
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[2, 3], [4], [5], [6]])
})

test('a full window does not hold back the heartbeat', () => {
  const node = streaming({ options: { maxInFlightMessages: 1 } })
  node.propose(1)
  node.takeSent()
  node.tick(heartbeatIntervalMs)
  assert.deepEqual(
    sentTo(node, 'n2').map(({ prev, entries }) => [prev.index, entries.length]),
    [[2, 0]],
  )
})

test('the next heartbeat detects lost entries, and the leader sends them again', () => {
  const node = streaming({ options: { maxInFlightMessages: 1 } })
  node.propose(1)
  node.propose(1)
  node.takeSent()
  node.tick(heartbeatIntervalMs)
  node.takeSent()
  node.receive(rejected(1, 2, { term: 1, index: 1 }, 'n2'))
  assert.deepEqual(
    sentTo(node, 'n2').map(({ prev, entries }) => [prev.index, entries.length]),
    [[1, 0]],
  )
  node.receive(accepted(1, 1, 'n2'))
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[2, 3]])
})

test('the answer to the next heartbeat replaces lost answers', () => {
  const node = streaming({ options: { maxInFlightMessages: 1 } })
  node.propose(1)
  node.propose(1)
  node.takeSent()
  node.tick(heartbeatIntervalMs)
  node.takeSent()
  node.receive(accepted(1, 2, 'n2'))
  assert.equal(node.raft.commitIndex, 2)
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[3]])
})

test('the next heartbeat repeats a lost probe', () => {
  const node = leader()
  node.propose(1)
  node.tick(heartbeatIntervalMs)
  assert.equal(sentTo(node, 'n2').length, 1)
  node.receive(accepted(1, 0, 'n2'))
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[1, 2]])
})

test('the refusals of several messages in flight lead to a single probe', () => {
  const node = streaming({ options: { maxInFlightMessages: 16 } })
  for (let i = 0; i < 8; i++) node.propose(1)
  node.takeSent()
  for (let prev = 2; prev <= 8; prev++) node.receive(rejected(1, prev, { term: 1, index: 1 }, 'n2'))
  assert.deepEqual(
    sentTo(node, 'n2').map(({ prev, entries }) => [prev.index, entries.length]),
    [[1, 0]],
  )
})

function toldOfCommit(node: TestNode): (readonly [NodeId, number])[] {
  return node.takeSentOf('AppendEntries').map(({ to, leaderCommit }) => [to, leaderCommit] as const)
}

const patient = (index: number, from: NodeId) => ({ ...accepted(1, index, from), isPatient: true }) as const

/** A leader of four patient followers. No entries are in flight, and every follower knows the commit index. */
function settledFive(): TestNode {
  const node = leader({ voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })
  for (const id of ['n2', 'n3', 'n4', 'n5']) node.receive(patient(1, id))
  node.tick()
  node.takeSent()
  return node
}

test('patient followers without entries in flight learn of a commit once, when it is announced', () => {
  const node = settledFive()
  node.propose(1)
  node.takeSent()
  node.receive(patient(2, 'n2'), patient(2, 'n3'))
  assert.equal(node.raft.commitIndex, 2)
  assert.deepEqual(toldOfCommit(node), [])
  node.tick()
  // n4 and n5 have not answered yet. They learn of the commit when it is announced after their answer.
  assert.deepEqual(toldOfCommit(node), [
    ['n2', 2],
    ['n3', 2],
  ])
  node.receive(patient(2, 'n4'))
  node.tick()
  assert.deepEqual(toldOfCommit(node), [['n4', 2]])
  node.tick()
  assert.deepEqual(toldOfCommit(node), [])
})

test('only the patient follower that forwarded a proposal learns of its commit immediately', () => {
  const node = settledFive()
  node.step({ type: 'propose', proposals: [proposal(1)], unixMs: 0, forwardedBy: 'n3' })
  node.takeSent()
  node.receive(patient(2, 'n2'), patient(2, 'n3'))
  assert.deepEqual(toldOfCommit(node), [['n3', 2]])
  node.receive(patient(2, 'n3'))
  assert.deepEqual(toldOfCommit(node), [])
})

test('a patient follower learns of a commit immediately when the node asks for that', () => {
  const node = settledFive()
  node.step({ type: 'propose', proposals: [proposal(1)], unixMs: 0 })
  node.takeSent()
  node.receive(patient(2, 'n2'), patient(2, 'n3'))
  node.step({ type: 'announceCommit', to: 'n3' })
  assert.deepEqual(toldOfCommit(node), [['n3', 2]])
})

test('a follower that is not patient learns of a commit immediately, also before it has saved the entry', () => {
  const node = settledFive()
  node.receive(accepted(1, 1, 'n5'))
  node.propose(1)
  node.takeSent()
  node.receive(patient(2, 'n2'), patient(2, 'n3'))
  assert.deepEqual(toldOfCommit(node), [['n5', 2]])
  node.receive(accepted(1, 2, 'n5'))
  assert.deepEqual(toldOfCommit(node), [])
})

describe('entries that have left memory', () => {
  const cold = () => {
    const node = leader({ log: [1, 1, 1, 1], options: { maxCachedBytes: 0, maxMessageBytes: 16 } })
    node.receive(accepted(2, 0, 'n2'))
    return node
  }

  test('are read from disk, one load at a time, until the follower has them all', () => {
    const node = cold()
    assert.deepEqual(node.loads, [{ to: 'n2', from: 1, through: 5, maxBytes: 16 }])
    node.receive(accepted(2, 0, 'n2'))
    node.propose(1)
    assert.equal(node.loads.length, 1)
    const received: number[] = []
    for (let i = 0; i < 10 && node.completeLoad(); i++) {
      for (const message of sentTo(node, 'n2')) {
        received.push(...message.entries.map((entry) => entry.index))
        node.receive(accepted(2, received.at(-1) ?? 0, 'n2'))
      }
    }
    assert.deepEqual(received, [1, 2, 3, 4, 5, 6])
  })

  test('are not sent to a follower that went back to probing during the load', () => {
    const node = cold()
    node.step({ type: 'peerUp', id: 'n2' })
    node.takeSent()
    node.completeLoad()
    assert.deepEqual(indexes(sentTo(node, 'n2')), [[]])
  })

  test('are not sent again when the follower received them during the load', () => {
    const node = cold()
    node.receive(accepted(2, 3, 'n2'))
    node.takeSent()
    node.completeLoad()
    assert.deepEqual(indexes(sentTo(node, 'n2')), [])
    assert.equal(node.loads[0]?.from, 4)
  })

  test('are not sent when another leader replaced them during the load', () => {
    const node = cold()
    const [load] = node.loads.splice(0)
    const stale = node.disk.read(load?.from ?? 0, 2, 1000).map((entry) => ({ ...entry, term: 7 }))
    node.takeSent()
    node.step({ type: 'loaded', to: 'n2', from: 1, entries: stale })
    assert.deepEqual(indexes(sentTo(node, 'n2')), [])
    assert.equal(node.loads.length, 1)
  })

  test('are ignored when the node stopped being the leader during the load', () => {
    const node = cold()
    node.tick(5000)
    assert.equal(node.role, 'follower')
    node.completeLoad()
    assert.deepEqual(sentTo(node, 'n2'), [])
  })

  test('are not requested again immediately when the disk does not hold them', () => {
    const node = cold()
    const [load] = node.loads.splice(0)
    assert.equal(load?.from, 1)
    node.step({ type: 'loaded', to: 'n2', from: 1, entries: [] })
    assert.deepEqual(node.loads, [], 'a load that finds nothing was repeated immediately, which would never end')
  })
})

describe('a new connection', () => {
  test('makes the leader probe immediately for entries that the old connection lost', () => {
    const node = streaming()
    node.propose(1)
    node.takeSent()
    node.step({ type: 'peerUp', id: 'n2' })
    assert.deepEqual(
      sentTo(node, 'n2').map(({ prev, entries }) => [prev.index, entries.length]),
      [[1, 0]],
    )
    node.receive(accepted(1, 1, 'n2'))
    assert.deepEqual(indexes(sentTo(node, 'n2')), [[2]])
  })

  test('to a follower that never answered in this term does not make the leader resend the whole log', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    cluster.propose('n1', 50)
    cluster.settle()
    cluster.crash('n1')
    cluster.elect('n2')
    cluster.propose('n2')
    cluster.settle()
    cluster.restart('n1')
    const before = cluster.node('n1').raft.log.lastIndex
    cluster.node('n2').step({ type: 'peerUp', id: 'n1' })
    cluster.collect()
    const sent: number[] = []
    for (let i = 0; i < 100; i++) {
      const message = cluster.network.shift()
      if (message === undefined && !cluster.node('n2').completeLoad()) break
      if (message?.type === 'AppendEntries') sent.push(...message.entries.map((entry) => entry.index))
      if (message !== undefined) cluster.deliver(message)
      cluster.collect()
    }
    assert.deepEqual(cluster.node('n1').terms, cluster.node('n2').terms)
    const repeated = sent.filter((index) => index <= before)
    assert.deepEqual(repeated, [], `${repeated.length} entries that the follower has were sent again`)
  })
})

test('the proposals of one turn share a message and a place in the window, whichever nodes have forwarded them', () => {
  const node = streaming({ options: { maxInFlightMessages: 1 } })
  for (const forwardedBy of ['n2', 'n3'])
    node.step({ type: 'propose', proposals: [proposal(1)], unixMs: 0, forwardedBy }, false)
  node.drain()
  assert.deepEqual(indexes(sentTo(node, 'n2')), [[2, 3]])
  const { role } = node.raft
  assert.equal(role.name === 'leader' && role.uncommitted.length, 1)
})
