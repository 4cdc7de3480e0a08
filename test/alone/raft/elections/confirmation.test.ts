// After a boot, an election needs one more vote, until the node holds what a leader has committed.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findProblems } from '../../../../src/server/node/status/diagnosis.ts'
import { winsElection } from '../../../../src/server/raft/confirmation.ts'
import { appendEntries, logOf, requestPreVote, requestVote } from '../../../tools/raft/kit/entries.ts'
import { TestNode } from '../../../tools/raft/kit/test-node.ts'
import { member, nodeStatus, report, settings } from '../../../tools/statuses.ts'

const lastEntry = { term: 1, index: 1 }

function booted(): TestNode {
  const saved = { commitIndex: 0, commitTerm: 0, isUnconfirmed: true }
  return new TestNode({ log: [1], options: { saved, bootWaitMs: 30_000 } })
}

function grant(type: 'RequestPreVoteResponse' | 'RequestVoteResponse', from: string) {
  return { type, from, to: 'n1', term: 2, voteGranted: true }
}

test('a candidate needs a majority of confirmed voters, one vote more than a majority, or all votes', () => {
  const wins = (votes: string) =>
    winsElection([...votes].map((vote) => (({ c: 'granted', u: 'unconfirmed' }) as const)[vote]))
  for (const votes of ['u', 'uu', 'cc-', 'uuu', 'ccc-', 'uuuu', 'ccc--', 'uuuu-'])
    assert.equal(wins(votes), true, votes)
  for (const votes of ['', 'c-', 'cu-', 'uu-', 'ccu-', 'ccu--', 'uuu--']) assert.equal(wins(votes), false, votes)
})

test('a node that has booted needs the third vote in both rounds, and is confirmed by its first commit', () => {
  const node = booted()
  node.tick(2000)
  const roles = (['RequestPreVoteResponse', 'RequestVoteResponse'] as const).flatMap((type) =>
    ['n2', 'n3'].map((from) => {
      node.receive(grant(type, from))
      return node.raft.role.name
    }),
  )
  assert.deepEqual(
    [...roles, node.raft.unconfirmedUntilMs],
    ['precandidate', 'candidate', 'candidate', 'leader', 30_000],
  )
  const answer = { from: 'n2', to: 'n1', term: 2, round: 0, leaseMs: 0, isStorageFull: false }
  node.receive({ type: 'AppendEntriesResponse', ...answer, success: true, matchIndex: 2 })
  assert.equal(node.raft.unconfirmedUntilMs, null)
})

test('votes and pre-votes say that the node is unconfirmed until its wait is over', () => {
  for (const [afterMs, isUnconfirmed] of [
    [29_999, true],
    [30_000, undefined],
  ] as const) {
    const node = booted()
    node.clock.nowMs = afterMs
    node.receive(requestPreVote({ term: 2, lastEntry }), requestVote({ term: 2, lastEntry }))
    assert.deepEqual(
      node.sent.map((vote) => [vote.voteGranted, vote.isUnconfirmed]),
      Array(2).fill([true, isUnconfirmed]),
    )
  }
})

test("a follower is confirmed only when its leader's commit is durable, and of the leader's term", () => {
  for (const leaderCommit of [1, 3]) {
    const node = booted()
    node.receive(appendEntries({ term: 2, prev: lastEntry, entries: logOf([2], 2), leaderCommit }))
    node.holdSaves = true
    assert.equal(node.raft.commitState?.isUnconfirmed, true)
    node.receive(appendEntries({ term: 2, prev: { term: 2, index: 2 }, entries: logOf([2], 3), leaderCommit: 3 }))
    assert.deepEqual(node.raft.commitState, { commitIndex: 2, commitTerm: 2, isUnconfirmed: leaderCommit === 3 })
    node.completeSave()
    assert.deepEqual(node.raft.commitState, { commitIndex: 3, commitTerm: 2, isUnconfirmed: false })
  }
})

test('no commit index is saved before the term in which it was learnt', () => {
  const node = booted()
  node.holdSaves = true
  node.receive(appendEntries({ term: 2, prev: lastEntry, entries: [], leaderCommit: 1 }))
  assert.equal(node.raft.commitState, null)
  node.completeSave()
  assert.equal(node.raft.commitState?.commitIndex, 1)
})

test('a node that lacks only the extra vote makes a rival give way', () => {
  const node = booted()
  node.tick(2000)
  node.receive(grant('RequestPreVoteResponse', 'n2'))
  node.sent = []
  node.receive(requestPreVote({ from: 'n2', term: 2, lastEntry }))
  assert.deepEqual(
    node.sent.map(({ type }) => type),
    ['RequestPreVote', 'RequestPreVoteResponse'],
  )
})

test('the status names the missing voter and the time that is left', () => {
  const members = [
    member('n1', { self: true, leader: false, report: report({ leader: null }) }),
    member('n2', { self: false, leader: false, report: report({ leader: null, unconfirmedMs: 11_200 }) }),
    member('n3', { self: false, leader: false, reachable: false, report: null }),
  ]
  const [problem] = findProblems(nodeStatus({ leader: null, members }), settings)
  assert.match(`${problem?.name}: ${problem?.what}`, /^no-leader: .*n3 cannot be reached.* n2 may lack .* another 12 s/)
})
