// Proves that two logs have forked: Raft cannot bring them together without losing or confusing entries. That happens
// only after a disk has gone back to an earlier state, and its node has helped to elect a leader.
//
// A false alarm would separate healthy nodes. So each proof is the violation of a property that Raft guarantees:
//
// 1. One term has two ids. A term has one leader (§5.2), which draws one id.
// 2. The logs differ at an index that both nodes know to be committed. A committed entry never changes (§5.4.3).
// 3. A leader differs from what a node knows to be committed, and the leader's term is at least the node's. The node
//    learned of the commit in its own term or earlier, so that leader must have the entry (§5.4). A leader of an older
//    term may be deposed without knowing it, and proves nothing.
//
// These properties hold across time, so a testimony may be of any age. For the same reason, a leader's own term has no
// end: the leader may have appended entries since, but only of that term. A shorter log, a different uncommitted end,
// an unknown id, and an index before a history prove nothing.
//
// Example: n1 knows that entries 1 to 9 of term 1 are committed. n2 leads term 2, which begins at entry 6. By proof 3,
// they have forked at entry 6. If n1 knew only of the commit of entry 5, n2 would rightly replace the rest.

import type { History, TermStart } from './history.ts'

/** What a node says about its log. The proofs need all fields to be of the same moment. */
export interface Testimony {
  readonly history: History
  /** The highest index that the node knows to be committed. */
  readonly commitIndex: number
  /** The current term, durable or not. */
  readonly term: number
  readonly isLeader: boolean
}

export interface Fork {
  /** The first entry that differs. Null when the histories do not reach back to an equal entry. */
  readonly index: number | null
}

/** Null when nothing proves a fork. The order of the arguments does not matter. */
export function findFork(a: Testimony, b: Testimony): Fork | null {
  const [oldestOfA, oldestOfB] = [a.history[0], b.history[0]]
  if (oldestOfA === undefined || oldestOfB === undefined) return null
  const listedFrom = Math.max(oldestOfA.from, oldestOfB.from)
  const index = Math.min(firstDifference(a.history, b.history), firstDifference(b.history, a.history))
  const isProven =
    a.history.some((start) => b.history.some((other) => hasTwoIds(start, other))) ||
    index <= Math.min(a.commitIndex, b.commitIndex) ||
    (a.isLeader && a.term >= b.term && index <= b.commitIndex) ||
    (b.isLeader && b.term >= a.term && index <= a.commitIndex)
  if (!isProven) return null
  return { index: index > listedFrom && Number.isFinite(index) ? index : null }
}

/** The first index at which a term of `history` begins, and `other` lists something else. Otherwise infinity. */
function firstDifference(history: History, other: History): number {
  const differing = history.find((start) => {
    const there = other.findLast(({ from }) => from <= start.from)
    return there !== undefined && (there.term !== start.term || hasTwoIds(start, there))
  })
  return differing?.from ?? Number.POSITIVE_INFINITY
}

function hasTwoIds(a: TermStart, b: TermStart): boolean {
  return a.term === b.term && a.id !== b.id && a.id !== 0 && b.id !== 0
}
