// Errors as a client sees them (RFC 9457): the table of all codes, and the mapping from each error to its code and
// outcome. The message and the stack of an unexpected error never leave the process.

import { STATUS_CODES } from 'node:http'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import {
  CodedError,
  CompactedError,
  MembershipError,
  type Outcome,
  ProposalError,
  ReadError,
  RedeliveryError,
  RepairError,
  SkipError,
  SnapshotError,
  TransferError,
} from '../../base/errors.ts'
import { roles } from '../../config/roles.ts'
import type { CommittedCommand } from '../../node/contract.ts'

type Row = readonly [status: number, meaning: string, retryAfterS?: number]

export const codes = {
  'already-applied': [409, 'An application has applied the command, so skipping it would make the applications differ'],
  'apply-pending': [504, 'The command is committed, but the application of this node has not applied it in time'],
  'batch-too-large': [413, 'The batch has too many lines or bytes. Nothing was proposed'],
  'cannot-join': [422, 'The node to add does not answer, or does not fit the cluster'],
  'cannot-redeliver': [409, 'The listener was not set back. `detail` says why'],
  'cannot-repair': [409, 'The application cannot be repaired or compared now. `detail` says why'],
  'change-in-progress': [503, 'Another change of the members is not committed yet', 1],
  'command-skipped': [422, 'The application rejected the command, and the cluster has skipped it'],
  'command-too-large': [413, 'The command is larger than MAX_COMMAND_BYTES'],
  'commit-timeout': [504, 'The command was not committed in time. It may still be committed'],
  compacted: [410, 'The log no longer holds these commands. Continue from `firstIndex`, or from a snapshot'],
  'condition-failed': [412, 'The condition does not hold. `modifiedIndex` is the version of the key'],
  'forbidden-host': [403, 'The request comes from a page of another origin, or Host names another machine'],
  'forbidden-role': [403, 'The role of the token is lower than `neededRole`'],
  'headers-too-large': [431, 'The headers are too large'],
  'idempotency-key-reused': [422, 'Another command was proposed with this key'],
  'index-not-reached': [412, 'This node did not catch up to `raft-min-index` in time'],
  'internal-error': [500, 'The node met an unexpected condition'],
  'invalid-command': [400, 'The body is not a valid command'],
  'invalid-parameter': [400, 'A parameter, header or path is not valid or not offered here'],
  'invalid-request': [400, 'The request is not valid HTTP'],
  'job-ambiguous': [409, 'Jobs of several queues have this id and token'],
  'job-ended': [409, 'The job is done or cancelled, so only its meta can change'],
  'job-finished': [409, 'This attempt of the job is finished already, so the transaction changed nothing'],
  'job-has-steps': [409, 'New data for a job with saved steps must say whether they stay'],
  'job-not-failed': [409, 'Only a failed job can be retried'],
  'retry-risk': [409, 'A retry of many jobs matches one whose retry is risky'],
  'schedule-not-found': [404, 'No schedule has this name'],
  'job-not-found': [404, 'The queue has no job with this id'],
  'job-not-waiting': [409, 'Only a waiting or delayed job can get another due time'],
  'job-passed-on': [409, 'This attempt of the job is no longer running'],
  'job-running': [409, 'Only its own attempt can change the data of a running job'],
  'key-not-found': [404, 'The key does not exist'],
  'last-voter': [409, 'The cluster needs at least one voter'],
  'leadership-lost': [503, 'The leader stepped down while it handled the command, which may still be committed'],
  'lock-held': [409, 'The lock is taken. `holder` says by which session'],
  'member-unreachable': [409, 'A member did not report whether its application has applied the command'],
  'meta-too-large': [413, 'The meta of the job would have too many entries or bytes'],
  'method-not-allowed': [405, 'The path does not allow this method'],
  'no-leader': [503, 'No leader is known, or no quorum confirms it', 1],
  'no-quorum': [409, 'The change would leave no reachable majority'],
  'not-a-member': [503, 'This node is not a member of the cluster', 5],
  'not-caught-up': [503, 'The member lags too far to become a voter', 5],
  'not-found': [404, 'The path, check or command does not exist'],
  'not-founded': [503, 'This node has no cluster yet', 1],
  'not-leader': [409, 'Another node leads. Send the request to the leader'],
  'not-skippable': [409, 'The entry is not a command of the application, or it is skipped already'],
  'queue-full': [507, 'The queue would exceed its maxWaiting or maxBytes. Nothing changed'],
  'read-timeout': [504, 'No quorum confirmed the read in time'],
  'request-timeout': [408, 'The request did not arrive in time'],
  'result-unknown': [504, 'The command was applied, but this node cannot get its result'],
  'session-ended': [410, 'The session has ended, or never existed'],
  'set-aside': [503, 'The application of this node differs from the majority. Use another node'],
  'shutting-down': [503, 'The node is shutting down', 5],
  'snapshot-failed': [503, 'No snapshot could be taken now', 5],
  'still-deleting': [409, 'An earlier deletion is not complete, so nothing was erased'],
  'still-reachable': [409, 'The member that the new node would replace is still reachable'],
  'storage-full': [507, 'The disk is full'],
  'store-full': [507, 'The store would be larger than MAX_STORE_BYTES. Nothing changed'],
  'too-many-keys': [429, 'Too many idempotency keys are in use', 1],
  'too-many-locks': [429, 'Too many locks are held or awaited'],
  'too-many-matches': [409, 'More than 10,000 keys begin with the prefix. Nothing changed'],
  'too-many-proposals': [429, 'More commands are pending than MAX_PENDING_PROPOSALS or MAX_PENDING_BYTES allow', 1],
  'too-many-queues': [429, 'The cluster has too many queues'],
  'too-many-schedules': [429, 'The cluster has too many schedules'],
  'too-many-sessions': [429, 'This node or the cluster has too many sessions', 1],
  'too-many-streams': [429, 'Too many streams, waiting reads or unread answers are open', 1],
  'transfer-failed': [503, 'The other node did not take over leadership in time', 5],
  unauthorized: [401, 'The request has no token that this node knows'],
  'unique-in-use': [409, 'Another job has the unique key of the failed job'],
  'unknown-member': [422, 'The cluster has no member with this id, or the member is not a voter'],
  'unsupported-media-type': [415, 'The content type or encoding of the body is not supported'],
  'upgrade-pending': [503, 'Some members still run a release or application version without this', 1],
} as const satisfies Readonly<Record<string, Row>>

