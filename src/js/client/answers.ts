// Types of the client's answers. Most are those of the API.

import type { ClusterEvents } from '../../server/api/cluster/events.ts'
import type { TransferResponse } from '../../server/api/cluster/leader.ts'
import type { DeliveriesResponse } from '../../server/api/commands/deliveries.ts'
import type { CommandResponse } from '../../server/api/commands/schemas.ts'
import type { KvEvents } from '../../server/api/keys/kv-stream.ts'

export type {
  CommandResults,
  ComparisonResponse as Comparison,
} from '../../server/api/application/differences.ts'
export type { AcceptResponse as Accepted } from '../../server/api/application/repair.ts'
export type { RepairResponse as Repair } from '../../server/api/application/schemas.ts'
export type { LeaderResponse } from '../../server/api/cluster/leader.ts'
export type { MemberResponse as Member } from '../../server/api/cluster/member-response.ts'
export type { MembershipResponse } from '../../server/api/cluster/members.ts'
export type { StatusResponse as Status } from '../../server/api/cluster/status.ts'
export type { BarrierResponse } from '../../server/api/commands/barrier.ts'
export type {
  DeliveriesResponse as Deliveries,
  RedeliveryResponse as Redelivery,
} from '../../server/api/commands/deliveries.ts'
export type { CommandResponse } from '../../server/api/commands/schemas.ts'
export type { SkipResponse } from '../../server/api/commands/skip.ts'
export type {
  CommittedResponse,
  CommittedResponse as Committed,
  SnapshotResponse,
} from '../../server/api/http/schemas.ts'
export type { QueueResponse as QueueInfo } from '../../server/api/jobs/queues.ts'
export type { ScheduleResponse as ScheduleInfo } from '../../server/api/jobs/schedules.ts'
export type { KvDeletePrefixResponse, KvDeleteResponse, KvSetResponse } from '../../server/api/keys/kv.ts'
export type { KvItem } from '../../server/api/keys/kv-stream.ts'
export type { LockResponse as LockInfo } from '../../server/api/sessions/locks.ts'
export type { SessionResponse as SessionInfo } from '../../server/api/sessions/session-response.ts'
export type { Outcome } from '../../server/base/errors.ts'

export type Applied<Result = unknown> = CommandResponse & { readonly result: Result }

export type Delivery = DeliveriesResponse['deliveries'][number]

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
  /** The JSON exactly as it was proposed. Present only with the option `text`, and not for bytes. */
  readonly text?: string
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
  readonly name?: string
  /** When the job was added, in ISO 8601. Missing for some jobs that an earlier release has stored. */
  readonly addedAt?: string
  /** As it was at the start of this attempt. It includes `progress`. */
  readonly meta?: Readonly<Record<string, unknown>>
  /** The job that has added this one as a child. */
  readonly parent?: { readonly queue: string; readonly id: string; readonly step: string; readonly position: number }
}

type EventOf<All> = { readonly [Type in keyof All]: { readonly type: Type; readonly data: All[Type] } }[keyof All]

export type ClusterEvent = EventOf<ClusterEvents>

export type KeyEvent = EventOf<KvEvents>
