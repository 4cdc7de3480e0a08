// Messages that no correct member can have sent. None of them may reach an assert, change the node or get an answer.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Received } from '../../../src/server/raft/messages.ts'
import {
  accepted,
  appendEntries,
  configurationEntry,
  founding,
  installSnapshot,
  logOf,
  requestVote,
  snapshotOf,
} from '../../tools/raft/kit/entries.ts'
import { makeRole } from '../../tools/raft/kit/roles.ts'
import type { TestNode } from '../../tools/raft/kit/test-node.ts'

/** A follower in term 2 with entries 1 to 3, of which 1 and 2 are committed. */
function follower(): TestNode {
  const node = makeRole.follower({ log: [1, 1, 2], currentTerm: 2 })
  node.receive(appendEntries({ term: 2, prev: { term: 1, index: 2 }, leaderCommit: 2 }))
  node.takeSent()
  return node
}

const timeoutNow: Received = { type: 'TimeoutNow', from: 'n3', to: 'n1', term: 2 }

const toFollower: readonly (readonly [name: string, message: Received, reason: RegExp])[] = [
  ['a second leader of its term', appendEntries({ from: 'n3', term: 2 }), /n2 leads the term 2/],
  ['a snapshot of a second leader', installSnapshot(2, snapshotOf(2, 9), 'n3'), /n2 leads the term 2/],
  ['a transfer by a node that does not lead', timeoutNow, /n2 leads the term 2/],
  ['a leader of term 0', appendEntries({ term: 0 }), /no node leads the term 0/],
  [
    'a leader that replaces a committed entry',
    appendEntries({ from: 'n3', term: 3, prev: { term: 1, index: 1 }, entries: logOf([3], 2) }),
    /would replace entry 2/,
  ],
  [
    'a leader whose log lacks a committed entry',
    appendEntries({ from: 'n3', term: 3, prev: { term: 0, index: 9 } }),
    /entry 2 of term 1 is committed/,
  ],
  [
    'a configuration without voters',
    appendEntries({
      term: 2,
      prev: { term: 2, index: 3 },
      entries: [configurationEntry({ term: 2, index: 4 }, { members: [] })],
    }),
    /entry 4 holds no valid configuration/,
  ],
  [
    'a configuration with invalid members',
    appendEntries({
      term: 2,
      prev: { term: 2, index: 3 },
      entries: [
        { ...configurationEntry({ term: 2, index: 4 }, { members: [] }), payload: Buffer.from('{"members":5}') },
      ],
    }),
    /entry 4 holds no valid configuration/,
  ],
  [
    'a configuration with the same name twice',
    appendEntries({
      term: 2,
      prev: { term: 2, index: 3 },
      entries: [configurationEntry({ term: 2, index: 4 }, founding(['n1', 'n2', 'n2~0a1b2c3d']).configuration)],
    }),
    /entry 4 holds no valid configuration/,
  ],
  [
    'a snapshot with a later configuration',
    installSnapshot(2, snapshotOf(2, 9, { configuration: { ...founding(['n1', 'n2']), index: 10 } })),
    /snapshot holds no valid configuration/,
  ],
  ['a snapshot of a later term', installSnapshot(2, snapshotOf(3, 9)), /later term 3/],
  ['a snapshot that lacks a committed entry', installSnapshot(2, snapshotOf(0, 9)), /of term 1 is committed/],
  ['a term that no election can have reached', requestVote({ term: 2 ** 48 - 1 }), /term \d+ cannot follow 2/],
]

describe('a follower refuses', () => {
  for (const [name, message, reason] of toFollower) {
    test(name, () => {
      const node = follower()
      node.receive(message)
      assert.match(node.impossible.join(), reason)
      assert.deepEqual(node.takeSent(), [])
      assert.deepEqual([node.raft.currentTerm, node.terms, node.raft.leader], [2, [1, 1, 2], 'n2'])
    })
  }
})

describe('a leader refuses', () => {
  const toLeader: readonly (readonly [name: string, message: (term: number) => Received, reason: RegExp])[] = [
    ['another leader of its term', (term) => appendEntries({ term }), /n1 leads the term/],
    ['an acknowledgement of an entry that it does not have', (term) => accepted(term, 99, 'n2'), /entry 99/],
    ['an answer to a round that it has not begun', (term) => accepted(term, 0, 'n2', 99), /round 99/],
  ]
  for (const [name, message, reason] of toLeader) {
    test(name, () => {
      const node = makeRole.leader()
      const { currentTerm } = node.raft
      node.receive(message(currentTerm))
      assert.match(node.impossible.join(), reason)
      assert.deepEqual([node.role, node.raft.currentTerm], ['leader', currentTerm])
    })
  }
})

describe('a term', () => {
  test('can be far ahead of the term of a node that was away', () => {
    const node = makeRole.follower({ currentTerm: 1 })
    node.receive(appendEntries({ term: 1_000_000_000 }))
    assert.equal(node.raft.currentTerm, 1_000_000_000)
  })

  test('that forged messages have raised does not prevent later leaders', () => {
    const node = makeRole.follower({ currentTerm: 1 })
    for (let i = 0; i < 10; i++) {
      node.receive(appendEntries({ from: 'n3', term: node.raft.currentTerm + 2 ** 32 - 1 }))
      node.receive(appendEntries({ term: node.raft.currentTerm + 1 }))
    }
    assert.ok(node.raft.currentTerm < 2 ** 33)
    assert.equal(node.impossible.length, 9)
    assert.equal(node.raft.leader, 'n2')
  })
})

test('neither entries nor a snapshot replace an entry that an earlier run knew to be committed', () => {
  const entries = appendEntries({ term: 2, prev: { term: 1, index: 1 }, entries: logOf([2], 2) })
  const startedWith = (commitIndex: number) =>
    makeRole.follower({
      log: [1, 1, 1],
      currentTerm: 1,
      options: { saved: { commitIndex, commitTerm: 1, isUnconfirmed: false } },
    }).raft
  for (const message of [entries, installSnapshot(2, snapshotOf(2, 2))]) {
    assert.equal(startedWith(1).whyImpossible(message), null)
    assert.match(startedWith(2).whyImpossible(message) ?? '', /would replace entry 2, which is committed/)
  }
})