export type Code = keyof typeof codes

/** Returns the HTTP status, the meaning and the seconds for Retry-After that belong to an error code. */
export function rowOf(code: Code): Row {
  return codes[code]
}

export const ProblemResponse = Type.Object(
  {
    type: Type.String(),
    title: Type.String(),
    status: Type.Integer(),
    detail: Type.String({ description: 'What was attempted, what is wrong, and what to do' }),
    code: Type.String({ description: 'Stable name of the condition' }),
    reason: Type.Optional(
      Type.Enum(['unknown-field', 'wrong-value', 'unknown-path', 'other'], {
        description:
          'With invalid-command, invalid-parameter and not-found. unknown-field: this release has no such field or query parameter. wrong-value: `field` cannot have this value. unknown-path: this release has no such route. other: only `detail` says more.',
      }),
    ),
    field: Type.Optional(
      Type.String({ description: 'With unknown-field and wrong-value: the field or parameter, as `detail` names it' }),
    ),
    outcome: Type.Optional(
      Type.Enum(['not_applied', 'unknown', 'committed'], {
        description:
          'Only for writes. not_applied: the write never entered the log, so it is safe to retry. unknown: the write may still be committed, so retry only with the same Idempotency-Key. committed: the write is in the log.',
      }),
    ),
    index: Type.Optional(Type.Integer({ description: 'Index of the committed command' })),
    term: Type.Optional(Type.Integer()),
    firstIndex: Type.Optional(Type.Integer({ description: 'With compacted: the first entry that the log holds' })),
    modifiedIndex: Type.Optional(
      Type.Integer({ description: 'With condition-failed: version of the key; 0 when the key does not exist' }),
    ),
    neededRole: Type.Optional(
      Type.Enum([...roles], { description: 'With unauthorized and forbidden-role: the least role that may do this' }),
    ),
    holder: Type.Optional(
      Type.Object(
        {
          session: Type.Integer(),
          member: Type.String(),
          label: Type.Union([Type.String(), Type.Null()]),
          since: Type.String(),
        },
        { description: 'With lock-held: the session that holds the lock' },
      ),
    ),
    succeeded: Type.Optional(Type.Literal(false, { description: 'The command is in the log, but nothing changed' })),
    duplicate: Type.Optional(Type.Literal(true, { description: 'The answer to an earlier request with the same key' })),
  },
  { $id: 'Problem' },
)
export type ProblemResponse = Static<typeof ProblemResponse>

