// Reads without a round trip (§6.4.1 of Ongaro's thesis): the leader answers alone while no other node can have become
// leader.
//
// A voter *guarantees* in its answer to an AppendEntries that it does not help another node to become leader. This
// lease guarantee lasts for `leaseMs` from the arrival of the request. The voter grants no pre-vote and no vote, and
// does not start an election itself, even if it loses the leader meanwhile. The leader *counts* a guarantee from a
// moment before it sent the request. It holds a lease while the guarantees of a majority last, including its own.
//
// Why no other node can lead during a lease: the winner of a later term needs the vote of a voter whose guarantee
// counts. There are three cases.
// 1. The voter keeps its guarantee, and does not vote.
// 2. The voter is the leader itself. Then it no longer leads.
// 3. The voter votes because a leader asked for the election (TimeoutNow). That leader led the term just before. If it
//    held the lease, it gave up the lease before it asked. If it is a later leader, this proof applies to its own
//    election.
//
// Why such a voter exists while members change: the leader counts the guarantees of a majority of its latest
// configuration. The first winner of a later term has every committed entry, so its latest configuration is the same
// one or the one before it. These two differ by at most one voter, so their majorities share a voter (membership.ts).
//
// Why the leader counts a shorter time than `leaseMs`: no clock runs faster than 1 + d or slower than 1 - d of true
// time. So a guarantee of `leaseMs` lasts for at least leaseMs / (1 + d) of true time. When the leader's clock shows e
// since it sent the request, at most e / (1 - d) of true time has passed. The guarantee lasts while e < leaseMs (1 - d)
// / (1 + d), and 1 - 2d is less than that fraction. This does not hold for a machine whose clock stops while it is
// suspended.
//
// A lease also holds while the leader's own disk hangs, because the majority keeps its guarantees.

import { type IndexedConfiguration, isOnlyVoter, majorityReached } from './configuration.ts'
import type { AppendEntriesResponse } from './messages.ts'
import type { Progress } from './progress.ts'
import type { Leading } from './role.ts'
import { type RaftOptions, type RaftState, voters } from './state.ts'

/**
 * Returns until when a starting node must not vote, because of lease guarantees that it may have given before the
 * start. The disk records only their longest duration, since ELECTION_TIMEOUT_MIN_MS may be lower now. The node still
 * votes in a leadership transfer (TimeoutNow). A node without a term has guaranteed nothing.
 */
export function boundFromStart(options: RaftOptions, configuration: IndexedConfiguration, nowMs: number): number {
  const { id, promisedMs, electionTimeoutMinMs, recovered } = options
  if (promisedMs === null || recovered.hardState.currentTerm === 0) return Number.NEGATIVE_INFINITY
  // A node that was founded as the only voter never had another leader.
  if (configuration.index === 0 && isOnlyVoter(configuration.configuration, id)) return Number.NEGATIVE_INFINITY
  // Wait at least one election timeout, because release 0.4 did not store how long its lease guarantees lasted.
  return nowMs + Math.max(promisedMs, electionTimeoutMinMs)
}

/** Whether a guarantee forbids this node to help another node to become leader. */
export function isBound(s: RaftState): boolean {
  return s.nowMs < s.boundUntilMs
}

/** Extends the guarantee to the leader whose message has just arrived. Returns `leaseMs` for the answer. */
export function guaranteeLease(s: RaftState): number {
  if (!s.options.leaseReads) return 0
  s.boundUntilMs = Math.max(s.boundUntilMs, s.nowMs + s.options.electionTimeoutMinMs)
  return Math.floor(s.options.electionTimeoutMinMs)
}

/** Records until when a follower has guaranteed not to vote for another node, which extends the leader's lease. */
export function countGuarantee(s: RaftState, role: Leading, progress: Progress, message: AppendEntriesResponse): void {
  if (message.leaseMs === 0) return
  const sent = role.rounds.findLast(({ round }) => round <= message.round)
  if (sent === undefined) return
  const { maxClockDriftPpm, electionTimeoutMinMs } = s.options
  // Cap the follower's guarantee at this node's election timeout, so that the lease never outlasts `holdsQuorum`.
  const leaseMs = Math.min(message.leaseMs, electionTimeoutMinMs) * (1 - (2 * maxClockDriftPpm) / 1_000_000)
  progress.guaranteedUntilMs = Math.max(progress.guaranteedUntilMs, sent.startedMs + leaseMs)
}

/**
 * Index through which this node knows everything that was committed in the cluster by `nowMs`. Null when this node
 * cannot prove that.
 */
export function leaseReadIndex(s: RaftState, nowMs: number): number | null {
  const { role, options } = s
  if (role.name !== 'leader' || !options.leaseReads || role.isLeaseGivenUp) return null
  // Before the no-op of this term is committed, the commit index may lag behind what an earlier leader acknowledged.
  if (s.commitIndex < role.noopIndex) return null
  const guaranteed = voters(s).map((id) =>
    id === options.id
      ? Number.POSITIVE_INFINITY
      : (role.progress.get(id)?.guaranteedUntilMs ?? Number.NEGATIVE_INFINITY),
  )
  return nowMs < majorityReached(guaranteed) ? s.commitIndex : null
}
