// The public interface of a node, which `api/` uses. Here, `id` is the name that users give a node (NODE_ID), and not
// its unique id in the log.

import type { ProposalError, ProposalErrorCode } from '../base/errors.ts'
import type { Configuration, Member } from '../raft/configuration.ts'
import type { CommandKind, EntryId } from '../raft/entry.ts'
import type { RoleName } from '../raft/work.ts'
import type { TableResult } from '../store/apply-to-tables.ts'
import type { JobState } from '../store/commands/job-changes.ts'
import type { Details, Job, Wait } from '../store/jobs/job.ts'
import type { JobChange, Publication } from '../store/jobs/queues.ts'
import type { StoreResult, StoreView } from '../store/store.ts'
import type { ComparedStates, InstanceReport, MachineStatus, Quote, RepairStatus } from './shared/application-views.ts'
import type { WaitReason } from './shared/problem.ts'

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

export interface SkippedCommand extends CommittedCommand {
  /** By member. An application that has `applied` the command has a different state than the others from now on. */
  readonly applications: Readonly<Record<string, CommandState>>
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

export interface LeaderView {
  readonly id: string
  readonly term: number
  readonly self: boolean
  readonly appUrl: string | null
}

/**
 * How much of the leader's log a member has. Everything is null until the leader or the member has reported it.
 */
export interface MemberProgress {
  /** Index through which the member's log is known to match the leader's. */
  readonly matchIndex: number | null
  /** Number of the leader's entries that the member's log lacks. */
  readonly lag: number | null
  /** Age of the member's log, which may lack entries that were committed since. */
  readonly lagMs: number | null
  /** How much of a snapshot the member has received, in percent. Null while the leader sends it none. */
  readonly snapshotPercent: number | null
}

/** What a member says about itself regularly. */
export interface MemberReport {
  /** The release that it runs, such as 0.4.0. */
  readonly version: string
  /** Its values of the settings that every member should share, by their names in the environment. */
  readonly settings: Readonly<Record<string, string>>
  /** How long it has led, or has not led. */
  readonly roleMs: number
  readonly disk: DiskStatus
  /** Null when it has no application. */
  readonly application: ApplicationStatus | null
  /** The leader that it follows, or null when it knows none. Version 0.4 does not report this or the fields below. */
  readonly leader?: string | null
  /** Where it reaches that leader. */
  readonly leaderAddress?: string | null
  /** The members that it does not reach. If any member has no vote, a leader adds those that it does not hear. */
  readonly unreached?: readonly UnreachedMember[]
  /** A node of another cluster that it has found. Null when it has found none. */
  readonly otherCluster?: FoundCluster | null
  /** The version of Node.js that it runs on, such as 24.1.0. Absent before release 0.6. */
  readonly runtime?: string
  /** Present when PEER_INSECURE lets in peers that it would otherwise refuse. */
  readonly allowsInsecurePeers?: true
  /** Absent when it has no ZONE. */
  readonly zone?: string
  /** The member from which it fetches the log, or null while it has none. Absent when the leader sends it the log. */
  readonly source?: string | null
  /** Present while it stops and leaves the cluster. */
  readonly isLeaving?: true
  /** Present while it was told to stop, but still serves workers. */
  readonly isStopping?: true
  /** The newest digests of its store, oldest first. Absent while it has none. */
  readonly digests?: readonly StoreDigest[]
  /** Absent without an application, and before release 0.6. */
  readonly instance?: InstanceReport
  /** Absent when no kind of call keeps failing on it. */
  readonly failing?: FailingCalls
  /** Present while it restarts too often to end the sessions of clients that are gone. */
  readonly restarts?: number
  /** Present while it takes a snapshot of its application, or waits to do so. */
  readonly snapshotTurn?: SnapshotTurn
  /** For how much longer it may stay unconfirmed (raft/confirmation.ts). Absent when it is confirmed. */
  readonly unconfirmedMs?: number
  /** Absent without APP_WEBHOOK_URL. */
  readonly listener?: ListenerStatus
}

/** `commands` and `barriers` go to the application, `writes` and `reads` to the store. */
export type CallKind = 'deliveries' | 'commands' | 'barriers' | 'writes' | 'reads'

/** The last error of each kind of call that has mostly failed for ten seconds. */
export type FailingCalls = { readonly [Kind in CallKind]?: string }

/** The digest of a store after the `compare` entry at this index. */
export interface StoreDigest {
  readonly index: number
  readonly digest: number
}

/** What the digests of the members with this node's release show. */
export interface StoreComparison {
  /** The stores were last found equal at this index. Null when this node knows of no such comparison. */
  readonly equalIndex: number | null
  /** The members that had the digest of the majority in the newest comparison that had one. */
  readonly agreeing: readonly string[]
  readonly difference: StoreDifference | null
}

export interface StoreDifference {
  /** The first comparison after `equalIndex` that has shown it. */
  readonly index: number
  /** The members whose stores differ from that of a majority of the voters. Empty when there is no such majority. */
  readonly outliers: readonly string[]
  /** Only without a majority: the members, grouped by their digests. */
  readonly groups: readonly (readonly string[])[]
}

export interface UnreachedMember {
  readonly id: string
  /** See MemberStatus. */
  readonly refusal: string | null
}

/**
 * A cluster with the same name as this one, or an older or newer state of this one, as one of its nodes describes it.
 */
export interface FoundCluster {
  /** The node that answered, and where. */
  readonly id: string
  readonly peerAddress: string
  /** Identifies the cluster. */
  readonly digest: string
  /** Its log began after this entry. A cluster that was founded or recovered later began after a later entry. */
  readonly after: EntryId
  readonly voters: number
  /** Index of its newest committed configuration. */
  readonly configurationIndex: number
  /** Whether it had a majority within the last seconds. */
  readonly hasQuorum: boolean
}

export interface DiskStatus {
  /** Whether a save is in progress and the disk has completed none for the maximum election timeout. */
  readonly isStalled: boolean
  /** Whether the disk space that is reserved for emergencies is in use or gone. A leader then refuses proposals. */
  readonly isFull: boolean
  /** Mean time to make a write durable, during the last seconds. Null when there were too few writes. */
  readonly syncMs: number | null
  /** Null until it was measured. */
  readonly room: DiskRoom | null
}

export interface DiskRoom {
  readonly freeBytes: number
  readonly totalBytes: number
}

export interface MemberStatus extends MemberProgress {
  readonly id: string
  readonly peerAddress: string
  readonly role: Member['role']
  readonly self: boolean
  readonly leader: boolean
  /** Null when it has no ZONE, and until it has reported. */
  readonly zone: string | null
  /** When the leader declared it lost, in Unix ms. Null for a voter, and for a member that is present. */
  readonly lostAtMs: number | null
  /**
   * Whether the member has answered this node within about the last second. If the two need no connection, whether it
   * answers the leader.
   */
  readonly reachable: boolean
  /** Whether the member's own connection to this node works, as its reports show. */
  readonly reachesBack: boolean
  /** When `reachable` changed last, in Unix ms. Null for this node, and when it is unknown. */
  readonly sinceMs: number | null
  /** URL of the member's application, as clients reach it. Null when it has none, or before the first connection. */
  readonly appUrl: string | null
  /** How far the member's wall clock is ahead of the quorum's. Null until the member has reported its clock. */
  readonly clockAheadMs: number | null
  /**
   * Why the member and this node refuse each other's connections, as a sentence. Null when they do not, even if the
   * member cannot be reached.
   */
  readonly refusal: string | null
  /** Null while the member is not reachable, and until it has reported. */
  readonly report: MemberReport | null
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

/** Another cluster that members have found, and which of the two may accept writes (members/rivals.ts). */
export interface OtherCluster extends FoundCluster {
  /**
   * `here`: this cluster continues. `there`: the other one continues, so this one has no leader. `neither`: none of
   * them has a majority.
   */
  readonly continues: 'here' | 'there' | 'neither'
  /** The other one is this cluster, with newer members. So the data of this node is from an earlier time. */
  readonly isNewerState: boolean
}

export interface NodeStatus {
  readonly id: string
  readonly role: RoleName | 'learner'
  readonly term: number
  /** Version of the formats that every member supports, from the log. 0 until the first leader has written it. */
  readonly clusterVersion: number
  /** The members that keep the cluster version below that of this release. */
  readonly upgradeWaitsFor: readonly { readonly id: string; readonly reason: 'older-release' | 'unreachable' }[]
  readonly leader: LeaderView | null
  /** This node leads, and a quorum has confirmed it within the last election timeout. */
  readonly holdsQuorum: boolean
  readonly commitIndex: number
  /** The store has applied every entry through this index. */
  readonly storeIndex: number
  /**
   * For how long the store has lacked an entry that is known to be committed. 0 when it lacks none. Null until the
   * store has everything that was committed when this node found its leader.
   */
  readonly storeLagMs: number | null
  readonly store: StoreStatus
  /** Null without an application. */
  readonly application: ApplicationStatus | null
  /** Absent without an application. */
  readonly machine?: MachineStatus
  /** Absent without APP_WEBHOOK_URL. */
  readonly listener?: ListenerStatus
  readonly lastIndex: number
  readonly durableIndex: number
  readonly firstIndex: number
  readonly members: readonly MemberStatus[]
  readonly configuration: Configuration
  /** The leader keeps an odd number of voters, up to this. Null until every member runs a release that can do so. */
  readonly maxVoters: number | null
  /** This node is not in its list of members, but no operator has removed it. */
  readonly mayReturn: boolean
  readonly pendingProposals: number
  /** The newest snapshot on this node, or null. */
  readonly snapshot: SnapshotView | null
  /** Why the log is not compacted, as a sentence. Null when it is compacted, or need not be. */
  readonly compactionBlocked: string | null
  readonly disk: DiskStatus
  /** Null or absent when none is known. */
  readonly otherCluster?: OtherCluster | null
  /** Absent when there are none. */
  readonly forks?: readonly ForkedPeer[]
  readonly uptimeMs: number
  /** Running voters that this node has not met since its recent start. Absent when there are none. */
  readonly unmetVoters?: readonly string[]
}

/** A node whose log has forked from this node's, so that they refuse each other. */
export interface ForkedPeer {
  readonly id: string
  /** The first entry that differs, if it is known. */
  readonly index: number | null
}

export interface StoreStatus {
  readonly keys: number
  /** Approximate memory of keys, jobs and schedules. */
  readonly sizeBytes: number
  /** Null until the log has set a limit. */
  readonly maxBytes: number | null
  /** The parts of `sizeBytes` that belong to no queue. */
  readonly bytes: { readonly keys: number; readonly schedules: number }
  /** The store refuses the outcomes of jobs that need room, even those of the lead. */
  readonly isBeyondReserve: boolean
  /** The job that alone may use the rest of the reserve, with its descendants. Absent without one. */
  readonly lead?: { readonly queue: string; readonly state: JobState; readonly dueInMs: number | null }
  /** Counts the attempts that have given their slot to a lead. */
  readonly evictedAttempts: number
  /** For how long idempotency keys are kept, while their limit makes that less than a day. Otherwise null. */
  readonly shortKeyWindowMs: number | null
  /** How far the newest timestamp of the log is ahead of the quorum's clock. */
  readonly timeAheadMs: number
  readonly sessions: number
  /** `awaited` counts the claims that wait in line. */
  readonly locks: { readonly held: number; readonly awaited: number }
  readonly schedules: SchedulesStatus
  readonly comparison: StoreComparison
  readonly backups: BackupsStatus
  readonly pausedByRestore: { readonly queues: number; readonly schedules: number }
  /** Those that need attention come first. */
  readonly queues: readonly QueueStatus[]
}

export interface SchedulesStatus {
  readonly count: number
  /** Schedules that are more than a minute late, and the one that is most overdue, with the queue of its job. */
  readonly overdue: {
    readonly count: number
    readonly name: string
    readonly lateMs: number
    readonly queue?: string
  } | null
  /** Schedules whose timing this machine cannot read, and the first of them. */
  readonly unreadable: { readonly count: number; readonly name: string; readonly reason: string } | null
  /** Schedules that skipped due times within the last hour, and the one that did so last. */
  readonly skipped: { readonly count: number; readonly name: string; readonly agoMs: number } | null
  /** Schedules whose timing would be refused as ambiguous if it were new, and the first of them. */
  readonly ambiguous: { readonly count: number; readonly name: string; readonly reason: string } | null
}

/** Approximate memory of the jobs in each state, and of what the queue keeps beside them. */
export type QueueBytes = Readonly<Record<JobState | 'keptData' | 'keptIds' | 'groupStarts', number>>

export interface QueueStatus {
  readonly name: string
  readonly waiting: number
  readonly delayed: number
  readonly running: number
  /** Jobs that wait for their children or for signals. */
  readonly blocked: number
  readonly failed: number
  /** Chosen ids that stay in use after their jobs are gone. */
  readonly keptIds: number
  readonly bytes: QueueBytes
  /** For how long the oldest waiting job has waited. */
  readonly oldestWaitingMs: number | null
  readonly workers: number
  readonly slots: number
  readonly paused: boolean
  /** Why the oldest stuck job does not start. Without one: the oldest waiting job. */
  readonly waitReason: WaitReason | null
  /** A job has waited for a minute and not by design, or waits while the queue is paused or no worker answers. */
  readonly isStuck: boolean
  /** A job waits for an earlier job of its group that has failed an attempt. */
  readonly hasBlockedGroup: boolean
  /** The next job that is tried again, or the oldest running one, has failed several times, or a step has. */
  readonly isFailing: boolean
  /** The setting that leaves no room for another job of the average size. */
  readonly fullAt: 'maxWaiting' | 'maxBytes' | null
  /** Running jobs whose worker keeps a step or an outcome until there is room. Absent without any. */
  readonly refusedAttempts?: number
  /** A stuck queue in which children of this queue's jobs wait. */
  readonly childrenStuckIn: string | null
  /** The queue of a parent that still needs one of the oldest failed jobs. Absent without one. */
  readonly failedChildrenOf?: string
  readonly totals: Readonly<Record<'added' | 'done' | 'failed' | 'retried' | 'expired', number>>
  /** Failed jobs that were deleted because of `maxFailed`, and the age of the last deletion. Absent without any. */
  readonly droppedFailed?: { readonly count: number; readonly ageMs: number }
}

export interface ListenerStatus {
  /** No command through this index is left to deliver. */
  readonly deliveredIndex: number
  /** The same, but also after a crash. Every node keeps the log after this index. */
  readonly safeIndex: number
  /** The last command at or before `deliveredIndex`. */
  readonly position: number
  /** Time since the listener last had every committed command. Null after a restart, until it has caught up. */
  readonly lagMs: number | null
  /** False while APP_HEALTH does not answer with 2xx. */
  readonly isHealthy: boolean
  /** Why no commands are delivered, as a sentence. */
  readonly blocked: string | null
  /** Age of the request in progress. */
  readonly unansweredMs: number | null
  /** See ApplicationStatus. */
  readonly stopsAt: number | null
  /** Time since the listener missed commands. Null when it has missed none for a day. */
  readonly missedAgoMs: number | null
}

/** See disk/snapshot-turns.ts. */
export interface SnapshotTurn {
  /** False while the member waits. */
  readonly isTaking: boolean
  /** Index of its newest snapshot. */
  readonly newestIndex: number
}

export interface ApplicationStatus {
  /** The command that has failed or hung alone, until it passes. Absent when there is none. */
  readonly stopsAt?: number
  /** Present while proposals have lately timed out because the application left a request unanswered. */
  readonly isStarving?: true
  /** The application has applied every command through this index. */
  readonly appliedIndex: number
  /**
   * Age of the application's state, which may lack commands that were committed since. Null until the application has
   * caught up once.
   */
  readonly lagMs: number | null
  /** The request that the application has not answered yet. Null when there is none. */
  readonly unanswered: UnansweredRequest | null
  /** Why no commands are delivered to the application, as a sentence. Null when they are. */
  readonly blocked: string | null
  /** What the application lacks for safe operation, as a sentence. Null when it lacks nothing. */
  readonly warning: string | null
  /** The command that the application rejects, so that delivery stops before it. Null when there is none. */
  readonly rejected: { readonly index: number; readonly reason: string } | null
}

export interface UnansweredRequest {
  /** Index of the first command in the request. Null when it has none. */
  readonly index: number | null
  readonly forMs: number
}

/** A snapshot that is durable on this node. */
export interface SnapshotView {
  /** The last entry that the snapshot includes. */
  readonly index: number
  readonly term: number
  readonly sizeBytes: number
}

/** A snapshot that was taken on request. */
export interface TakenSnapshot extends SnapshotView {
  /** What the snapshot lacks, as a sentence. Missing or null when it lacks nothing. */
  readonly warning?: string | null
}

/** An open snapshot file. The caller must close it. */
export interface Backup {
  readonly snapshot: TakenSnapshot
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

export interface HeldLock {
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
  | { readonly type: 'synced'; readonly locks: readonly HeldLock[]; readonly jobs: readonly JobAttempt[] }
  /** `untilMs` is a time of the node's monotonic clock. */
  | { readonly type: 'alive'; readonly untilMs: number }
  /** Replaces `alive` for a client that pings. `validMs` counts from the moment before the client sent this ping. */
  | { readonly type: 'pong'; readonly ping: number; readonly validMs: number }
  | ({ readonly type: 'held' | 'released' } & HeldLock)
  | ({ readonly type: 'lost'; readonly reason: LostReason } & HeldLock)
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
    wait: 'applied' | 'committed',
    timeoutMs: number,
  ): Promise<readonly (AppliedCommand | ProposalError)[]>
  /** Like `propose`, but resolves when the command is committed. */
  proposeCommitted(command: NewCommand, timeoutMs: number): Promise<CommittedCommand>
  /**
   * Skips a command on every node, when no application can apply it any more. Rejects with ProposalError, or with
   * SkipError when an application has applied the command or a member cannot be asked. `isForced` accepts both.
   */
  skip(index: number, isForced: boolean, timeoutMs: number): Promise<SkippedCommand>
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
  /** Takes a snapshot like `takeSnapshot`, and opens it. Rejects with SnapshotError. */
  openBackup(): Promise<Backup>
  status(): NodeStatus
  counters(): ProposalCounters
}

interface BackupFailure {
  readonly ageMs: number
  readonly member: string
  readonly reason: string
}

export interface BackupsStatus {
  readonly newest: {
    readonly ageMs: number
    readonly member: string
    readonly index: number
    readonly sizeBytes: number
    readonly isComplete: boolean
  } | null
  readonly lastFailure: BackupFailure | null
  /** Members whose last regular backup has failed, the latest first. */
  readonly failing: BackupFailure[]
  /** Null while no regular backups are expected. */
  readonly maxAgeMs: number | null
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