/**
 * What an answer says about a problem, in addition to what follows from its code. `outcome` is missing for a request
 * that proposes nothing.
 */
export interface ProblemDetails extends Omit<ProblemResponse, 'type' | 'title' | 'status'> {
  readonly code: Code
}

/** Thrown by a route that refuses a request. Its outcome is `not_applied`, unless `more` has another one. */
export class Refusal extends CodedError<Code> {
  override readonly name = 'Refusal'
  readonly more: Partial<Omit<ProblemDetails, 'code'>>

  constructor(code: Code, message: string, more: Refusal['more'] = {}) {
    super(code, message)
    this.more = more
  }
}

/** Returns the refusal `invalid-parameter` for a wrong value of this field. */
export function wrongValue(field: string, detail: string): Refusal {
  return new Refusal('invalid-parameter', detail, { reason: 'wrong-value', field })
}

/** Returns the refusal for a write that changed nothing, although its command is in the log. */
export function nothingChanged(
  code: Code,
  detail: string,
  { index, term, duplicate }: CommittedCommand,
  more: Refusal['more'] = {},
): Refusal {
  const repeated = duplicate ? { duplicate } : {}
  return new Refusal(code, detail, { outcome: 'committed', index, term, ...more, succeeded: false, ...repeated })
}

/** Returns the field `outcome` for the error of a write. Returns no field for an HTTP method that only reads. */
export function outcomeFieldOf(method: string, outcome: Outcome): { readonly outcome?: Outcome } {
  return method === 'GET' || method === 'HEAD' || method === 'OPTIONS' ? {} : { outcome }
}

/** Maps an error to the problem that the client gets. Returns null for an unknown error, which is a bug. */
export function problemOf(error: unknown, request: FastifyRequest): ProblemDetails | null {
  if (error instanceof ProposalError) {
    const { code, message: detail, outcome, committed } = error
    return { detail, code, outcome, ...(committed === null ? {} : { index: committed.index, term: committed.term }) }
  }
  if (error instanceof MembershipError) return { detail: error.message, code: error.code, outcome: error.outcome }
  if (error instanceof SnapshotError || error instanceof TransferError)
    return { detail: error.message, code: error.code }
  if (error instanceof CompactedError) return compactedProblem(error)
  const isKnown =
    error instanceof SkipError ||
    error instanceof RedeliveryError ||
    error instanceof RepairError ||
    error instanceof ReadError ||
    error instanceof Refusal
  const refusal = isKnown ? error : refusalOfFastify(error, request)
  if (refusal === null) return null
  const more = refusal instanceof Refusal ? refusal.more : {}
  return { detail: refusal.message, code: refusal.code, ...outcomeFieldOf(request.method, 'not_applied'), ...more }
}

/** Returns the error answer for a read of commands that the log no longer holds. */
export function compactedProblem({ code, message, firstIndex }: CompactedError): ProblemDetails {
  return { detail: message, code, firstIndex }
}

