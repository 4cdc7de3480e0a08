// With three voters, a follower commits what is durable on it and on the leader. See src/server/raft/early-commit.ts.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { AppendEntries } from '../../../src/server/raft/messages.ts'
import {
  accepted,
  acceptedByFull,
  appendEntries,
  configurationEntry,
  founding,
  logOf,
  rejected,
} from '../../tools/raft/kit/entries.ts'
import { follower, leader } from '../../tools/raft/kit/roles.ts'
import { TestNode, type TestNodeSetup, testTimings } from '../../tools/raft/kit/test-node.ts'

const { heartbeatIntervalMs, electionTimeoutMaxMs } = testTimings
const three = ['n1', 'n2', 'n3']

/** A leader of term 1. Every voter has acknowledged its no-op. */
function settled(setup: TestNodeSetup = {}): TestNode {
  const node = leader(setup)
  for (const id of (setup.voters ?? three).slice(1)) node.receive(accepted(1, 1, id))
  node.takeSent()
  return node
}

function toldIndex({ raft: { role } }: TestNode): number {
  assert(role.name === 'leader')
  return role.toldIndex
}

function tellsNextEntry(node: TestNode): boolean {
  assert.equal(node.propose(1), null)
  return toldIndex(node) === node.raft.log.lastIndex
}

function demote(node: TestNode, id: NodeId): void {
  // The leader learns at a heartbeat that the other voters have caught up.
  node.tick(heartbeatIntervalMs)
  assert.equal(node.change({ kind: 'demote', id }), null)
}

function notices(node: TestNode): string[] {
  const sent = node.takeSentOf('AppendEntries').filter(({ isNotice }) => isNotice)
  return sent.map(({ to, toldIndex, leaderCommit }) => `${to}: told ${toldIndex}, committed ${leaderCommit}`)
}

describe('the leader', () => {
  test('a leader tells of an entry only when the entry is durable on its own disk', () => {
    const node = settled()
    node.holdSaves = true
    node.propose(1)
    node.propose(1)
    assert.deepEqual(notices(node), [])
    node.completeSave()
    assert.deepEqual(notices(node), ['n2: told 2, committed 1', 'n3: told 2, committed 1'])
    assert.deepEqual([node.raft.commitIndex, node.raft.maxCommitIndex], [1, 2])
  })

  test('a leader does not take back what it has told', () => {
    const node = settled()
    node.propose(1)
    node.step({ type: 'peerDown', id: 'n3' })
    node.propose(1)
    assert.equal(node.raft.maxCommitIndex, 2)
  })

  test('a leader that is elected again has told nothing', () => {
    const node = settled()
    assert(tellsNextEntry(node))
    node.tick(electionTimeoutMaxMs + 1)
    node.tick(electionTimeoutMaxMs)
    for (const type of ['RequestPreVoteResponse', 'RequestVoteResponse'] as const)
      node.receive({ type, from: 'n2', to: 'n1', term: 2, voteGranted: true })
    assert.equal(toldIndex(node), 0)
  })

  test('a leader tells only if the majority is two', () => {
    const tells = (count: number) => tellsNextEntry(settled({ voters: [...three, 'n4', 'n5'].slice(0, count) }))
    assert.deepEqual([1, 2, 3, 4, 5].filter(tells), [2, 3])
  })

  test('a leader with leases tells nothing', () => {
    assert(!tellsNextEntry(settled({ options: { leaseReads: true } })))
  })

  test('a leader tells nothing before its no-op is committed', () => {
    const node = leader()
    node.receive(accepted(1, 0, 'n2'), accepted(1, 0, 'n3'))
    assert(!tellsNextEntry(node))
    node.receive(accepted(1, 1, 'n2'))
    assert(tellsNextEntry(node))
  })

  test('a leader tells nothing before its newest configuration is committed', () => {
    const node = settled()
    demote(node, 'n3')
    assert(!tellsNextEntry(node))
    node.receive(accepted(1, 2, 'n2'))
    assert(tellsNextEntry(node))
  })

  test('a leader that is not a voter tells nothing', () => {
    const node = settled()
    node.holdSaves = true
    demote(node, 'n1')
    node.propose(1)
    node.receive(accepted(1, 2, 'n2'), accepted(1, 2, 'n3'))
    node.completeSaves()
    assert.deepEqual([node.raft.commitIndex, toldIndex(node)], [2, 0])
  })

  const troubles: Readonly<Record<string, (node: TestNode) => void>> = {
    'has lost its connection': (node) => node.step({ type: 'peerDown', id: 'n3' }),
    'is silent for two heartbeats': (node) => node.tick(2 * heartbeatIntervalMs),
    'has a full disk': (node) => node.receive(acceptedByFull(1, 1, 'n3')),
    'is being probed': (node) => {
      node.propose(1)
      node.receive(rejected(1, 2, { term: 1, index: 1 }, 'n3'))
    },
    'leaves a batch unanswered for a heartbeat': (node) => {
      node.propose(1)
      node.tick(heartbeatIntervalMs)
      node.receive(accepted(1, 1, 'n3'))
    },
  }
  for (const [trouble, cause] of Object.entries(troubles)) {
    test(`a leader tells nothing while a voter ${trouble}`, () => {
      const node = settled()
      cause(node)
      node.receive(accepted(1, node.raft.log.lastIndex, 'n2'))
      assert(!tellsNextEntry(node))
      node.receive(accepted(1, node.raft.log.lastIndex, 'n3'))
      assert(tellsNextEntry(node))
    })
  }

  test('a silent learner does not keep the leader from telling', () => {
    assert(tellsNextEntry(settled({ learners: ['n4'] })))
  })

  test('a leader announces the commit of a told entry only to the follower that has not saved it', () => {
    const node = settled()
    node.propose(1)
    node.takeSent()
    node.receive(accepted(1, 2, 'n2'))
    assert.deepEqual(notices(node), ['n3: told 2, committed 2'])
  })
})

