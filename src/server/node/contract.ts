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
  /**
   * From the reader of the entry: a StoreResult, or the JSON text that the application sent. Null without an
   * application.
   */
  readonly result: CommandResult
}

/**
 * A reader of the log. The store applies every entry at commit. The application applies its commands at its own pace.
 * Without an application, `application` has the same position as the store.
 */
export type Reader = 'store' | 'application'

/** What one member's application has done with a command. `unknown`: the member or its application did not answer. */
export type CommandState = 'applied' | 'rejected' | 'waiting' | 'no-application' | 'unknown'

/** `plain`: only hooks can prevent the skip. `strict`: listeners can too. `forced`: nothing can. */
export type SkipMode = 'plain' | 'strict' | 'forced'

export interface SkippedCommand extends CommittedCommand {
  /** By member. An application that has `applied` the command has a different state than the others from now on. */
  readonly applications: Readonly<Record<string, CommandState>>
  /** The members that have a listener. */
  readonly listeners: readonly string[]
}

/** What a proposal waits for. `delivered`: the listener of this node has acknowledged it. */
export type ProposalWait = 'applied' | 'committed' | 'delivered'

export interface DeliveredBarrier {
  readonly index: number
  /** The last command that the listener or the hooks have got. */
  readonly position: number
}

/** The latest of several equal attempts, and the Unix times at which the first and the latest have ended. */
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
  /** The schedule that has proposed the command. Missing when a client has. */
  readonly schedule?: { readonly name: string; readonly dueMs: number }
  /** Whether the cluster has agreed to skip the command. */
  readonly skipped: boolean
}

export interface CommittedRead {
  /** In order. The indexes may have gaps, because the log also holds other entries. */
  readonly commands: readonly LoggedCommand[]
  /** The read covered the log through this index. Continue after it. */
  readonly through: number
}

/** `lease` avoids the round trip while this node leads and holds a lease. Otherwise it is the same as `read-index`. */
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
   * The node that waits at this address joins. When it has caught up, it becomes a voter or stands by. It replaces a
   * member of the same name. Unless `isForced`, this is refused while the leader still hears that member.
   */
  | { readonly kind: 'add'; readonly peerAddress: string; readonly isForced: boolean }
  | { readonly kind: 'remove' | 'promote' | 'demote'; readonly name: string }
  /** One of `voterLimits`. */
  | { readonly kind: 'voters'; readonly maxVoters: number }

export interface ChangedMembership {
  /** Index of the committed configuration with these members. Unchanged after a dry run. */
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
  /** The lowest number until the change is complete, which it is when the leader has chosen the voters again. */
  readonly during: number
  readonly after: number
}

/** A snapshot that was taken on request. */
export interface TakenSnapshot extends SnapshotView {
  /** What the snapshot lacks, as a sentence. Missing or null when it lacks nothing. */
  readonly warning?: string | null
}

/** An open snapshot file. The caller must close it. */
export interface OpenBackup {
  readonly snapshot: TakenSnapshot
  /** No majority has confirmed the backup, so it may lack every write after this time. Otherwise missing or null. */
  readonly unconfirmedAfter?: string | null
  /**
   * Reads the file from `position` into `into`, and returns the number of bytes. Only the end of the file can make it
   * smaller than `into`. Rejects with FatalError when the disk fails.
   */
  read(into: Uint8Array, position: number): Promise<number>
  close(): Promise<void>
}

/** Since the start of the process. */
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

/** `unconfirmed`: no quorum has confirmed the session in time, or its client has not pinged. */
export type LostReason = 'unconfirmed' | 'revoked' | 'session-ended'

export interface JobAttempt {
  readonly queue: string
  readonly id: string
  readonly token: number
}

/**
 * A client holds a lock from `held` until `lost`, but only while the last `alive` or `pong` lasts. The order of the
 * events matters.
 */
export type SessionEvent =
  /**
   * Precedes `alive` and `pong` on each stream. What it does not list is lost. `held` and `job` follow for all that it
   * lists.
   */
  | { readonly type: 'synced'; readonly locks: readonly GrantedLock[]; readonly jobs: readonly JobAttempt[] }
  /** `untilMs` is a time of the node's monotonic clock. */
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
      /** Null for some jobs that an earlier release has added. */
      readonly addedMs: number | null
      /** Its open waits. A client also learns from this field that the store can end waits. */
      readonly waits?: readonly Wait[] | undefined
      /** For a job with meta: a failure of this attempt would be final. */
      readonly lastAttempt?: true | undefined
      /** The time until the attempt times out. Missing while the default of `maxRun` applies. */
      readonly runLeftMs?: number | undefined
      /** Only for a session that asks for its jobs. `lost` counts among the attempts in the job's history. */
      readonly taken?: { readonly priority: number; readonly startedMs: number; readonly lost: number }
    } & JobAttempt)
  | ({ readonly type: 'cancelled'; readonly reason: 'cancelled' | 'timed-out' | 'passed-on' } & JobAttempt)
  /** The last event: the session is over, or another stream continues it. */
  | { readonly type: 'ended' | 'replaced' }

