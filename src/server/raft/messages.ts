// Messages between nodes. Names and fields are those of the Raft paper, where it has them.

import type { Entry, EntryId, NodeId } from './entry.ts'
import type { Testimony } from './fork.ts'
import type { SnapshotMetadata } from './snapshot.ts'

export interface Envelope {
  readonly from: NodeId
  readonly to: NodeId
  /**
   * The sender's currentTerm. In a pre-vote, and in an answer that grants it, this is the term that the election would
   * have.
   */
  readonly term: number
}

/**
 * A message that may carry evidence of the sender's log history, to detect forks. The node adds and checks that
 * evidence outside the Raft algorithm (node/members/forks.ts).
 */
export interface Testified {
  readonly testimony?: Testimony | undefined
}

export interface RequestPreVote extends Envelope, Testified {
  readonly type: 'RequestPreVote'
  readonly lastEntry: EntryId
}

export interface RequestPreVoteResponse extends Envelope {
  readonly type: 'RequestPreVoteResponse'
  readonly voteGranted: boolean
  /** The voter may have lost acknowledged writes in a reboot, so its vote does not count fully. See confirmation.ts. */
  readonly isUnconfirmed?: true
}

export interface RequestVote extends Envelope {
  readonly type: 'RequestVote'
  readonly lastEntry: EntryId
  /** The leader asked for this election (TimeoutNow), so voters vote even if they still hear that leader. */
  readonly leadershipTransfer: boolean
}

export interface RequestVoteResponse extends Envelope {
  readonly type: 'RequestVoteResponse'
  readonly voteGranted: boolean
  /** The voter may have lost acknowledged writes in a reboot, so its vote does not count fully. See confirmation.ts. */
  readonly isUnconfirmed?: true
}

export interface AppendEntries extends Envelope, Testified {
  readonly type: 'AppendEntries'
  readonly prev: EntryId
  /** The entries to append after `prev`. Empty in a heartbeat or a probe. */
  readonly entries: readonly Entry[]
  readonly leaderCommit: number
  /** Number of the leader's latest heartbeat round. The response repeats it, which confirms reads and the lease. */
  readonly round: number
  /**
   * The leader's log is durable through this index, so a follower may commit before the leader (early-commit.ts).
   * A leader of the previous release may leave it out.
   */
  readonly toldIndex?: number
  /** True if the follower need not acknowledge this message (notices.ts). Present together with `toldIndex`. */
  readonly isNotice?: boolean
}

export type AppendEntriesResponse = Envelope & {
  readonly type: 'AppendEntriesResponse'
  readonly round: number
  /**
   * For this many milliseconds, the follower does not help another node to become leader. The time starts when the
   * request arrives, by the follower's clock. 0 when the follower guarantees nothing. See lease.ts.
   */
  readonly leaseMs: number
  /** The follower's disk is full, so it should not become leader. */
  readonly isStorageFull: boolean
} & (
    | {
        readonly success: true
        /** The follower's log is durable and equal to the leader's through this index. */
        readonly matchIndex: number
        /**
         * Nothing on the follower waits for other nodes' writes, so the leader may delay news of a commit until the
         * next heartbeat.
         */
        readonly isPatient?: true
      }
    | {
        readonly success: false
        /** `prev.index` of the refused request. */
        readonly rejectedIndex: number
        /**
         * An entry at which the follower's log may agree. With it, the search takes one round trip per term instead of
         * one per entry.
         */
        readonly hint: EntryId
      }
  )

/**
 * §7. The follower's node creates this message when the leader's whole snapshot has arrived and was verified. The
 * algorithm never sees the chunks. The answer is the same as for an AppendEntries through the snapshot's last entry.
 */
export interface InstallSnapshot extends Envelope {
  readonly type: 'InstallSnapshot'
  readonly snapshot: SnapshotMetadata
  /**
   * True when the snapshot comes from the member from which this node fetches the log. Such a snapshot needs no
   * response.
   */
  readonly isRelayed?: boolean
}

/** Answers a FetchEntries (node/peer-messages.ts). `prev` and all entries are committed. */
export interface CommittedEntries extends Envelope, Testified {
  readonly type: 'CommittedEntries'
  readonly fetchId: number
  readonly prev: EntryId
  readonly entries: readonly Entry[]
  /** The sender's log no longer holds the next entry, so it sends a snapshot. */
  readonly sendsSnapshot: boolean
  /** The leader of the term. Null unless the sender is in contact with that leader, and keeps up with its log. */
  readonly leader: NodeId | null
  /** The highest commit index that the sender has heard of. */
  readonly leaderCommit: number
}

/** §3.10 of Ongaro's thesis: start an election now, because the leader transfers leadership. */
export interface TimeoutNow extends Envelope {
  readonly type: 'TimeoutNow'
}

/** A follower asks the leader for an index that is safe to read at (§6.4 of Ongaro's thesis). */
export interface ReadIndexRequest extends Envelope {
  readonly type: 'ReadIndexRequest'
  readonly readId: number
}

export interface ReadIndexResponse extends Envelope {
  readonly type: 'ReadIndexResponse'
  readonly readId: number
  /** The index at which the read is safe. Null when the sender is not the leader, or cannot serve reads now. */
  readonly index: number | null
}

export type Message =
  | RequestPreVote
  | RequestPreVoteResponse
  | RequestVote
  | RequestVoteResponse
  | AppendEntries
  | AppendEntriesResponse
  | TimeoutNow
  | ReadIndexRequest
  | ReadIndexResponse
  | CommittedEntries

/** Input of the algorithm: messages from other nodes, and the snapshot that this node has received. */
export type Received = Message | InstallSnapshot
