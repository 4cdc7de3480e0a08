// The errors that calls of the client reject with.

import type { ProblemResponse } from '../../server/api/http/problem.ts'
import type { Outcome } from '../../server/base/errors.ts'
import { shareAcrossCopies } from './across-copies.ts'
import type { Json } from './exact-json.ts'

/**
 * The codes that the client makes itself. This is only a type, so it adds nothing to the bundle. In each comment, the
 * first paragraph is the meaning and the second is the remedy. Both go into docs/reference/errors.md.
 */
export interface OwnCodes {
  /**
   * The client could not connect to the node.
   *
   * Check that the node runs, and that `url` or `RAFT_SIDECAR_URL` is its address.
   */
  unreachable: true
  /**
   * The node did not answer in time, or the connection broke.
   *
   * Run `raft-sidecar status`. Check `outcome` before you repeat a write.
   */
  'no-answer': true
  /**
   * The answer is not one that a node sends. It often comes from a proxy.
   *
   * Check the address, and any proxy in front of the node.
   */
  'malformed-answer': true
  /**
   * The client was closed before the call ended.
   *
   * Stop your workers and await your calls before `close()`.
   */
  'client-closed': true
  /**
   * The process no longer holds the lock. The lock was revoked, or the session ended or was not confirmed in time.
   *
   * Stop the work when its signal aborts.
   */
  'lock-lost': true
  /**
   * The session has ended, so its locks, running jobs and session keys are released.
   *
   * Stop the work when its signal aborts. The client opens a new session.
   */
  'session-ended': true
  /**
   * The job whose result you awaited has failed.
   *
   * Read its error in the message. Fix the cause, and retry the job.
   */
  'job-failed': true
  /**
   * The job was cancelled. Both `result()` and the signal of the handler report this code.
   *
   * In a handler, stop the work and return.
   */
  'job-cancelled': true
  /**
   * The job did not end within the timeout of `result()`.
   *
   * Wait again. The job is not affected.
   */
  'job-pending': true
  /**
   * The attempt has run longer than `maxRun`, so its signal aborts.
   *
   * Stop the work and return. Raise `maxRun` if the job needs more time.
   */
  'job-timed-out': true
  /**
   * The attempt no longer counts, because the job was cancelled or given to another worker. On a full store, a job may
   * also have to give up its slot. It then runs again later, without using up an attempt.
   *
   * Stop the work and return.
   */
  'job-passed-on': true
  /**
   * The attempt has ended because the job sleeps, snoozes, is held, or waits for a message, children or a backoff.
   *
   * Let this error propagate. The job continues later.
   */
  'job-suspended': true
  /**
   * The worker stopped before the job had finished, or before its result was saved.
   *
   * Stop the work and return. Raise `graceMs` if jobs need more time.
   */
  'worker-stopped': true
  /**
   * The job should sleep or wait, but its handler is still running.
   *
   * Return when the signal aborts, and rethrow `job-suspended` if you catch it.
   */
  'handler-lingers': true
  /**
   * In Go, or in Python with threads, a handler has begun a step or wait while another was open, outside `together`. If
   * one of the calls fails, the other can still have its effect after the handler has undone the work.
   *
   * Run parallel calls with `together`, and use `waitForAny` instead of a race of waits.
   */
  'calls-overlap': true
  /**
   * A handler has left the steps and waits that its job has saved, or has made an invalid call. Or a branch outside
   * `together` has reached a step while other code handles a failure. The job uses no attempt, and runs again every 30
   * seconds.
   *
   * Deploy a corrected handler. If the steps have changed, raise the version and keep the old steps for older jobs. If
   * some jobs have taken the new path meanwhile, recognise them with `saved`.
   */
  'job-held': true
  /**
   * A follow-up job was not added, because it has the id of the running job.
   *
   * Give the follow-up job another id, or none.
   */
  'follow-up-dropped': true
  /**
   * A command of a machine threw an error.
   *
   * Read the message, or `cause`.
   */
  'command-failed': true
  /**
   * The version of the machine that is in force has no such command.
   *
   * Raise `version` in `defineMachine`, and deploy it to every instance.
   */
  'unknown-command': true
  /**
   * The node sends no commands to this machine.
   *
   * Set the node's `APP_URL` to the port of the machine, or use `raft-sidecar dev --hooks`.
   */
  'no-delivery': true
  /**
   * A machine cannot add its jobs. The key that records which jobs it has added was deleted or changed.
   *
   * Run `raft-sidecar compare`, and then follow the message.
   */
  'mark-differs': true
}

