// Types of the client's answers. Most are those of the API.

import type { ClusterEvents } from '../api/cluster/events.ts'
import type { TransferResponse } from '../api/cluster/leader.ts'
import type { DeliveriesResponse } from '../api/commands/deliveries.ts'
import type { CommandResponse } from '../api/commands/schemas.ts'
import type { KvEvents } from '../api/keys/kv-stream.ts'

export type {
  CommandResults,
  ComparisonResponse as Comparison,
} from '../api/application/differences.ts'
export type { AcceptResponse as Accepted } from '../api/application/repair.ts'
export type { RepairResponse as Repair } from '../api/application/schemas.ts'
export type { LeaderResponse } from '../api/cluster/leader.ts'
export type { MemberResponse as Member } from '../api/cluster/member-response.ts'
export type { MembershipResponse } from '../api/cluster/members.ts'
export type { StatusResponse as Status } from '../api/cluster/status.ts'
export type { BarrierResponse } from '../api/commands/barrier.ts'
export type { DeliveriesResponse as Deliveries, RedeliveryResponse as Redelivery } from '../api/commands/deliveries.ts'
export type { CommandResponse } from '../api/commands/schemas.ts'
export type { SkipResponse } from '../api/commands/skip.ts'
export type { CommittedResponse, CommittedResponse as Committed, SnapshotResponse } from '../api/http/schemas.ts'
export type { QueueResponse as QueueInfo } from '../api/jobs/queues.ts'
export type { ScheduleResponse as ScheduleInfo } from '../api/jobs/schedules.ts'
export type { KvDeletePrefixResponse, KvDeleteResponse, KvSetResponse } from '../api/keys/kv.ts'
export type { KvItem } from '../api/keys/kv-stream.ts'
export type { LockResponse as LockInfo } from '../api/sessions/locks.ts'
export type { SessionResponse as SessionInfo } from '../api/sessions/session-response.ts'
export type { Outcome } from '../base/errors.ts'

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
  /** When the job was added, in ISO 8601. It can be missing if the job or the node is of an earlier release. */
  readonly addedAt?: string
  /** As it was at the start of this attempt. It includes `progress`. */
  readonly meta?: Readonly<Record<string, unknown>>
  /** The job that has added this one as a child. */
  readonly parent?: { readonly queue: string; readonly id: string; readonly step: string; readonly position: number }
}

type EventOf<All> = { readonly [Type in keyof All]: { readonly type: Type; readonly data: All[Type] } }[keyof All]

export type ClusterEvent = EventOf<ClusterEvents>

export type KeyEvent = EventOf<KvEvents>
