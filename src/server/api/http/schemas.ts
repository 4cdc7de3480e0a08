// Schemas that several routes share. The schemas of a single route are next to that route.

import { type Static, Type } from 'typebox'
import { nullable, SentenceOrNull } from '../../status/fields.ts'
import { LeaderView, SnapshotView } from '../../status/node.ts'

export { ConfiguredMembers, LeaderOrNone, MaxVoters, NodeRole, SnapshotOrNone } from '../../status/node.ts'
export { nullable, SentenceOrNull }

/** The option that makes an object schema refuse unknown properties, so that nothing is ignored silently. */
export const closed = { additionalProperties: false } as const

export const Timeout = Type.Optional(
  Type.String({ description: 'How long the request may wait: 100ms to 60s, 5s by default' }),
)

export const LastEventId = Type.Optional(
  Type.String({ description: 'The same as the header Last-Event-ID, for a client that cannot set it' }),
)

/** A query parameter that is `true` or `false`, and `false` by default. */
export function urlFlag(description: string) {
  return Type.Optional(Type.Enum(['true', 'false'], { description }))
}

export const NoQuery = Type.Object({}, closed)

export const WaitQuery = Type.Object({ timeout: Timeout }, closed)

export const Existed = Type.Object({ existed: Type.Boolean() }, { $id: 'Existed' })

/** The pagination fields that each page of a listing has. */
export const Page = {
  more: Type.Boolean(),
  next: nullable(Type.String(), '`after` for the next page; null on the last one'),
}

const Duplicate = Type.Optional(
  Type.Literal(true, { description: 'The answer to an earlier request with the same key' }),
)

/** The schema fields for the index, term and time of a committed command. */
export const LogPlace = {
  index: Type.Integer({ examples: [42] }),
  term: Type.Integer({ examples: [3] }),
  timestamp: Type.String({ format: 'date-time', description: 'Wall clock of the cluster, which never goes back' }),
}

export const CommittedResponse = Type.Object({ ...LogPlace, duplicate: Duplicate }, { $id: 'Committed' })
export type CommittedResponse = Static<typeof CommittedResponse>

export const KnownLeader = LeaderView
export type KnownLeader = Static<typeof KnownLeader>

/** Describes a part of the API that exists for the BullMQ backend. Any client may use it, but no guide teaches it. */
export function forBullMq(description: string): string {
  return `For the BullMQ backend. ${description}`
}

export const Checks = Type.Array(Type.Object({ name: Type.String(), ok: Type.Boolean(), why: SentenceOrNull }), {
  description: 'Checks of /readyz',
})

export const SnapshotResponse = SnapshotView
export type SnapshotResponse = Static<typeof SnapshotResponse>

export const Resumed = Type.Object(
  { count: Type.Integer({ description: 'Queues and schedules that were paused' }) },
  { $id: 'Resumed' },
)
