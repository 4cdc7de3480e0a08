// The Raft state of one node, as in Figure 2 of the paper. Its `outbox` collects the messages and other work that the
// caller must carry out.

import { isVoter, quorum, voterIds } from './configuration.ts'
import type { EncodeEntry, EntryId, NodeId } from './entry.ts'
import type { RaftLog } from './log.ts'
import type { Message } from './messages.ts'
import { assertLegalTransition, type PendingRead, type Role } from './role.ts'
import type { SnapshotMetadata } from './snapshot.ts'
import type { HardState, Impossible, Load, LostLeader, ReadOutcome, Recovered, SnapshotToSend } from './work.ts'

/** The commit position that a node writes to disk in the background, without waiting for the write. */
export interface CommitState {
  /**
   * Index of a committed entry that is in the durable log. The term in which this node learned of the commit is durable
   * too.
   */
  readonly commitIndex: number
  /**
   * Term of the entry at `commitIndex`. It identifies the entry, because a lost write can bring back older entries at
   * the same index.
   */
  readonly commitTerm: number
  readonly isUnconfirmed: boolean
}

export interface RaftOptions {
  readonly id: NodeId
  readonly recovered: Recovered
  /** The commit state that an earlier run saved to disk. Default: nothing was saved. */
  readonly saved?: CommitState
  /** Maximum time after a start for which this node's vote does not count fully (confirmation.ts). Default: 0. */
  readonly bootWaitMs?: number
  readonly encodeEntry: EncodeEntry
  /** Returns a number in [0, 1). */
  readonly random: () => number
  readonly electionTimeoutMinMs: number
  readonly electionTimeoutMaxMs: number
  readonly heartbeatIntervalMs: number
  /** Whether reads may use a lease: this node gives lease guarantees, and counts those of other nodes (lease.ts). */
  readonly leaseReads: boolean
  /** By how many millionths the clock of any node may run faster or slower than true time. */
  readonly maxClockDriftPpm: number
  /**
   * The longest time for which an earlier process of this node may have guaranteed not to vote, as far as it is known
   * (lease.ts). Null: no earlier process gave a guarantee.
   */
  readonly promisedMs: number | null
  /**
   * How long the leader must have heard nothing from a member before another node may replace that member. The wait
   * keeps a cloned machine from evicting the original.
   */
  readonly replaceAfterMs: number
  /** Maximum number of unacknowledged AppendEntries with entries, per follower. */
  readonly maxInFlightMessages: number
  /**
   * Maximum total size of the unacknowledged entries, per follower. By default, every in-flight message may have the
   * maximum size.
   */
  readonly maxInFlightBytes?: number
  readonly maxMessageBytes: number
  /** The leader refuses proposals while this many bytes are appended but not committed. */
  readonly maxUncommittedBytes: number
  /** Entries before a snapshot that stay in the log for followers that lag. */
  readonly maxLogEntries: number
  /** Limit for the entries in memory. Entries that are not durable yet stay even beyond it. */
  readonly maxCachedBytes: number
}

export interface RaftState {
  readonly options: RaftOptions
  readonly log: RaftLog
  /** The time of the input being handled. */
  nowMs: number
  currentTerm: number
  votedFor: NodeId | null
  /** The term and vote that are on disk. */
  durable: HardState
  commitIndex: number
  /**
   * Set while this node may have lost writes in a reboot, otherwise null. `goal` is a leader's term and
   * `maxCommitIndex`, which this log must reach. See confirmation.ts.
   */
  unconfirmed: { readonly untilMs: number; goal: EntryId | null } | null
  /** Whether this node must not lead now. It still votes and follows. See the input `standBack`. */
  standsBack: boolean
  /** Until this time, this node does not help another node to become leader (lease.ts). */
  boundUntilMs: number
  /** The first entry that should stay in memory, because non-voters are about to fetch it. Set by each tick. */
  fetchedFrom: number
  /** Whether this follower can wait for the next heartbeat to learn of a commit. See AppendEntriesResponse. */
  isPatient: boolean
  /** The newest snapshot, taken or received. A received snapshot may not be durable yet. */
  snapshot: SnapshotMetadata | null
  /**
   * The state of the disk. `waitingSinceMs` is when the disk last completed a save, or began one after being idle. It
   * is null when no save is in progress.
   */
  readonly storage: { waitingSinceMs: number | null; isFull: boolean }
  /** The period in which the log has not grown beyond `index` under the leader of `term`. See quiet-time.ts. */
  readonly quiet: { term: number; index: number; sinceMs: number; untilMs: number }
  role: Role
  /** Why the node has its role, as a clause for the log and the status. */
  roleReason: string
  /** The last leader that this node has lost. Null before the first one. */
  lostLeader: LostLeader | null
  outbox: PendingWork
}

/** The work collected since the last `takeWork`. See Work for the fields. */
export interface PendingWork {
  send: Message[]
  sendAfterSave: Message[]
  reads: ReadOutcome[]
  loads: Load[]
  snapshots: SnapshotToSend[]
  impossible: Impossible[]
  compactThrough: EntryId | null
  /** The snapshot for the next save to install. */
  install: SnapshotMetadata | null
}