/** Returns the problem for a bug. Its outcome is unknown, because the error may have occurred after the proposal. */
export function internalProblem(method: string): ProblemDetails {
  const detail = 'The node met an unexpected condition. Its log says more.'
  return { detail, code: 'internal-error', ...outcomeFieldOf(method, 'unknown') }
}

/** The error codes that always come with a `reason`, so that no client needs to parse `detail`. */
const codesWithReason: ReadonlySet<Code> = new Set(['invalid-command', 'invalid-parameter', 'not-found'])

/** Returns the JSON body of an error answer (RFC 9457). */
export function problemText({ detail, code, ...more }: ProblemDetails): string {
  if (codesWithReason.has(code)) more.reason ??= 'other'
  const [status] = codes[code]
  const title = STATUS_CODES[status] ?? 'Error'
  return JSON.stringify({ type: 'about:blank', title, status, detail, code, ...more } satisfies ProblemResponse)
}

/** Answers the request with this error, and with the status and headers that belong to its code. */
export function sendProblem(reply: FastifyReply, problem: ProblemDetails): void {
  const [status, , retryAfterS] = rowOf(problem.code)
  if (retryAfterS !== undefined) reply.header('retry-after', retryAfterS)
  if (status === 401) reply.header('www-authenticate', 'Bearer')
  reply.code(status).header('content-type', 'application/problem+json').send(problemText(problem))
}

interface FrameworkError {
  readonly code: string
  readonly statusCode: number
  readonly validation?: readonly { readonly instancePath: string; readonly params: Readonly<Record<string, unknown>> }[]
}

/** Converts Fastify's own error about an invalid request into a Refusal. Returns null for any other error. */
function refusalOfFastify(error: unknown, request: FastifyRequest): Refusal | null {
  if (!isFrameworkError(error)) return null
  switch (error.code) {
    case 'FST_ERR_VALIDATION':
      return invalidQuery(error, request)
    case 'FST_ERR_BAD_URL':
    case 'FST_ERR_MAX_PARAM_LENGTH':
      return new Refusal('invalid-parameter', 'The path of the URL is too long, or its percent-encoding is invalid.')
  }
  const isClientError = error.statusCode >= 400 && error.statusCode < 500
  return isClientError ? new Refusal('invalid-request', 'This is not a valid HTTP request.') : null
}

/**
 * Whether Fastify itself has raised the error. Any other error with a status may have come after a write, so it must
 * not count as a refusal.
 */
function isFrameworkError(error: unknown): error is FrameworkError {
  const isOfFastify = error instanceof Error && 'code' in error && String(error.code).startsWith('FST_')
  return isOfFastify && 'statusCode' in error && typeof error.statusCode === 'number'
}

/** Returns the refusal that names the unknown, missing or wrong parameter of a query that fails its schema. */
function invalidQuery(error: FrameworkError, request: FastifyRequest): Refusal {
  const errors = error.validation ?? []
  const { additionalProperties, requiredProperties } = errors.reduce(
    (all, { params }) => Object.assign(all, params),
    Object(),
  )
  if (additionalProperties !== undefined) {
    const [field] = additionalProperties
    const detail = `This version does not offer the query parameter \`${field}\` here.`
    return new Refusal('invalid-parameter', detail, { reason: 'unknown-field', field })
  }
  if (requiredProperties !== undefined)
    return new Refusal('invalid-parameter', `The query parameter \`${requiredProperties[0]}\` is missing.`)
  const { instancePath = '', params: { allowedValues } = {} } = errors[0] ?? {}
  const name = instancePath.slice(1)
  const value = (request.query as Readonly<Record<string, unknown>>)[name]
  const instead = Array.isArray(allowedValues) ? allowedValues.join(' or ') : 'one value'
  const detail = `This version does not offer ${JSON.stringify(value)} for the query parameter \`${name}\`: it takes ${instead}.`
  return wrongValue(name, detail)
}
