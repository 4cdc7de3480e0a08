// Brings a single node into a role with the messages of its peers. Every save is complete, and no message is left to
// send.

import type { NodeId } from '../../../../src/server/raft/entry.ts'
import { appendEntries } from './entries.ts'
import { TestNode, type TestNodeSetup, testTimings } from './test-node.ts'

const others: readonly NodeId[] = ['n2', 'n3']

/** A follower of n2 in `currentTerm`, which is 1 by default. */
export function follower(setup: TestNodeSetup = {}): TestNode {
  const node = new TestNode({ currentTerm: 1, ...setup })
  node.receive(appendEntries({ to: node.id, term: node.raft.currentTerm }))
  node.takeSent()
  return node
}

export function precandidate(setup: TestNodeSetup = {}): TestNode {
  const node = new TestNode(setup)
  node.tick(testTimings.electionTimeoutMaxMs)
  node.takeSent()
  return node
}

/** A candidate in the term after `currentTerm`. */
export function candidate(setup: TestNodeSetup = {}): TestNode {
  const node = precandidate(setup)
  const term = node.raft.currentTerm + 1
  for (const from of setup.voters?.slice(1) ?? others) {
    if (node.role !== 'precandidate') break
    node.receive({ type: 'RequestPreVoteResponse', from, to: node.id, term, voteGranted: true })
  }
  node.takeSent()
  return node
}

/** A leader in the term after `currentTerm`. Its no-op is saved, and no follower has answered yet. */
export function leader(setup: TestNodeSetup = {}): TestNode {
  const node = candidate(setup)
  const term = node.raft.currentTerm
  for (const from of setup.voters?.slice(1) ?? others) {
    if (node.role !== 'candidate') break
    node.receive({ type: 'RequestVoteResponse', from, to: node.id, term, voteGranted: true })
  }
  node.takeSent()
  return node
}

export const makeRole = { follower, precandidate, candidate, leader }