/** Returns an empty collection of pending work: no messages, reads or snapshots. */
export function emptyOutbox(): PendingWork {
  return {
    send: [],
    sendAfterSave: [],
    reads: [],
    loads: [],
    snapshots: [],
    impossible: [],
    compactThrough: null,
    install: null,
  }
}

/** Changes this node's role, and asserts that the transition is legal. `reason` is a clause for log messages. */
export function becomeRole(s: RaftState, role: Role, reason: string): void {
  assertLegalTransition(s.role.name, role.name)
  if (s.role.name === 'leader') {
    // A deposed leader answers no reads. The readers may ask another node.
    for (const read of s.role.reads) answerRead(s, read, null)
    // Drop the snapshots that wait to be sent. Otherwise they would leave as messages of the new term.
    s.outbox.snapshots = []
  }
  s.role = role
  s.roleReason = reason
}

/** Remembers why the leader is lost. Call it before the role changes. Without a leader, it does nothing. */
export function loseLeader(s: RaftState, reason: LostLeader['reason']): void {
  const id = leaderOf(s)
  if (id !== null) s.lostLeader = { id, reason }
}

/** Steps down, or follows another leader. Adopts the term when it is newer. */
export function becomeFollower(s: RaftState, term: number, leader: NodeId | null, reason: string): void {
  if (term > s.currentTerm) {
    s.currentTerm = term
    s.votedFor = null
  }
  becomeRole(
    s,
    {
      name: 'follower',
      leader,
      lastLeaderContactMs: leader === null ? Number.NEGATIVE_INFINITY : s.nowMs,
      electionDeadlineMs: s.nowMs + randomElectionTimeoutMs(s.options),
      refusedPreVotes: new Map(),
      deferredFor: null,
      toldIndex: 0,
    },
    reason,
  )
}

/** Returns a new random election timeout, so that split votes are rare (§5.2). */
export function randomElectionTimeoutMs(options: RaftOptions): number {
  const { electionTimeoutMinMs, electionTimeoutMaxMs, random } = options
  return electionTimeoutMinMs + random() * (electionTimeoutMaxMs - electionTimeoutMinMs)
}

/**
 * How long a follower waits for its leader's next message: slightly more than the shortest election timeout. Until
 * then, voters refuse to replace the leader anyway. A longer wait would only prevent split votes, which the pre-vote
 * does too (`isPreferred`).
 */
export function leaderTimeoutMs(options: RaftOptions): number {
  return Math.min(options.electionTimeoutMinMs + spreadMs(options), options.electionTimeoutMaxMs)
}

/**
 * Returns a random delay of up to a tenth of the election timeout. It staggers the elections of followers that lose
 * their leader together.
 */
export function spreadMs({ electionTimeoutMinMs, random }: RaftOptions): number {
  return electionTimeoutMinMs * (0.01 + 0.09 * random())
}

/**
 * How long a node waits before it asks for pre-votes. Before the first election there is no leader to wait for, only
 * peers that are still starting.
 */
export function preVoteDelayMs(options: RaftOptions, currentTerm: number): number {
  const { base, lastIndex } = options.recovered
  // Compare with the log's base instead of term 0, because a restored cluster begins at a higher term.
  const isFirst = currentTerm === base.term && lastIndex === base.index
  return randomElectionTimeoutMs(options) / (isFirst ? 5 : 1)
}

/** The leader of the current term, as far as this node knows. */
export function leaderOf({ role, options }: RaftState): NodeId | null {
  if (role.name === 'leader') return options.id
  return role.name === 'follower' ? role.leader : null
}

/**
 * Returns the highest known commit index, including the one saved by earlier runs. After a restart, `commitIndex`
 * starts at the snapshot and needs a leader to rise.
 */
export function knownCommitIndex(s: RaftState): number {
  return Math.max(s.commitIndex, s.options.saved?.commitIndex ?? 0)
}

export function isSelfVoter(s: RaftState): boolean {
  return isVoter(s.log.configuration.configuration, s.options.id)
}

/** Returns the voters of the newest configuration in the log, committed or not. */
export function voters(s: RaftState): NodeId[] {
  return voterIds(s.log.configuration.configuration)
}

/** Whether this node and the other one are a majority of the newest configuration. */
export function isMajorityWith(s: RaftState, other: NodeId): boolean {
  const ids = voters(s)
  return quorum(ids.length) === 2 && other !== s.options.id && ids.includes(other) && ids.includes(s.options.id)
}

/** Whether the current term and vote are on disk, so that a crash cannot undo an answer that depends on them. */
export function isHardStateDurable(s: RaftState): boolean {
  return s.durable.currentTerm === s.currentTerm && s.durable.votedFor === s.votedFor
}

/** Answers a read of this node or of another one. `index` is null when this node cannot serve the read. */
export function answerRead(
  s: RaftState,
  { readId, from }: Pick<PendingRead, 'readId' | 'from'>,
  index: number | null,
): void {
  const { id } = s.options
  if (from === id) s.outbox.reads.push({ readId, index })
  else s.outbox.send.push({ type: 'ReadIndexResponse', from: id, to: from, term: s.currentTerm, readId, index })
}