interface Details {
  readonly code: string
  readonly outcome: Outcome | null
  readonly status: number
  readonly committed?: { readonly index: number; readonly term: number } | null
  readonly retryAfterMs?: number | null
  readonly reason?: string | null
  readonly field?: string | null
  readonly cause?: unknown
}

/** An error that the sidecar or the client reports. `code` says what went wrong. */
export class SidecarError extends Error {
  /**
   * The sidecar's stable code (`no-leader`, `commit-timeout`, …), or the client's own: `unreachable`, `no-answer`,
   * `malformed-answer`, `client-closed`, `lock-lost`, `job-failed`, …
   */
  readonly code: string
  /** What became of the command, over all attempts. Null when nothing was proposed. */
  readonly outcome: Outcome | null
  /** HTTP status, or 0 without an answer. */
  readonly status: number
  /** Position of the command in the log, for the outcome `committed`. */
  readonly committed: { readonly index: number; readonly term: number } | null
  readonly retryAfterMs: number | null
  /** Why a request is invalid or has no route: `unknown-field`, `wrong-value`, `unknown-path` or `other`. */
  readonly reason: string | null
  /** The field or parameter that `reason` is about. */
  readonly field: string | null

  constructor(message: string, details: Details) {
    const { code, outcome, status, committed = null, retryAfterMs = null, reason = null, field = null, cause } = details
    super(message, { cause })
    this.name = 'SidecarError'
    this.code = code
    this.outcome = outcome
    this.status = status
    this.committed = committed
    this.retryAfterMs = retryAfterMs
    this.reason = reason
    this.field = field
  }
}

/**
 * The log no longer holds the requested entries, or the position is from another cluster. Discard the state that you
 * built from earlier entries. Then read again after `firstIndex - 1`, starting from a snapshot or without those
 * entries.
 */
export class CompactedError extends SidecarError {
  /** The first entry that this node still holds. */
  readonly firstIndex: number

  constructor(message: string, firstIndex: number, details: Details) {
    super(message, details)
    this.name = 'CompactedError'
    this.firstIndex = firstIndex
  }
}

/** `ifMatch` or `ifNoneMatch` did not hold when the write was applied, so it changed nothing. */
export class ConditionFailedError extends SidecarError {
  /** Version of the key at that time. 0 when the key did not exist, null when the sidecar did not say. */
  readonly modifiedIndex: number | null

  constructor(message: string, modifiedIndex: number | null, details: Details) {
    super(message, details)
    this.name = 'ConditionFailedError'
    this.modifiedIndex = modifiedIndex
  }
}

/**
 * The error that a handler or a step throws to choose the pause before the next attempt. A step that has failed finally
 * also rejects with a JobError, which has the `name`, `message` and `code` of the error that its work threw.
 */
export class JobError extends Error {
  /**
   * Milliseconds, a text such as `10m`, or `never`. Default: the back-off of the queue. A given time gets no jitter.
   */
  readonly retryIn: number | string | undefined
  /** Your own code for the kind of error. It is saved with the failure of a step. */
  declare readonly code?: string | number

  constructor(
    message: string,
    options: {
      readonly retryIn?: number | string
      readonly code?: string | number | undefined
      readonly cause?: unknown
    } = {},
  ) {
    super(message, options)
    this.name = 'JobError'
    this.retryIn = options.retryIn
    if (options.code !== undefined) this.code = options.code
  }
}

export interface FailedChild {
  /** The child's position in the list that was passed to `children`, from 0. */
  readonly position: number
  readonly queue: string
  readonly id: string
  readonly state: 'failed' | 'cancelled' | 'deleted'
  readonly error: string
}

/**
 * The error that `children` rejects with when all children have ended, and some are not done. If this error ends the
 * handler, also as the cause of another error, the job fails at once. A retry of the job then tries only the failed
 * children again.
 */
export class ChildrenError extends Error {
  readonly step: string
  readonly failed: readonly FailedChild[]
  /** The results of all children, in order. Undefined for those that have failed. */
  declare readonly results: readonly unknown[]

