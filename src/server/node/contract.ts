// The public interface of a node, which `api/` uses. Here, `id` is the name that users give a node (NODE_ID), and not
// its unique id in the log.

import type { ProposalError, ProposalErrorCode } from '../base/errors.ts'
import type { Configuration, Member } from '../raft/configuration.ts'
import type { CommandKind } from '../raft/entry.ts'
import type { LeaderView, NodeStatus, SnapshotView } from '../status/node.ts'
import type { TableResult } from '../store/apply-to-tables.ts'
import type { Details, Job, Wait } from '../store/jobs/job.ts'
import type { JobChange, Publication } from '../store/jobs/queues.ts'
import type { StoreResult, StoreView } from '../store/store.ts'
import type { ComparedStates, DeliveryAttempt, Quote, Redelivered, RepairStatus } from './shared/application-views.ts'

export type { ApplicationStatus } from '../status/application.ts'
export type * from '../status/listener.ts'
export type * from '../status/member.ts'
export type * from '../status/node.ts'
export type * from '../status/store.ts'

/** What a client proposes: a command of the application, or a change of the store. */
export type ProposalKind = CommandKind | 'store'

export interface NewCommand {
  /**
   * `json` (any JSON text, kept byte for byte) and `bytes` (opaque) are commands of the application. `store` changes
   * the store (store/command.ts).
   */
  readonly kind: ProposalKind
  readonly payload: Uint8Array
  /**
   * Idempotency key, 1 to 255 visible ASCII characters. Of all proposals with the same key, only one enters the log.
   */
  readonly key?: string | null
  /** Trace context of the proposer, as in the `traceparent` header of the W3C. */
  readonly traceparent?: string | null
}

export interface CommittedCommand {
  readonly index: number
  readonly term: number
  readonly timestampMs: number
  /**
   * Whether an earlier proposal had the same key. The other fields and the result are then those of the earlier
   * proposal.
   */
  readonly duplicate: boolean
}

export type CommandResult = StoreResult | string | null

export interface AppliedCommand extends CommittedCommand {
  /** The store's result, or the JSON text that the application answered. Null for a command without an application. */
  readonly result: CommandResult
}

/**
 * A reader of the log. The store applies every entry at commit. The application applies its commands at its own pace.
 * Without an application, `application` has the same position as the store.
 */
export type Reader = 'store' | 'application'

/** What one member's application has done with a command. `unknown`: the member or its application did not answer. */
export type CommandState = 'applied' | 'rejected' | 'waiting' | 'no-application' | 'unknown'

/**
 * Which applications prevent a skip if they have already applied the command. `plain`: those with hooks. `strict`:
 * listeners too. `forced`: none.
 */
export type SkipMode = 'plain' | 'strict' | 'forced'

export interface SkippedCommand extends CommittedCommand {
  /**
   * What each member's application has done with the skipped command. An application that has `applied` the command now
   * differs from the others.
   */
  readonly applications: Readonly<Record<string, CommandState>>
  /** The members that have a listener. */
  readonly listeners: readonly string[]
}

/** What a proposal waits for. `delivered`: this node's listener has acknowledged the command. */
export type ProposalWait = 'applied' | 'committed' | 'delivered'

export interface DeliveredBarrier {
  readonly index: number
  /** Index of the last command that this node's application has received. */
  readonly position: number
}

/**
 * A series of equal delivery attempts: the latest one, their count, and the Unix times when the first and last ended.
 */
export interface KeptDelivery {
  readonly attempt: DeliveryAttempt
  readonly attempts: number
  readonly sinceMs: number
  readonly atMs: number
}

/** A command in the log. */
export interface LoggedCommand {
  readonly index: number
  readonly term: number
  readonly timestampMs: number
  readonly kind: CommandKind
  readonly payload: Uint8Array
  readonly key: string | null
  readonly traceparent: string | null
  /** The schedule that proposed the command. Missing when a client proposed it. */
  readonly schedule?: { readonly name: string; readonly dueMs: number }
  /** Whether the cluster has agreed to skip the command. */
  readonly skipped: boolean
}