describe('the follower', () => {
  const told = (toldIndex: number, fields: Partial<AppendEntries> = {}) =>
    appendEntries({ term: 1, toldIndex, isNotice: false, ...fields })

  test('a follower commits no more than it was told, and does not answer a notice', () => {
    const node = follower({ log: [1, 1, 1] })
    node.receive(told(2, { prev: { term: 1, index: 3 }, isNotice: true }))
    assert.deepEqual([node.raft.commitIndex, node.sent], [2, []])
  })

  test('a follower commits a told entry only when the entry is durable on its own disk', () => {
    const node = follower({ log: [1] })
    node.holdSaves = true
    node.receive(told(2, { entries: logOf([1, 1]) }))
    assert.equal(node.raft.commitIndex, 1)
    node.completeSaves()
    assert.equal(node.raft.commitIndex, 2)
  })

  test('a follower does not commit an entry of an earlier term early', () => {
    const node = follower({ log: [1, 1], currentTerm: 2 })
    node.receive(told(3, { term: 2 }))
    assert.equal(node.raft.commitIndex, 0)
  })

  test('a follower commits early only if it and the leader are a majority', () => {
    for (const members of [
      { voters: [...three, 'n4'] },
      { voters: ['n2', 'n3', 'n4'], learners: ['n1'] },
      { voters: ['n1', 'n3', 'n4'], learners: ['n2'] },
    ]) {
      const node = follower({ log: [1], ...members })
      node.receive(told(1))
      assert.equal(node.raft.commitIndex, 0, members.voters.join())
    }
  })

  test('a follower commits nothing early before its newest configuration is committed', () => {
    const node = follower({ voters: [...three, 'n4'] })
    const entries = [configurationEntry({ term: 1, index: 1 }, founding(three).configuration), ...logOf([1], 2)]
    node.receive(told(2, { entries }))
    assert.equal(node.raft.commitIndex, 0)
    node.receive(told(2, { entries, leaderCommit: 1 }))
    assert.equal(node.raft.commitIndex, 2)
  })

  test('a follower forgets what it was told when the term changes', () => {
    for (const from of ['n2', 'n3']) {
      const node = follower()
      node.receive(told(2), told(0, { from, term: 2, entries: logOf([2, 2]) }))
      assert.deepEqual([node.raft.log.durableIndex, node.raft.commitIndex], [2, 0])
    }
  })

  test('a follower that has committed its whole log early still says when its patience ends', () => {
    const node = follower()
    node.step({ type: 'patience', isPatient: true })
    node.receive(told(1, { entries: logOf([1]) }))
    node.step({ type: 'patience', isPatient: false })
    assert.deepEqual([node.raft.commitIndex, ...node.sent.map((answer) => 'isPatient' in answer)], [1, true, false])
  })

  test('a node that has booted is confirmed only when it holds what the leader has told', () => {
    const saved = { commitIndex: 0, commitTerm: 0, isUnconfirmed: true }
    const node = new TestNode({ log: [1], options: { saved, bootWaitMs: 30_000 } })
    const prev = { term: 1, index: 1 }
    node.receive(told(2, { prev, leaderCommit: 1 }))
    assert.equal(node.raft.unconfirmedUntilMs, 30_000)
    node.receive(told(2, { prev, leaderCommit: 1, entries: logOf([1], 2) }))
    assert.equal(node.raft.unconfirmedUntilMs, null)
  })
})

