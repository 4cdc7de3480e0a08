// A member: what it reports about itself, and what this node knows about it.

import { Type } from 'typebox'
import { ApplicationOrNone, InstanceReport } from './application.ts'
import { DueCertificate } from './certificate.ts'
import { ErasureReport } from './erasure.ts'
import { arrayOf, nullable, onWire, SentenceOrNull, type View } from './fields.ts'
import { ListenerStatus } from './listener.ts'

export const MemberRole = Type.Enum(['voter', 'learner', 'joining', 'standby'], {
  description:
    'Only voters count towards a majority. `standby` gets a vote when the cluster needs one, and `learner` only by `promote`. `joining` is catching up after it was added',
})

/** A cluster with the same name as this node's cluster, as one of its nodes describes it. */
export const FoundCluster = Type.Object({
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
  isStarting: Type.Optional(
    Type.Literal(true, { description: 'It counts as having a majority only because most of its voters have answered' }),
  ),
})
export type FoundCluster = View<typeof FoundCluster>

const LostFile = Type.Object(
  {
    path: Type.String(),
    cause: Type.String({
      description:
        '`destroyed`: its content is gone. `not-copied`: the node has its content, but cannot copy it back yet',
    }),
  },
  { description: 'Another program has deleted or shortened this file. The node completes no writes' },
)

export const DiskStatus = Type.Object({
  isStalled: Type.Boolean({ description: 'A write takes longer than an election timeout' }),
  isFull: Type.Boolean({ description: 'A leader accepts no new keys, jobs or commands until there is free space' }),
  syncMs: nullable(Type.Number(), 'Mean time to make a write durable, in the last seconds; null after too few writes'),
  room: nullable(Type.Object({ freeBytes: Type.Number(), totalBytes: Type.Number() })),
  lostFile: Type.Optional(LostFile),
  putBackFile: Type.Optional(
    Type.String({
      description: 'The last file that another program has deleted within a day, and the node has put back',
    }),
  ),
})
export type DiskStatus = View<typeof DiskStatus>
export type DiskRoom = NonNullable<DiskStatus['room']>

/**
 * The kinds of call whose failures a node counts. `deliveries`, `commands` and `barriers` concern the application,
 * `writes` and `reads` the store.
 */
export type CallKind = 'deliveries' | 'commands' | 'barriers' | 'writes' | 'reads'

/** The last error of each kind of call, for the kinds in which most calls have failed for ten seconds. */
export type FailingCalls = { readonly [Kind in CallKind]?: string }

const text = { minLength: 1, maxLength: 2000 }

const PassedOver = Type.Object({
  id: Type.String(),
  reason: onWire(text, Type.String({ description: 'Why it does not lead, for people' })),
})
export type PassedOver = View<typeof PassedOver>

/**
 * What a member reports about itself to the other members. A new field must be optional, because the previous release
 * does not send it.
 */
