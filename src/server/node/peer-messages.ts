// The messages between nodes besides those of the algorithm (raft/messages.ts). They carry commands, results,
// snapshots, and changes of the members.

import type { MembershipErrorCode } from '../base/errors.ts'
import type { EntryId, NodeId } from '../raft/entry.ts'
import type { Envelope, Message, Testified } from '../raft/messages.ts'
import type { ProposalRefusal } from '../raft/work.ts'
import type {
  ChangedMembership,
  CommandState,
  MemberProgress,
  MemberReport,
  MembershipChange,
  ProposalKind,
} from './contract.ts'
import type { Quote } from './shared/application-views.ts'

export type PeerMessage =
  | Message
  | ForwardedProposals
  | ForwardRefused
  | ForwardRepeated
  | ResultsRequest
  | ResultsResponse
  | CommandStateRequest
  | CommandStateResponse
  | HashesRequest
  | HashesResponse
  | QuoteRequest
  | QuoteResponse
  | FetchEntries
  | MemberReportMessage
  | RelayedReports
  | MembersRequest
  | MembersResponse
  | SnapshotOffer
  | SnapshotChunk
  | SnapshotAck

/**
 * A follower forwards the proposals of its clients to the leader. The entries contain `origin` and `sequence`, so that
 * the follower can match them to its proposals. Only the leader of the message's term may append them.
 */
export interface ForwardedProposals extends Envelope {
  readonly type: 'ForwardedProposals'
  readonly origin: number
  readonly proposals: readonly ForwardedProposal[]
}

/** So many proposals fit into one frame. A larger message would be split, and a part could be lost or refused. */
export const maxForwardedProposals = 2048

export interface ForwardedProposal {
  readonly sequence: number
  readonly kind: ProposalKind
  readonly key: string | null
  readonly traceparent: string | null
  readonly payload: Uint8Array
}

/** The leader did not append these proposals. */
export interface ForwardRefused extends Envelope {
  readonly type: 'ForwardRefused'
  readonly origin: number
  readonly sequences: readonly number[]
  readonly reason: ProposalRefusal
}

/** The leader did not append these proposals, because its log already has entries with the same idempotency keys. */
export interface ForwardRepeated extends Envelope {
  readonly type: 'ForwardRepeated'
  readonly origin: number
  readonly repeats: readonly Repeat[]
}

export interface Repeat {
  readonly sequence: number
  /**
   * The first entry with this key in the leader's log, committed or not. Null when that entry is a different command.
   * The leader compares only a committed entry, and the proposer any other one.
   */
  readonly first: EntryId | null
}

/** Asks for application results that the sender does not know. */
export interface ResultsRequest extends Envelope {
  readonly type: 'ResultsRequest'
  /** Indexes of committed commands with an idempotency key, at most 200. */
  readonly indexes: readonly number[]
}

/** An application's result for a command, as JSON text. */
export interface KeptResult {
  readonly index: number
  readonly resultJson: string
}

/** Those of the requested results that the sender knows. */
export interface ResultsResponse extends Envelope {
  readonly type: 'ResultsResponse'
  /** At most 200 results of at most 4 KiB each. */
  readonly results: readonly KeptResult[]
}

/** Asks what the receiver's application has done with a held command. Sent after the hold was committed. */
export interface CommandStateRequest extends Envelope {
  readonly type: 'CommandStateRequest'
  readonly index: number
  /** Index of the entry that holds the command. */
  readonly heldAt: number
}

export interface CommandStateResponse extends Envelope {
  readonly type: 'CommandStateResponse'
  /**
   * As in the request. An answer for an earlier hold does not count, because the command may have been delivered after
   * that hold.
   */
  readonly heldAt: number
  readonly state: CommandState
}

/** Asks for the hashes of the receiver's results between two indexes. */
export interface HashesRequest extends Envelope {
  readonly type: 'HashesRequest'
  readonly after: number
  readonly through: number
}

/** `through` is lower than in the request when the sender is behind, or when the rest did not fit. */
export interface HashesResponse extends Omit<HashesRequest, 'type'> {
  readonly type: 'HashesResponse'
  /** See application/result-hashes.ts. */
  readonly bytes: Uint8Array
}

