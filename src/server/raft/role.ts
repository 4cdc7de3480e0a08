// The roles. Data that only one role needs is part of that role, and every change of role is checked.

import { assert } from './assert.ts'
import type { NodeId } from './entry.ts'
import type { RequestPreVote } from './messages.ts'
import type { Progress } from './progress.ts'
import type { RoleName } from './work.ts'

export interface Follower {
  readonly name: 'follower'
  leader: NodeId | null
  /** When the leader was last heard. -Infinity when its connection was closed, or when no leader was ever heard. */
  lastLeaderContactMs: number
  electionDeadlineMs: number
  /**
   * Pre-vote requests that this follower has refused because it still heard a leader, or was bound by a lease
   * guarantee. It answers them again when the leader is lost and the guarantee has ended.
   */
  refusedPreVotes: Map<NodeId, RequestPreVote>
  /** The node for which this node has deferred its own election since it last heard the leader. */
  deferredFor: NodeId | null
  /** The index through which the leader has reported its own log as durable (early-commit.ts). */
  toldIndex: number
}

/**
 * A voter's answer in an election. `unconfirmed` is a grant from a node whose disk may have lost writes
 * (confirmation.ts).
 */
export type Vote = 'granted' | 'unconfirmed' | 'refused'

export interface Precandidate {
  readonly name: 'precandidate'
  readonly votes: Map<NodeId, Vote>
  electionDeadlineMs: number
}

export interface Candidate {
  readonly name: 'candidate'
  readonly votes: Map<NodeId, Vote>
  electionDeadlineMs: number
}

export interface Leading {
  readonly name: 'leader'
  /** Progress of the members that the leader replicates to: see `trackMembers`. */
  readonly progress: Map<NodeId, Progress>
  /** Maps each member that fetches the log to the follower from which it fetches, as far as the leader knows. */
  readonly sources: Map<NodeId, NodeId>
  /**
   * The index that a member must hold at the next heartbeat to count as caught up. It is the commit index at the last
   * heartbeat, and at least the index of the no-op.
   */
  caughtUpIndex: number
  /** Index of the no-op that began the term. Reads wait until it is committed (§6.4 of Ongaro's thesis). */
  readonly noopIndex: number
  /** Cluster time minus this node's monotonic time. It makes cluster time continue where the last leader stopped. */
  clusterTimeOffsetMs: number
  heartbeatDueMs: number
  /** Number of the latest heartbeat round that this leader has sent. A quorum's answers confirm that it still led. */
  round: number
  /**
   * The heartbeat rounds that began within the last election timeout, oldest first. Of rounds in quick succession, only
   * the first is listed. Its start time safely stands in for the others, because they began later.
   */
  readonly rounds: Round[]
  /** The send time of the latest heartbeat that a quorum has answered, or an earlier time. */
  quorumConfirmedMs: number
  /**
   * Whether the leader has given up its read lease for the rest of the term, by asking another node to take over.
   * Voters may elect that node despite their lease guarantees.
   */
  isLeaseGivenUp: boolean
  reads: PendingRead[]
  transfer: Transfer | null
  /** Entries of this term that are not committed yet, oldest first. They are counted to limit the uncommitted tail. */
  uncommitted: { readonly lastIndex: number; readonly bytes: number }[]
  uncommittedBytes: number
  /** The newest item of `uncommitted` has not been sent yet, so further proposals join it. */
  isBatchOpen: boolean
  /**
   * The index through which the leader may have told followers that its log is durable (early-commit.ts). It never
   * decreases.
   */
  toldIndex: number
}

/**
 * A heartbeat to every follower. The answers of a quorum confirm that this node still led when it sent the heartbeat.
 */
export interface Round {
  readonly round: number
  readonly startedMs: number
}

export interface PendingRead {
  readonly readId: number
  readonly from: NodeId
  /**
   * The index to read at, and the round that must be confirmed first, or 0 for none. Null until the leader has
   * committed an entry of its own term.
   */
  ready: { readonly index: number; readonly round: number } | null
}

export interface Transfer {
  readonly to: NodeId
  /** Why leadership is transferred, as a clause for log messages. */
  readonly reason: string
  readonly deadlineMs: number
  timeoutNowSent: boolean
}

export type Role = Follower | Precandidate | Candidate | Leading

/**
 * Returns the progress of the follower through which member `id` learns of commits: that member itself, or the follower
 * from which it fetches the log.
 */
export function progressToward({ progress, sources }: Leading, id: NodeId): Progress | undefined {
  return progress.get(id) ?? progress.get(sources.get(id) ?? id)
}

const legal: Record<RoleName, readonly RoleName[]> = {
  follower: ['follower', 'precandidate', 'candidate'],
  precandidate: ['follower', 'precandidate', 'candidate'],
  candidate: ['follower', 'precandidate', 'leader'],
  leader: ['follower'],
}

export function assertLegalTransition(from: RoleName, to: RoleName): void {
  assert(legal[from].includes(to), () => `A ${from} cannot become a ${to}`)
}
