// Early commit. With three voters, the leader and one follower are a majority. So the leader *tells* how much of its
// log is durable, and a follower commits what is durable on both. That saves two hops: the acknowledgement, and the
// commit index in return. The idea is from David Turner, "Faster commitment in small Paxos clusters" (2017).
//
// Why it is safe: the follower applies the leader's own rule (§5.4.2). An entry of the current term is on the disks of
// a majority, and both nodes wrote it there in that term. Only this leader creates entries of the term, so both logs
// are equal through the entry. Every later leader needs the vote of one of the two, and therefore has the entry
// (§5.4.3). That proof does not need the leader to know of the commit. What was told is part of the role on both sides,
// so it ends with the term.
//
// What it changes: a client may have seen an entry that the leader has not committed yet. Whatever must include all
// acknowledged writes therefore uses `maxCommitIndex`:
//
// - A read waits until the leader has committed that index (reads.ts). A read under a lease must not wait, so a leader
//   with leases tells nothing.
// - A node whose disk may have gone back is confirmed only when it holds that index (confirmation.ts).
//
// What it costs: if no follower can save a told entry, reads wait together with the writes, and sessions lose their
// locks. So the leader tells only while every voter keeps up. Telling less is always safe.

import type { NodeId } from './entry.ts'
import type { Follower, Leading } from './role.ts'
import { isMajorityWith, type RaftState, voters } from './state.ts'

/** No node has committed an entry after this index in the term of this leader. */
export function maxCommitIndex(s: RaftState, role: Leading): number {
  return Math.max(s.commitIndex, role.toldIndex)
}

/** Call it when more of the leader's log is durable. */
export function tellDurable(s: RaftState, role: Leading): void {
  if (s.options.leaseReads) return
  if (s.commitIndex < Math.max(role.noopIndex, s.log.configuration.index)) return
  const others = voters(s).filter((id) => id !== s.options.id)
  if (others.length > 0 && others.every((id) => isMajorityWith(s, id) && keepsUp(s, role, id)))
    role.toldIndex = s.log.durableIndex
}

function keepsUp({ nowMs, options }: RaftState, role: Leading, id: NodeId): boolean {
  const progress = role.progress.get(id)
  if (progress?.state !== 'replicate' || progress.lost || !progress.hasRoom) return false
  const isHeard = nowMs - progress.lastContactMs < 2 * options.heartbeatIntervalMs
  return isHeard && nowMs - progress.oldestSentMs < options.heartbeatIntervalMs
}

/** Call it when the leader has told more, or more of the follower's log is durable. */
export function commitEarly(s: RaftState, { leader, toldIndex }: Follower): void {
  const index = Math.min(toldIndex, s.log.durableIndex)
  if (leader === null || index <= s.commitIndex || s.log.termAt(index) !== s.currentTerm) return
  if (s.log.configuration.index <= s.commitIndex && isMajorityWith(s, leader)) s.commitIndex = index
}