export interface CommittedRead {
  /** The commands, in log order. Their indexes may have gaps, because the log also holds other entries. */
  readonly commands: readonly LoggedCommand[]
  /** The read covered the log through this index. Continue after it. */
  readonly through: number
}

export interface CommandSearch {
  /** An index or an idempotency key. Null: every command. */
  readonly text: string | null
  /** The log is read backwards from the entry before this index. */
  readonly before: number
  readonly limit: number
}

/** An entry that a search names by its index or its key, and why the node cannot show it as a command. */
export interface MissingCommand {
  readonly index: number
  readonly by: 'index' | 'key'
  readonly reason: 'compacted' | 'not-a-command' | 'not-reached' | 'before-beginning'
}

export interface FoundCommands {
  /** Newest first. */
  readonly commands: readonly LoggedCommand[]
  /** The value of `before` that continues the search. Null when nothing is left to read. */
  readonly earlier: number | null
  /** Index of the last command before the log's first entry. 0 when there is none. Null when it is unknown. */
  readonly commandBeforeLog: number | null
  readonly missing: readonly MissingCommand[]
}

/**
 * How a read is confirmed. `read-index` asks a majority. `lease` skips that while this node leads and holds a lease.
 */
export type ReadMode = 'read-index' | 'lease'

/** Changes that `subscribe` reports. Commands are not among them. */
export type NodeChange =
  | { readonly type: 'leader'; readonly leader: LeaderView | null; readonly term: number }
  | { readonly type: 'membership'; readonly index: number; readonly configuration: Configuration }
  | { readonly type: 'snapshot'; readonly snapshot: SnapshotView; readonly installedFrom: string | null }
  | { readonly type: 'leadership'; readonly leadership: Leadership }

/**
 * `acquired`: this node leads, and its application has applied everything that was committed before the election.
 * `lost`: this node no longer leads, after `acquired`. `changed`: the known leader is another node, or unknown.
 */
export interface Leadership {
  readonly event: 'acquired' | 'lost' | 'changed'
  readonly leader: LeaderView | null
  readonly term: number
}

/** The wanted state of a member. A repeated change is harmless, because it finds nothing to do. */
export type MembershipChange =
  /**
   * Adds the node that waits at this address. Once it has caught up, it becomes a voter or a standby. It replaces a
   * member of the same name. Unless `isForced`, that replacement is refused while the leader still reaches the member.
   */
  | { readonly kind: 'add'; readonly peerAddress: string; readonly isForced: boolean }
  | { readonly kind: 'remove' | 'promote' | 'demote'; readonly name: string }
  /** Sets the maximum number of voters, which must be one of `voterLimits`. */
  | { readonly kind: 'voters'; readonly maxVoters: number }

export interface ChangedMembership {
  /**
   * Log index of the committed configuration that lists `members`. After a dry run, that of the current configuration.
   */
  readonly index: number
  /** The members after the change. */
  readonly members: readonly Member[]
  readonly tolerance: Tolerance
}

/**
 * How many more voters can fail while a majority remains. Voters that the leader does not reach have failed already.
 */
export interface Tolerance {
  readonly before: number
  /** The lowest number of tolerated failures during the change, until the leader has chosen the voters again. */
  readonly during: number
  readonly after: number
}

/** A snapshot that was taken on request. */
export interface TakenSnapshot extends SnapshotView {
  /** What the snapshot lacks, as a sentence. Missing or null when it lacks nothing. */
  readonly warning?: string | null
}

/** An open snapshot file. The caller must close it. */
export interface LogPage {
  /** The records of consecutive committed entries. Empty when the node does not have the first one. */
  readonly records: Uint8Array
  /** The id of the first entry's term, or 0 if it is unknown. */
  readonly termId: number
  /** The last entry that the node knows to be committed. */
  readonly through: number
  /** Whether a majority has confirmed that `through` covers every write that was acknowledged before the request. */
  readonly isConfirmed: boolean
}