  constructor(step: string, failed: readonly FailedChild[], results: readonly unknown[]) {
    const named = failed.slice(0, 3).map(({ position, error }) => `position ${position}: ${error.slice(0, 300)}`)
    const count = `${failed.length} of the ${results.length} children of ${JSON.stringify(step)} failed`
    super(`${count} (positions count from 0; ${named.join('; ')})`)
    this.name = 'ChildrenError'
    this.step = step
    this.failed = failed
    // Make `results` non-enumerable, so that logging the error does not print the results of all children.
    Object.defineProperty(this, 'results', { value: results })
  }
}

shareAcrossCopies(ChildrenError, 'ChildrenError')
shareAcrossCopies(SidecarError, 'SidecarError')
shareAcrossCopies(CompactedError, 'CompactedError')
shareAcrossCopies(ConditionFailedError, 'ConditionFailedError')
shareAcrossCopies(JobError, 'JobError')

/** Returns an error that the client raises itself, with no HTTP status and no outcome. */
export function ownError(code: keyof OwnCodes | 'no-leader', message: string): SidecarError {
  return new SidecarError(message, { code, outcome: null, status: 0 })
}

/** Returns the error `client-closed`, for a call on a client that is closed. */
export function closedError(): SidecarError {
  return ownError('client-closed', 'The client is closed')
}

/** Whether the error is a SidecarError with this code. */
export function failedWith(error: unknown, code: string): boolean {
  return error instanceof SidecarError && error.code === code
}

/**
 * The error for a problem that the sidecar describes. `proposes`: the request proposed something, so its outcome may be
 * unknown.
 */
export function errorOf(
  problem: Partial<ProblemResponse>,
  httpStatus: number,
  proposes: boolean,
  retryAfterMs: number | null = null,
): SidecarError {
  const { code, detail = `The sidecar answered with ${httpStatus}`, status = httpStatus } = problem
  const { outcome = null, index, term, firstIndex, modifiedIndex = null } = problem
  if (code === undefined) return malformed(detail, status, proposes)
  const committed = index === undefined || term === undefined ? null : { index, term }
  const { reason = null, field = null } = problem
  const details = { code, outcome, status, committed, retryAfterMs, reason, field }
  if (code === 'compacted' && firstIndex !== undefined) return new CompactedError(detail, firstIndex, details)
  if (code === 'condition-failed') return new ConditionFailedError(detail, modifiedIndex, details)
  // The client asks only for routes that its own release has, so an unknown route suggests an older node.
  if (code === 'method-not-allowed' || reason === 'unknown-path')
    return new SidecarError(`${detail} If the node is older than this client, upgrade the nodes first.`, details)
  return new SidecarError(detail, details)
}

/** Returns the error `malformed-answer`. With `proposes`, the request was a write, so its outcome is unknown. */
export function malformed(message: string, status: number, proposes: boolean, cause?: unknown): SidecarError {
  return new SidecarError(message, { code: 'malformed-answer', outcome: proposes ? 'unknown' : null, status, cause })
}

/**
 * Whether the error looks like a proxy's own answer, as during a restart of the sidecar or under a rate limit. A later
 * attempt may succeed.
 */
export function isFromProxy({ code, status }: Pick<SidecarError, 'code' | 'status'>): boolean {
  return code === 'malformed-answer' && (status >= 500 || status === 408 || status === 429)
}

/** Parses the sidecar's answer as JSON, or throws `malformed-answer`. `proposes` says that the request was a write. */
export function parse(json: Pick<Json, 'parse'>, text: string, status = 200, proposes = false): unknown {
  try {
    return json.parse(text)
  } catch (cause) {
    throw malformed('The sidecar sent something that is not JSON', status, proposes, cause)
  }
}

/**
 * Returns the error for a call after two failed attempts. It keeps an earlier outcome `unknown` or `committed`, because
 * refusing a later attempt does not undo the earlier one.
 */
export function afterEarlier(earlier: SidecarError | null, later: SidecarError): SidecarError {
  // These answers replace the earlier error, because the sidecar found the command by its idempotency key.
  if (later.outcome === 'committed' || later.code === 'command-skipped' || later instanceof ConditionFailedError)
    return later
  if (earlier?.outcome !== 'unknown' && earlier?.outcome !== 'committed') return later
  const { outcome, committed } = earlier
  return new SidecarError(later.message, { ...later, outcome, committed, cause: later.cause ?? later })
}