/** Asks what the receiver's application has answered to a command, for an operator. */
export interface QuoteRequest extends Envelope {
  readonly type: 'QuoteRequest'
  readonly index: number
}

export interface QuoteResponse extends Omit<QuoteRequest, 'type'> {
  readonly type: 'QuoteResponse'
  readonly quote: Quote
}

/** Asks for committed entries. It replaces the sender's last request. See standby/relay.ts. */
export interface FetchEntries extends Envelope {
  readonly type: 'FetchEntries'
  readonly fetchId: number
  readonly commitIndex: number
  readonly lastEntry: EntryId
  /** The leader that the sender knows. */
  readonly leader: NodeId | null
  /** Clients of the sender wait, so the entries must not wait for a batch. */
  readonly isEager: boolean
}

/** What the sender says about itself. See status/reporter.ts. */
export interface MemberReportMessage extends Envelope {
  readonly type: 'MemberReport'
  /** The sender's wall clock. */
  readonly unixMs: number
  readonly report: MemberReport
  /** How far the leader has brought its followers, or how far a member has fetched the log. Otherwise empty. */
  readonly progress: readonly ReportedMember[]
}

/** Reports of members to which the receiver may have no connection. */
export interface RelayedReports extends Envelope {
  readonly type: 'RelayedReports'
  readonly reports: readonly RelayedReport[]
}

export interface RelayedReport extends Pick<MemberReportMessage, 'report' | 'progress'> {
  readonly id: NodeId
  readonly ageMs: number
  /** What the member's wall clock shows now. */
  readonly unixMs: number
  readonly appUrl: string | null
}

export interface ReportedMember extends MemberProgress {
  readonly id: string
}

/** Asks the leader to change the members. The leader ignores a repeated request while it handles the first one. */
export interface MembersRequest extends Envelope {
  readonly type: 'MembersRequest'
  readonly requestId: number
  readonly order: MembersOrder
  /** The leader answers within this time, or not at all. */
  readonly timeoutMs: number
}

export type MembersOrder =
  | { readonly kind: 'join'; readonly newcomer: Newcomer }
  | {
      readonly kind: 'change'
      readonly change: MembershipChange
      /**
       * The member that had the name when the request began, so that a repeated order does not change its successor.
       * Null: none is known.
       */
      readonly id: NodeId | null
      readonly isDryRun: boolean
    }

/** A node with an empty data directory that asks to join. */
export interface Newcomer {
  readonly name: string
  /** Random id of its data directory. */
  readonly incarnation: string
  readonly peerAddress: string
}

export interface Joined {
  /** The id of the new member, which differs from that of every earlier member of the same name. */
  readonly id: NodeId
  /** Index of the committed configuration that holds it. */
  readonly index: number
}

export interface MembersResponse extends Envelope {
  readonly type: 'MembersResponse'
  readonly requestId: number
  readonly answer: MembersAnswer
}

export type MembersAnswer =
  | ({ readonly kind: 'changed' } & ChangedMembership)
  | { readonly kind: 'refused'; readonly code: MembershipErrorCode; readonly message: string }

/** Identifies a snapshot file. `sizeBytes` is its size on disk and on the wire. */
export interface SnapshotFile {
  readonly lastIncluded: EntryId
  readonly sizeBytes: number
  /** Checksum of all bytes before it. It is in the last four bytes of the file. */
  readonly checksum: number
}

/** The leader offers a snapshot to a follower. It repeats the offer until the follower answers. */
export interface SnapshotOffer extends Envelope, Testified {
  readonly type: 'SnapshotOffer'
  readonly file: SnapshotFile
}

export interface SnapshotChunk extends Envelope {
  readonly type: 'SnapshotChunk'
  readonly lastIncluded: EntryId
  /** Position of the bytes in the file. */
  readonly offset: number
  /** At most 256 KiB. Do not change the bytes after sending, because they may still be queued. */
  readonly bytes: Uint8Array
}

/**
 * The follower has received the first `offset` bytes, so the leader continues after them. If `offset` is the size of
 * the file, the follower needs nothing more.
 */
export interface SnapshotAck extends Envelope {
  readonly type: 'SnapshotAck'
  readonly lastIncluded: EntryId
  readonly offset: number
}