describe('reads', () => {
  const request = (from: NodeId, readId = 1) => ({ type: 'ReadIndexRequest', from, to: 'n1', term: 1, readId }) as const
  const answers = (node: TestNode) => node.takeSentOf('ReadIndexResponse').map(({ index }) => index)
  const newestRound = (node: TestNode) => Math.max(...node.takeSentOf('AppendEntries').map(({ round }) => round))

  test('a read includes what was told, and waits until the leader has committed it', () => {
    const node = settled()
    node.propose(1)
    node.step({ type: 'readIndex', readId: 1 })
    node.receive(accepted(1, 1, 'n3', newestRound(node)), request('n3'))
    assert.deepEqual([node.reads, answers(node)], [[], []])
    node.receive(accepted(1, 2, 'n2'))
    assert.deepEqual([node.reads, answers(node)], [[{ readId: 1, index: 2 }], [2]])
  })

  test('the read of a follower that is a majority with the leader needs no round', () => {
    const node = settled()
    node.receive(request('n2'))
    assert.deepEqual(node.sent, [{ type: 'ReadIndexResponse', from: 'n1', to: 'n2', term: 1, readId: 1, index: 1 }])
  })

  test('the read of a member that is not a majority with the leader waits for a round', () => {
    for (const members of [{ voters: [...three, 'n4'] }, { learners: ['n4'] }]) {
      const node = settled(members)
      node.receive(request('n4'))
      assert(node.sent.every(({ type }) => type === 'AppendEntries'))
      const round = newestRound(node)
      node.receive(accepted(1, 1, 'n2', round), accepted(1, 1, 'n3', round))
      assert.deepEqual(answers(node), [1])
    }
  })

  test('the read of a follower waits for the commit of the no-op', () => {
    const node = leader()
    node.receive(request('n2'))
    assert.deepEqual(answers(node), [])
  })

  test('a request from an earlier term confirms no read', () => {
    const node = leader({ currentTerm: 1 })
    node.receive(accepted(2, 1, 'n2'), request('n2'))
    assert(answers(node).every((index) => index === null))
  })

  test('a leader keeps only the newest 1,000 reads while commits are stuck', () => {
    const node = settled()
    node.propose(1)
    for (let readId = 1; readId <= 1005; readId++) node.receive(request('n3', readId))
    node.receive(accepted(1, 2, 'n2'))
    const readIds = node.takeSentOf('ReadIndexResponse').map(({ readId }) => readId)
    assert.deepEqual([readIds.length, readIds.at(-1)], [1000, 1005])
  })
})
