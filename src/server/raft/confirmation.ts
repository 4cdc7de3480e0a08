// Keeps one disk that has gone back from deciding an election.
//
// Raft assumes that a node keeps what it has acknowledged. A virtual machine that returns to a snapshot does not, and
// neither does a log whose end is damaged. Such a node cannot tell, but it has booted or found a torn end. So after
// each of these, a node is unconfirmed, and its votes say so.
//
// A committed entry was on a majority, and one of those nodes may have lost it. A candidate wins in one of three ways,
// and each includes a voter that still has the entry. That voter refuses a candidate which lacks the entry (§5.4.1).
//
// - A majority of confirmed voters shares a node with that majority, and a confirmed node has lost nothing.
// - One vote more than a majority shares two nodes with it. This elects a leader after all machines have booted.
// - All votes include all of it. This lets one or two voters elect a leader. A sole voter has no other copy.
//
// A node is confirmed when it again holds all that a leader has committed or told (early-commit.ts). It is also
// confirmed after `bootWaitMs`, because a voter that stays away must not stop a healthy majority indefinitely.

import { quorum } from './configuration.ts'
import type { Vote } from './role.ts'
import { isHardStateDurable, type RaftState } from './state.ts'

/** `votes` has one item for each voter, which is undefined until that voter has answered. */
export function winsElection(votes: readonly (Vote | undefined)[]): boolean {
  const confirmed = votes.filter((vote) => vote === 'granted').length
  const all = confirmed + votes.filter((vote) => vote === 'unconfirmed').length
  const majority = quorum(votes.length)
  return confirmed >= majority || all > majority || (all === votes.length && all > 0)
}

/** Only the first commit index of each leader counts. Under constant load, the newest one is always ahead. */
export function noteLeaderCommit(s: RaftState, index: number): void {
  if (s.unconfirmed !== null && s.unconfirmed.goal?.term !== s.currentTerm)
    s.unconfirmed.goal = { term: s.currentTerm, index }
}

export function confirmIfDue(s: RaftState): void {
  if (s.unconfirmed === null) return
  if (s.role.name === 'leader') noteLeaderCommit(s, s.role.noopIndex)
  const { goal, untilMs } = s.unconfirmed
  const heldIndex = Math.min(s.commitIndex, s.log.durableIndex)
  // Until a leader has committed an entry of its own term, it does not know what earlier leaders have committed (§8).
  const isCaughtUp = goal?.term === s.currentTerm && heldIndex >= goal.index && s.log.termAt(heldIndex) === goal.term
  if ((isCaughtUp && isHardStateDurable(s)) || s.nowMs >= untilMs) s.unconfirmed = null
}