export interface SessionListener {
  /** The call is part of the node's loop. It must return quickly, and neither throw nor call the node. */
  event(event: SessionEvent): void
}

/** All else that a session does is a command of the store. The store must have `since.tables`. */
export interface NodeSessions {
  /** `id` must be new and random. The session ends unless it gets a stream within 10 s. Rejects with ProposalError. */
  open(id: string, label: string | null, timeoutMs: number): Promise<TableResult>
  /** Gives a session of this node its stream. `mustPing`: the client is on another machine. */
  attach(id: string, listener: SessionListener, mustPing: boolean): void
  /** The client has closed the stream. Without pings, this ends the session. */
  detach(id: string, listener: SessionListener): void
  /** Returns false when no stream of this session expects pings here. */
  ping(id: string, number: number): boolean
}

export interface Node {
  readonly id: string
  /** The log of this cluster begins after this index. */
  readonly beginningIndex: number
  readonly sessions: NodeSessions
  /**
   * Returns null when there is room for a proposal of this size now. Otherwise counts and returns the refusal. Call
   * this before reading a request, because an overloaded node has no time to parse what it must refuse.
   */
  admit(sizeBytes: number): ProposalError | null
  /** Returns null when this application version is in force. Otherwise counts and returns the refusal. */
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
  /** The last requests with commands, newest first. */
  deliveries(): readonly KeptDelivery[]
  /** Sets the listener back to this position, and resolves with its first answer. Rejects with RedeliveryError. */
  redeliver(after: number, timeoutMs: number): Promise<Redelivered>
  /**
   * Gives the application of a member the state of another one, by default of the majority. Resolves when that has
   * ended, or with the state `running` when the time is over. Rejects with RepairError, ReadError or ProposalError, as
   * do the next two.
   */
  repair(member: string, from: string | null, timeoutMs: number): Promise<RepairStatus>
  /**
   * Ends the findings and stops of this member's instance, or with null those of all instances. Resolves with the index
   * through which their results are not compared any more.
   */
  accept(member: string | null, timeoutMs: number): Promise<number>
  /** Asks all instances for the digests of their states at one position. */
  compareStates(timeoutMs: number): Promise<ComparedStates>
  /** What the voters' instances, and those that differ, have answered to this command. Silent members are missing. */
  quoteResults(index: number): Promise<ReadonlyMap<string, Quote>>
  /**
   * Returns committed commands after this index: at least one, if this node has one. Rejects with CompactedError when
   * the log no longer holds them.
   */
  readCommitted(after: number, limit: number, maxBytes: number): Promise<CommittedRead>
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
  /** A client reads the store without a barrier. A node that was unused then keeps its store more current. */
  noteLocalRead(): void
  /**
   * Transfers leadership to this voter. When `to` is null, it chooses a voter with a long log, if possible one whose
   * application works. Resolves with the new leader. Rejects with TransferError.
   */
  transferLeadership(to: string | null, timeoutMs: number): Promise<LeaderView>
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
  /** Like the barrier of the application, but also waits for a listener. */
  deliveredBarrier(timeoutMs: number, mode?: ReadMode): Promise<DeliveredBarrier>
  /** The last command in an application that describes itself. A process compares it with its own after a barrier. */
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
   * The reader on this node has applied everything through this index. The call must be cheap, because every response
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
  status(): NodeStatus
  counters(): ProposalCounters
}

export type HistoryRange = 'hour' | 'day'

/** One value for each step, oldest first. Null: the step is before `sinceMs`, or has nothing to take the mean of. */
export type Series = Record<'done' | 'failed' | 'retried' | 'waitMs' | 'runMs', (number | null)[]>

export interface QueueHistory {
  /** The node has seen every job from this time on. */
  readonly sinceMs: number
  /** The beginning of the first step. */
  readonly fromMs: number
  readonly stepMs: number
  readonly series: readonly Series[]
}