export interface OpenBackup {
  readonly snapshot: TakenSnapshot
  /** The time after which the backup may lack writes. Set only if no majority has confirmed the backup. */
  readonly unconfirmedAfter?: string | null
  /**
   * Reads the file from `position` into `into`, and returns the number of bytes. Only the end of the file can make it
   * smaller than `into`. Read the file in order. Rejects with FatalError when the disk fails.
   */
  read(into: Uint8Array, position: number): Promise<number>
  close(): Promise<void>
}

/** Counts of proposals by outcome, since the process started. */
export interface ProposalCounters {
  readonly applied: number
  readonly committed: number
  readonly failed: Readonly<Record<ProposalErrorCode, number>>
}

export interface GrantedLock {
  readonly lock: string
  readonly claim: string
  readonly fencingToken: number
}

/** Why a lock was lost. `unconfirmed`: no majority has confirmed the session in time, or its client has not pinged. */
export type LostReason = 'unconfirmed' | 'revoked' | 'session-ended'

export interface JobAttempt {
  readonly queue: string
  readonly id: string
  readonly token: number
}

/**
 * An event on a session's stream. Their order matters. A client holds a lock from `held` until `lost`, but only while
 * the last `alive` or `pong` is valid.
 */
export type SessionEvent =
  /**
   * Lists the session's locks and jobs: any others are lost. It precedes `alive` and `pong` on each stream. A `held` or
   * `job` event follows for each listed item.
   */
  | { readonly type: 'synced'; readonly locks: readonly GrantedLock[]; readonly jobs: readonly JobAttempt[] }
  /** The session is valid until `untilMs`, a time of the node's monotonic clock. */
  | { readonly type: 'alive'; readonly untilMs: number }
  /** Replaces `alive` for a client that pings. `validMs` counts from the moment before the client sent this ping. */
  | { readonly type: 'pong'; readonly ping: number; readonly validMs: number }
  | ({ readonly type: 'held' | 'released' } & GrantedLock)
  | ({ readonly type: 'lost'; readonly reason: LostReason } & GrantedLock)
  | ({
      readonly type: 'job'
      readonly attempt: number
      readonly group: string | null
      readonly dataJson: string
      readonly details: Details
      /** When the job was added. Null for some jobs that an earlier release has added. */
      readonly addedMs: number | null
      /** What the job's workflow still waits for. The field also tells a client that the store supports waits. */
      readonly waits?: readonly Wait[] | undefined
      /** Set if a failure of this attempt would be final. */
      readonly lastAttempt?: true | undefined
      /** The time until the attempt times out. Missing while the default of `maxRun` applies. */
      readonly runLeftMs?: number | undefined
      /**
       * Extra details for a job that its session took explicitly. `lost` is the number of lost attempts in its history.
       */
      readonly taken?: { readonly priority: number; readonly startedMs: number; readonly lost: number }
    } & JobAttempt)
  | ({ readonly type: 'cancelled'; readonly reason: 'cancelled' | 'timed-out' | 'passed-on' } & JobAttempt)
  /** The last event: the session is over, or another stream continues it. */
  | { readonly type: 'ended' | 'replaced' }

export interface SessionListener {
  /** Receives an event inside the node's loop. It must return quickly, and neither throw nor call the node. */
  event(event: SessionEvent): void
}

/** Opens sessions and connects their streams. All other session operations are store commands. */
export interface NodeSessions {
  /**
   * Opens a session, which ends unless it gets a stream within 10 s. `id` must be new and random. Rejects with
   * ProposalError.
   */
  open(id: string, label: string | null, timeoutMs: number): Promise<TableResult>
  /** Gives a session of this node its stream. `mustPing`: the client is on another machine. */
  attach(id: string, listener: SessionListener, mustPing: boolean): void
  /** Call it when the client has closed the stream. For a client that does not ping, this ends the session. */
  detach(id: string, listener: SessionListener): void
  /** Records a client's ping. Returns false when no stream of this session expects pings on this node. */
  ping(id: string, number: number): boolean
}

