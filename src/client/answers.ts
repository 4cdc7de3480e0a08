// Types of the client's answers. Most are those of the API.

import type { CommandResponse } from '../api/commands.ts'
import type { Events } from '../api/events.ts'
import type { KvEvents } from '../api/kv-stream.ts'
import type { TransferResponse } from '../api/leader.ts'

export type { CommandResponse } from '../api/commands.ts'
export type { KvDeletePrefixResponse, KvDeleteResponse, KvSetResponse } from '../api/kv.ts'
export type { KvItem } from '../api/kv-stream.ts'
export type { LeaderResponse } from '../api/leader.ts'
export type { LockResponse as LockInfo } from '../api/locks.ts'
export type { MemberResponse as Member, MembershipResponse } from '../api/members.ts'
export type { QueueResponse as QueueInfo } from '../api/queues.ts'
export type { BarrierResponse } from '../api/reads.ts'
export type { ScheduleResponse as ScheduleInfo } from '../api/schedules.ts'
export type { CommittedResponse, CommittedResponse as Committed, SnapshotResponse } from '../api/schemas.ts'
export type { SessionResponse as SessionInfo } from '../api/sessions.ts'
export type { SkipResponse } from '../api/skip.ts'
export type { StatusResponse as Status } from '../api/status.ts'
export type { Outcome } from '../errors.ts'

export type Applied<Result = unknown> = CommandResponse & { readonly result: Result }

export type Leader = TransferResponse['leader']

/** A committed command, as it is in the log. */
export interface LoggedCommand {
  readonly index: number
  readonly term: number
  /** The same on every node. It never goes back. */
  readonly timestamp: string
  readonly key: string | null
  readonly traceparent: string | null
  /** The JSON value that was proposed, or a Buffer if the command was proposed as bytes. */
  readonly command: unknown
  /** Whether the cluster has agreed to skip this command. */
  readonly skipped: boolean
  /** Present only if a schedule has proposed the command. `due` is its due time in ISO 8601. */
  readonly schedule?: { readonly name: string; readonly due: string }
}

/** A job, as its handler gets it. */
export interface Job<Data = unknown> {
  readonly queue: string
  readonly id: string
  readonly data: Data
  /** From 1. */
  readonly attempt: number
  readonly group: string | null
  /** A fencing token: it grows with every attempt of the job. */
  readonly token: number
}

type EventOf<All> = { readonly [Type in keyof All]: { readonly type: Type; readonly data: All[Type] } }[keyof All]

export type ClusterEvent = EventOf<Events>

export type KeyEvent = EventOf<KvEvents>
