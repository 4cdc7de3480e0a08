// Schemas that several routes share. The schemas of a single route are next to that route.

import { type Static, type TSchema, Type } from 'typebox'

/** A query accepts no property that it does not name, so that nothing is ignored silently. */
export const closed = { additionalProperties: false } as const

export const Timeout = Type.Optional(Type.String({ description: '100ms to 60s, 5s by default' }))

export const LastEventId = Type.Optional(
  Type.String({ description: 'The same as the header Last-Event-ID, for a client that cannot set it' }),
)

/** A query parameter that is `true` or `false`, and `false` by default. */
export function flag(description: string) {
  return Type.Optional(Type.Enum(['true', 'false'], { description }))
}

export function orNull<Schema extends TSchema>(schema: Schema, description?: string) {
  return Type.Union([schema, Type.Null()], description === undefined ? {} : { description })
}

export const NoQuery = Type.Object({}, closed)

export const WaitQuery = Type.Object({ timeout: Timeout }, closed)

export const Existed = Type.Object({ existed: Type.Boolean() }, { $id: 'Existed' })

/** The end of each page of a listing. */
export const Page = {
  more: Type.Boolean(),
  next: orNull(Type.String(), '`after` for the next page; null on the last one'),
}

export const Sentence = orNull(Type.String())

const Duplicate = Type.Optional(
  Type.Literal(true, { description: 'The answer to an earlier request with the same key' }),
)

/** Place of a committed command in the log. */
export const Place = {
  index: Type.Integer({ examples: [42] }),
  term: Type.Integer({ examples: [3] }),
  timestamp: Type.String({ format: 'date-time', description: 'Wall clock of the cluster, which never goes back' }),
}

export const CommittedResponse = Type.Object({ ...Place, duplicate: Duplicate }, { $id: 'Committed' })
export type CommittedResponse = Static<typeof CommittedResponse>

export const Leader = Type.Object({
  id: Type.String({ examples: ['n2'] }),
  term: Type.Integer(),
  self: Type.Boolean({ description: 'This node leads' }),
  appUrl: orNull(Type.String(), "URL at which clients reach the leader's application"),
})
export type Leader = Static<typeof Leader>

export const LeaderOrNone = orNull(Leader)

export const Role = Type.Enum(['follower', 'precandidate', 'candidate', 'leader', 'learner'], {
  description: '`learner` stands for every member that does not vote',
})
export const MemberRole = Type.Enum(['voter', 'learner', 'joining', 'standby'], {
  description:
    'Only voters count towards a majority. `standby` gets a vote when the cluster needs one, and `learner` only by `promote`. `joining` is catching up after it was added',
})

export const MaxVoters = Type.Optional(
  orNull(
    Type.Integer(),
    'The leader keeps an odd number of voters, up to this. Null before cluster version 7; missing in earlier releases',
  ),
)

export const ConfiguredMembers = Type.Array(
  Type.Object({ id: Type.String(), peerAddress: Type.String(), role: MemberRole }),
)

/** Describes a part of the API that exists for the BullMQ backend. Any client may use it, but no guide teaches it. */
export function forBullMq(description: string): string {
  return `For the BullMQ backend. ${description}`
}

export const Checks = Type.Array(Type.Object({ name: Type.String(), ok: Type.Boolean(), why: Sentence }), {
  description: 'Checks of /readyz',
})

/** A cluster with the same name, as one of its nodes describes it. */
export const FoundCluster = {
  id: Type.String({ description: 'The node that answered' }),
  peerAddress: Type.String(),
  digest: Type.String({ description: 'Identifies the cluster' }),
  after: Type.Object(
    { index: Type.Integer(), term: Type.Integer() },
    { description: 'Its log began after this entry' },
  ),
  voters: Type.Integer(),
  configurationIndex: Type.Integer(),
  hasQuorum: Type.Boolean({ description: 'Whether it had a majority within the last seconds' }),
}

export const DiskResponse = Type.Object({
  isStalled: Type.Boolean({ description: 'A write takes longer than an election timeout' }),
  isFull: Type.Boolean({ description: 'A leader accepts no new keys, jobs or commands until there is free space' }),
  syncMs: orNull(Type.Number(), 'Mean time to make a write durable, in the last seconds; null after too few writes'),
  room: orNull(Type.Object({ freeBytes: Type.Number(), totalBytes: Type.Number() })),
})

export const ApplicationOrNone = orNull(
  Type.Object({
    appliedIndex: Type.Integer({ description: 'The application has applied every command through this index' }),
    lagMs: orNull(Type.Number(), 'Age of its state; null until it has caught up once'),
    unanswered: Type.Union(
      [
        Type.Object({
          index: orNull(Type.Integer(), 'The first command in the request, if any'),
          forMs: Type.Number(),
        }),
        Type.Null(),
      ],
      { description: 'The request that it has not answered yet' },
    ),
    blocked: orNull(Type.String(), 'Why no commands are delivered'),
    isStarving: Type.Optional(
      Type.Literal(true, { description: 'Present for 30 s after a proposal has timed out because it did not answer' }),
    ),
    stopsAt: Type.Optional(
      Type.Integer({
        description: 'The command that has failed or hung alone, until it passes. It need not be the cause',
      }),
    ),
    warning: orNull(Type.String(), 'What the application lacks to be operated safely'),
    rejected: orNull(
      Type.Object({ index: Type.Integer(), reason: Type.String() }),
      'The command that the application rejects, so that delivery stops before it',
    ),
  }),
)

/** A snapshot that is durable on the node. */
export const SnapshotResponse = Type.Object(
  { index: Type.Integer(), term: Type.Integer(), sizeBytes: Type.Integer() },
  { $id: 'Snapshot' },
)
export type SnapshotResponse = Static<typeof SnapshotResponse>

export const SnapshotOrNone = orNull(SnapshotResponse)
