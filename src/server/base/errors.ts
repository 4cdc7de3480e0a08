// The conditions that a caller may want to catch, each with its code. Broken invariants are not here: they stop the
// process.

/**
 * What became of a command. `not_applied`: the command never entered the log, so it is safe to retry. `unknown`: the
 * command may still be committed. `committed`: the command is in the log.
 */
export type Outcome = 'not_applied' | 'unknown' | 'committed'

export type ProposalErrorCode =
  | 'too-many-proposals'
  /** The idempotency table is full, and all its keys are too recent to be dropped. */
  | 'too-many-keys'
  | 'no-leader'
  | 'shutting-down'
  | 'not-a-member'
  | 'leadership-lost'
  | 'commit-timeout'
  | 'apply-pending'
  /** The command was applied, but no node has its result any more, or the result was too large to keep. */
  | 'result-unknown'
  /** The application rejected the command, and the cluster has skipped it. */
  | 'command-skipped'
  | 'idempotency-key-reused'
  | 'storage-full'
  /** This node's application is out of service, because it differs from the majority of the instances. */
  | 'set-aside'
  /** The command needs a version of the application or of the cluster that is not in force yet. */
  | 'upgrade-pending'

/** An error whose code names the condition. */
export class CodedError<Code extends string> extends Error {
  readonly code: Code

  constructor(code: Code, message: string, options?: ErrorOptions) {
    super(message, options)
    this.code = code
  }
}

/** A proposed write has failed, or its result is not available. The node throws this error. */
export class ProposalError extends CodedError<ProposalErrorCode> {
  override readonly name = 'ProposalError'
  readonly outcome: Outcome
  /** Position of the command in the log, for the outcome `committed`. */
  readonly committed: { readonly index: number; readonly term: number } | null

  constructor(
    code: ProposalErrorCode,
    outcome: Outcome,
    message: string,
    committed: { readonly index: number; readonly term: number } | null = null,
  ) {
    super(code, message)
    this.outcome = outcome
    this.committed = committed
  }
}

/** A linearizable read or a wait for an index that could not be served in time. Source: the node. */
export class ReadError extends CodedError<
  'no-leader' | 'read-timeout' | 'shutting-down' | 'index-not-reached' | 'set-aside'
> {
  override readonly name = 'ReadError'
}

/** The log no longer holds the requested entries. Source: the node. */
export class CompactedError extends Error {
  readonly code = 'compacted'
  /** Index of the first entry that the log still holds. */
  readonly firstIndex: number

  constructor(firstIndex: number, message: string) {
    super(message)
    this.name = 'CompactedError'
    this.firstIndex = firstIndex
  }
}

/**
 * A command could not be skipped. Source: the node. `already-applied`: an application has applied the command.
 * `member-unreachable`: a member did not report whether its application has applied the command. Both can be forced.
 * `not-skippable`: the entry is not a command of the application, or it is skipped already.
 */
export class SkipError extends CodedError<'already-applied' | 'member-unreachable' | 'not-skippable'> {
  override readonly name = 'SkipError'
}

/** A request to send earlier commands to the listener again was refused. Nothing has changed. */
export class RedeliveryError extends CodedError<'cannot-redeliver'> {
  override readonly name = 'RedeliveryError'
}

/** A request to repair, accept or compare instances of the application did not begin. The node throws this error. */
export class RepairError extends CodedError<'cannot-repair' | 'unknown-member'> {
  override readonly name = 'RepairError'
}

/**
 * Leadership was not transferred. Source: the node. `unknown-member`: the target is not a voter. `transfer-failed`: the
 * target did not take over in time.
 */
export class TransferError extends CodedError<'not-leader' | 'unknown-member' | 'transfer-failed' | 'shutting-down'> {
  override readonly name = 'TransferError'
}

/**
 * Reasons why a change of the members fails.
 * `no-quorum`: the leader does not hear a majority of the voters that would remain.
 * `still-reachable`: the leader hears the member that would be replaced.
 * `cannot-join`: the new node does not answer, or cannot be added, for example because its disk is too small.
 * `not-caught-up`: the learner lacks too much of the log.
 * `commit-timeout`: the change was not committed in time, but may still take effect.
 */
export const membershipErrorCodes = [
  'change-in-progress',
  'no-quorum',
  'last-voter',
  'unknown-member',
  'still-reachable',
  'cannot-join',
  'not-caught-up',
  'storage-full',
  'no-leader',
  'commit-timeout',
  'shutting-down',
  'upgrade-pending',
] as const

export type MembershipErrorCode = (typeof membershipErrorCodes)[number]

/** A change of the members that the leader refused or did not confirm. Source: the node. */
export class MembershipError extends CodedError<MembershipErrorCode> {
  override readonly name = 'MembershipError'

  get outcome(): Outcome {
    return this.code === 'commit-timeout' ? 'unknown' : 'not_applied'
  }
}

/** The node could not take a snapshot. After the code `snapshot-failed`, a retry may succeed. */
export class SnapshotError extends CodedError<'snapshot-failed' | 'storage-full' | 'shutting-down' | 'set-aside'> {
  override readonly name = 'SnapshotError'
}

/** The disk is full. The failed operation left nothing on the disk, so it can be retried. Source: the storage. */
export class StorageFullError extends Error {
  readonly code = 'storage-full'

  constructor(message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = 'StorageFullError'
  }
}

/** A received or restored snapshot cannot be used. Source: the storage, the store or the delivery. */
export class InvalidSnapshotError extends Error {
  readonly code = 'invalid-snapshot'
  /** Offset of the invalid line in the store's part of the snapshot. Null: the problem is not in a single line. */
  readonly offset: number | null

  constructor(message: string, options?: ErrorOptions & { readonly offset?: number }) {
    super(message, options)
    this.name = 'InvalidSnapshotError'
    this.offset = options?.offset ?? null
  }
}

/** The process cannot start or continue. It reports the message and exits with the exit code. */
export class FatalError extends Error {
  readonly exitCode: ExitCode

  constructor(exitCode: ExitCode, message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = 'FatalError'
    this.exitCode = exitCode
  }
}

/** Identifies a log entry that the store failed to apply. `op` is its store operation, if that can be read. */
export interface FailedEntry {
  readonly index: number
  readonly term: number
  readonly kind: string
  readonly op: string | null
}

/** The store has thrown while it applied this entry. The message of the cause may quote users' data. */
export class ApplyError extends FatalError {
  readonly entry: FailedEntry

  constructor(entry: FailedEntry, cause: unknown) {
    super(exitCodes.software, `The store cannot apply entry ${entry.index}: ${messageOf(cause)}`, { cause })
    this.entry = entry
  }
}

/** Codes of sysexits.h, which systemd shows by name. */
export const exitCodes = {
  /** The data directory is damaged, or belongs to another version or cluster. */
  dataError: 65,
  /** An address is in use or cannot be bound. */
  unavailable: 69,
  /** A broken invariant, which is a bug. */
  software: 70,
  /** A write or a sync failed. */
  ioError: 74,
  /** Another live process holds the data directory. */
  temporaryFailure: 75,
  /** The node was removed from the cluster. */
  removed: 77,
  /** A setting is missing or wrong. */
  configuration: 78,
} as const

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes]

/** Message of a thrown value, for use in a sentence. */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  // Connecting to a name with several addresses fails with an error that has a code and no message.
  return error.message === '' && 'code' in error ? String(error.code) : error.message
}

/** Whether this is an error of the system with this code, such as ENOENT. */
export function hasCode(error: unknown, code: string): boolean {
  return error instanceof Error && 'code' in error && error.code === code
}