export const MemberReport = Type.Object({
  version: onWire(text, Type.String({ description: 'Its release' })),
  runtime: Type.Optional(onWire(text, Type.String({ description: 'Its version of Node.js' }))),
  settings: onWire(
    { maxProperties: 100 },
    Type.Record(Type.String(), onWire(text, Type.String()), {
      description: 'Its values of the settings that every member should share',
    }),
  ),
  roleMs: Type.Number({ description: 'How long it has led, or has not led' }),
  disk: DiskStatus,
  application: ApplicationOrNone,
  leader: nullable(Type.String(), 'The leader that it follows'),
  leaderAddress: nullable(Type.String(), 'Where it reaches that leader'),
  unreached: arrayOf(
    Type.Object({ id: Type.String(), refusal: SentenceOrNull }),
    'The members that it needs and does not reach, and for a leader with members that do not vote also those that it does not hear',
  ),
  leaderless: Type.Optional(
    arrayOf(Type.String(), 'Voters that have no leader; only from a follower that reaches all voters'),
  ),
  otherCluster: nullable(FoundCluster, 'A node of another cluster that it has found'),
  sharedNames: Type.Optional(
    arrayOf(
      Type.Object({ id: Type.String(), address: Type.String() }),
      'The members under whose names it refuses a second machine, with the address of that machine',
    ),
  ),
  zone: Type.Optional(onWire(text, Type.String({ description: 'Missing when it has no ZONE' }))),
  leaderPriority: Type.Optional(Type.Integer({ description: 'Its LEADER_PRIORITY; missing when that is 1' })),
  passedOver: Type.Optional(
    arrayOf(PassedOver, 'Only from a leader: up to three members with a higher LEADER_PRIORITY, voters first'),
  ),
  source: Type.Optional(
    nullable(
      Type.String(),
      'The member from which it fetches the log; null while it has none, and missing when the leader sends it the log',
    ),
  ),
  digests: Type.Optional(
    onWire(
      { maxItems: 16 },
      arrayOf(
        Type.Object({ index: Type.Integer(), digest: Type.Integer() }),
        'The newest digests of its store. Only those of one release can be compared',
      ),
    ),
  ),
  instance: Type.Optional(InstanceReport),
  unconfirmedMs: Type.Optional(
    Type.Number({ description: 'What is left of BOOT_WAIT_MS; missing once its vote counts fully' }),
  ),
  listener: Type.Optional(ListenerStatus),
  failing: Type.Optional(
    Type.Unsafe<FailingCalls>(
      onWire(
        { maxProperties: 20 },
        Type.Record(Type.String(), Type.String(), {
          description:
            'The last error of its `deliveries`, `commands`, `barriers`, `writes` or `reads`, while most of them fail',
        }),
      ),
    ),
  ),
  restarts: Type.Optional(
    Type.Integer({ description: 'Present while it restarts too often to end the sessions of former clients' }),
  ),
  brokenParts: Type.Optional(
    arrayOf(Type.String(), 'Present while a bug breaks parts of its status, metrics or logging'),
  ),
  snapshotTurn: Type.Optional(
    Type.Object(
      { isTaking: Type.Boolean(), newestIndex: Type.Integer() },
      { description: 'Present while it takes a snapshot of its application, or waits for its turn' },
    ),
  ),
  erasure: Type.Optional(ErasureReport),
  dueCertificates: Type.Optional(
    arrayOf(DueCertificate, 'Its certificates that are not valid, or soon expire; missing without certificates'),
  ),
  isStopping: Type.Optional(
    Type.Literal(true, { description: 'Present while it was told to stop, but still serves workers' }),
  ),
  allowsInsecurePeers: Type.Optional(
    Type.Literal(true, { description: 'It accepts peers without TLS (PEER_INSECURE)' }),
  ),
  isPermanent: Type.Optional(Type.Literal(true, { description: 'It has MEMBERS and lacks LEAVE_ON_STOP' })),
  isLeaving: Type.Optional(Type.Literal(true, { description: 'It stops, and leaves the cluster (LEAVE_ON_STOP)' })),
})
export type MemberReport = View<typeof MemberReport>
export type StoreDigest = NonNullable<MemberReport['digests']>[number]
export type SnapshotTurn = NonNullable<MemberReport['snapshotTurn']>

/** How much of the leader's log a member has. Everything is null until the leader or the member has reported it. */
export const MemberProgress = Type.Object({
  matchIndex: nullable(Type.Integer(), 'Index through which its log matches that of the leader; null without a leader'),
  lag: nullable(Type.Integer(), 'Number of entries that its log lacks'),
  lagMs: nullable(Type.Number(), 'Age of its log'),
  snapshotPercent: nullable(Type.Integer(), 'How much of a snapshot it has received; null while it receives none'),
})
export type MemberProgress = View<typeof MemberProgress>

export const MemberSchema = Type.Object({
  id: Type.String(),
  peerAddress: Type.String(),
  role: MemberRole,
  self: Type.Boolean(),
  leader: Type.Boolean(),
  zone: nullable(Type.String(), 'Its ZONE; null when it has none, and until it has reported'),
  lostSince: Type.Optional(
    nullable(
      Type.String({ format: 'date-time' }),
      'When the leader declared it lost, after a minute without contact. It leaves the list a day later, unless it is permanent. Null for a voter, and for a member that is present',
    ),
  ),
  reachable: Type.Boolean({
    description:
      'Whether it has answered this node within about the last 1.5 seconds. If the two need no connection, whether it answers the leader',
  }),
  reachesBack: Type.Boolean({ description: 'Whether its own connection to this node works' }),
  since: nullable(
    Type.String({ format: 'date-time' }),
    'When `reachable` changed last; null for this node, and when it is unknown',
  ),
  appUrl: nullable(
    Type.String(),
    'URL at which clients reach its application; null when it has none, or while it is unknown',
  ),
  clockAheadMs: nullable(Type.Number(), "How far its wall clock is ahead of the quorum's; null while it is unknown"),
  refusal: nullable(Type.String(), "Why this node and the member refuse each other's connections"),
  unresolved: Type.Optional(Type.String({ description: 'Why this node finds no address for its host name' })),
  ...MemberProgress.properties,
  report: nullable(
    MemberReport,
    'What it says about itself; null while it is not reachable, and until it has reported',
  ),
})

/** A member's status as used inside the node: `since` and `lostSince` are in Unix ms instead of text. */
export interface MemberStatus extends Omit<View<typeof MemberSchema>, 'since' | 'lostSince'> {
  readonly sinceMs: number | null
  readonly lostAtMs: number | null
}
