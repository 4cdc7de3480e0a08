// What the API needs from outside: the node, its settings and its logger.

import type { Logger } from 'pino'
import type { Token } from '../config/roles.ts'
import type { Node, NodeStatus } from '../node/contract.ts'
import type { KnownProblem } from '../node/status/diagnosis.ts'
import type { ActivityView } from '../telemetry/activity.ts'
import type { BodyBudget } from './bodies/body-budget.ts'
import type { AnswerBudget } from './http/answer-budget.ts'
import type { ErrorLog } from './http/error-log.ts'
import type { Pace } from './http/pace.ts'
import type { StreamSlots } from './http/stream-slots.ts'
import type { JobEnds } from './jobs/job-ends.ts'
import type { JobSearches } from './jobs/job-searches.ts'

export type ListenTarget = { readonly host: string; readonly port: number } | { readonly path: string }

export interface ApiOptions {
  readonly node: Node
  readonly cluster: string
  readonly version: string
  readonly maxCommandBytes: number
  /**
   * Bound on request bodies that are not proposed yet, over all connections. The node bounds its pending proposals
   * separately.
   */
  readonly maxPendingBytes: number
  /** Whether the API offers `mode=lease`. */
  readonly leaseReads: boolean
  /** Everything that is wrong now, the worst first. */
  readonly problems: (status?: NodeStatus) => readonly KnownProblem[]
  readonly activity: () => ActivityView
  readonly metrics: () => Promise<{ readonly contentType: string; readonly body: string }>
  readonly dataDisk: () => Promise<{
    readonly fileSystem: string | null
    readonly pastBytes: number
    readonly foundedAfter?: number
  }>
  readonly logger: Logger
  readonly listen: ListenTarget
  /** A second, read-only listener for other machines; null: none. */
  readonly statusListen: { readonly host: string; readonly port: number } | null
  /** API_TOKEN. */
  readonly token: string | null
  /** Those of API_TOKENS_FILE. Without these and without `token`, the API requires no token. */
  readonly tokens?: readonly Token[]
  /** How long `close` waits for requests in flight before it closes their connections. */
  readonly closeTimeoutMs?: number
  /** How many descriptors the process may have open now: connections must leave enough for the log. */
  readonly openFileLimit: () => number
  /** Bound on open streams and waiting long polls; 2,048 by default. */
  readonly maxStreams?: number
  /** Replaces `readerTimeoutMs`, the time after which a client that reads nothing may lose its connection. */
  readonly streamIdleTimeoutMs?: number
}

/** What all routes share. */
export interface ApiContext extends ApiOptions {
  readonly streamIdleTimeoutMs: number
  readonly bodies: BodyBudget
  readonly pace: Pace
  readonly answers: AnswerBudget
  readonly streams: StreamSlots
  /** Sessions have their own limit, so that watches never crowd them out. */
  readonly sessionStreams: StreamSlots
  readonly jobEnds: JobEnds
  readonly jobSearches: JobSearches
  readonly errors: ErrorLog
  /** Device and inode of the unix socket that the API has bound. Null over TCP. */
  socketFile: string | null
  /** Aborted when the API begins to close. From then on, every answer tells the client to close its connection. */
  readonly closing: AbortSignal
}