export interface Node {
  readonly id: string
  /** The id within the cluster. Unlike the name in `id`, it is new with each data directory. */
  readonly memberId: string
  /** The log of this cluster begins after this index. */
  readonly beginningIndex: number
  readonly sessions: NodeSessions
  /**
   * Returns null when there is room for a proposal of this size now. Otherwise counts and returns the refusal. Call
   * this before reading a request, because an overloaded node has no time to parse what it must refuse.
   */
  admit(sizeBytes: number): ProposalError | null
  /**
   * Returns null when this application version is in force. Otherwise returns the refusal, and counts it for metrics.
   */
  admitVersion(version: number): ProposalError | null
  /**
   * Commits a command through the leader, and resolves when its reader on this node has applied it. Rejects with
   * ProposalError. After a change of leader, the command is proposed again if this cannot execute it twice.
   */
  propose(command: NewCommand, timeoutMs: number): Promise<AppliedCommand>
  /**
   * Proposes all commands together. Those that take effect do so in their order. This is not a transaction: each
   * command has its own outcome, in the order of the commands. Rejects with ProposalError, and proposes nothing, when
   * there is no room for all of them. With `wait` set to `committed`, `result` is null.
   */
  proposeBatch(
    commands: readonly NewCommand[],
    wait: ProposalWait,
    timeoutMs: number,
  ): Promise<readonly (AppliedCommand | ProposalError)[]>
  /** Like `propose`, but resolves when the command is committed. */
  proposeCommitted(command: NewCommand, timeoutMs: number): Promise<CommittedCommand>
  /** Like `propose`, but also waits until the listener of this node has acknowledged the command. */
  proposeDelivered(command: NewCommand, timeoutMs: number): Promise<AppliedCommand>
  /**
   * Skips a command on every node, when no application can apply it any more. Rejects with ProposalError, or with
   * SkipError when an application has applied the command or a member cannot be asked.
   */
  skip(index: number, mode: SkipMode, timeoutMs: number): Promise<SkippedCommand>
  /** What receives the commands of this node. */
  readonly receiver: 'hooks' | 'listener' | 'none'
  /** Returns the latest attempts to deliver commands to this node's application, newest first. */
  deliveries(): readonly KeptDelivery[]
  /** Sets the listener back to this position, and resolves with its first answer. Rejects with RedeliveryError. */
  redeliver(after: number, timeoutMs: number): Promise<Redelivered>
  /**
   * Replaces the state of `member`'s application with that of `from`, by default with the majority's state. Resolves
   * when the repair has ended, or with the state `running` after the timeout. Rejects with RepairError, ReadError or
   * ProposalError, as do `accept` and `compareStates`.
   */
  repair(member: string, from: string | null, timeoutMs: number): Promise<RepairStatus>
  /**
   * Accepts this member's instance as correct, or all instances with null: clears recorded differences and resumes
   * delivery. Resolves with the index through which their results are not compared any more.
   */
  accept(member: string | null, timeoutMs: number): Promise<number>
  /** Asks all instances for the digests of their states at one position. Asks again while a digest fails. */
  compareStates(timeoutMs: number): Promise<ComparedStates>
  /**
   * Returns each member's result for this command, from the voters and the instances that differ. Omits silent members.
   */
  quoteResults(index: number): Promise<ReadonlyMap<string, Quote>>
  /**
   * Returns committed commands after this index: at least one, if this node has one. Rejects with CompactedError when
   * the log no longer holds them.
   */
  readCommitted(after: number, limit: number, maxBytes: number): Promise<CommittedRead>
  /** Returns the newest commands, or those with an index or a key. One call reads only a bounded part of the log. */
  findCommands(search: CommandSearch): Promise<FoundCommands>
  /**
   * Resolves with the index that the store has applied, when it is higher than `after`, the time is over, or `signal`
   * is aborted. Rejects with ReadError.
   */
  waitCommitted(after: number, timeoutMs: number, signal?: AbortSignal): Promise<number>
  /**
   * Calls `changed` for each change of a job of this queue from now on, in order. A snapshot that replaces the store
   * causes no call. The call is part of the node's loop, so it must return quickly and not throw. Returns a function
   * that ends the calls.
   */
  watchJobs(
    queue: string,
    changed: (job: Job, change: JobChange) => void,
    published?: (publication: Publication) => void,
  ): () => void
  /** Records that a client reads the store without a barrier. An idle node then keeps its store more current. */
  noteLocalRead(): void
  /**
   * Transfers leadership to this voter. When `to` is null, it chooses a voter with a long log, if possible one whose
   * application works. Resolves with the new leader. Rejects with TransferError, also if another member than `to` has
   * taken over. Once `signal` has aborted, no handover begins.
   */
  transferLeadership(to: string | null, timeoutMs: number, signal?: AbortSignal): Promise<LeaderView>
  /**
   * Changes the members through the leader, and resolves when the change is committed. A dry run makes all checks and
   * changes nothing. Rejects with MembershipError.
   */
  changeMembers(change: MembershipChange, timeoutMs: number, isDryRun: boolean): Promise<ChangedMembership>
  /**
   * Calls `changed` at each change from now on, in order. The call is part of the node's loop, so it must return
   * quickly and not throw. Returns a function that ends the subscription.
   */
  subscribe(changed: (change: NodeChange) => void): () => void
  /**
   * Resolves with an index when the reader on this node has applied everything that was committed in the cluster at the
   * time of the call. Rejects with ReadError.
   */
  readBarrier(reader: Reader, timeoutMs: number, mode?: ReadMode): Promise<number>
  /**
   * Like `readBarrier` for the application, but also waits until this node's listener has acknowledged the commands.
   */
  deliveredBarrier(timeoutMs: number, mode?: ReadMode): Promise<DeliveredBarrier>
  /**
   * Index of the last command that the application has applied. Undefined unless it describes itself with `machine` in
   * GET /position. After a read barrier, an application process compares this index with its own position.
   */
  readonly machinePosition: number | undefined
  /**
   * Resolves when the reader on this node has applied the index. Rejects with ReadError (`index-not-reached` after the
   * time-out).
   */
  waitApplied(reader: Reader, index: number, timeoutMs: number): Promise<void>
  leader(): LeaderView | null
  /** True only while this node leads and a quorum has confirmed it within the last election timeout. */
  holdsQuorum(): boolean
  /**
   * Returns the last index that this node's store or application has applied. It must be cheap, because every response
   * carries the index.
   */
  appliedIndex(reader: Reader): number
  /** The current store. Do not keep a reference to it, because an installed snapshot replaces the store. */
  readonly store: StoreView
  readonly jobHistory: { read(queues: readonly string[], range: HistoryRange): QueueHistory }
  readonly currentTerm: number
  /**
   * Takes a snapshot of the current state, or returns the newest snapshot if it already has this index. Rejects with
   * SnapshotError.
   */
  takeSnapshot(): Promise<TakenSnapshot>
  /** Tries to catch up with a majority, takes a snapshot, and opens it. Rejects with SnapshotError. */
  openBackup(): Promise<OpenBackup>
  /** Reads committed entries from this one on. With `confirms`, first tries to catch up with a majority. */
  readLogPage(from: number, confirms: boolean): Promise<LogPage>
  status(): NodeStatus
  counters(): ProposalCounters
}

export type HistoryRange = 'hour' | 'day'

/** Job statistics, with one value for each interval, oldest first. Null: before `sinceMs`, or no jobs to average. */
export type Series = Record<'done' | 'failed' | 'retried' | 'waitMs' | 'runMs', (number | null)[]>

export interface QueueHistory {
  /** Unix time from which this node's job statistics are complete. */
  readonly sinceMs: number
  /** Start time of the first interval in `series`. */
  readonly fromMs: number
  readonly stepMs: number
  readonly series: readonly Series[]
}
