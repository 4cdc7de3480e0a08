// The whole status of a node. `id` is the name that users give a node (NODE_ID), and not its unique id in the log.

import { Type } from 'typebox'
import type { Configuration } from '../raft/configuration.ts'
import { ApplicationOrNone, MachineStatus } from './application.ts'
import { nullable, SentenceOrNull, type View } from './fields.ts'
import { ListenerStatus } from './listener.ts'
import { DiskStatus, FoundCluster, MemberRole, MemberSchema, type MemberStatus } from './member.ts'
import { ShownProblem } from './problem.ts'
import { StoreStatus } from './store.ts'

export const LeaderView = Type.Object({
  id: Type.String({ examples: ['n2'] }),
  term: Type.Integer(),
  self: Type.Boolean({ description: 'This node leads' }),
  appUrl: nullable(Type.String(), "URL at which clients reach the leader's application"),
})
export type LeaderView = View<typeof LeaderView>

/** A snapshot that is durable on the node. */
export const SnapshotView = Type.Object(
  { index: Type.Integer(), term: Type.Integer(), sizeBytes: Type.Integer() },
  { $id: 'Snapshot' },
)
export type SnapshotView = View<typeof SnapshotView>

export const LeaderOrNone = nullable(LeaderView)

export const SnapshotOrNone = nullable(SnapshotView)

export const NodeRole = Type.Enum(['follower', 'precandidate', 'candidate', 'leader', 'learner'], {
  description: '`learner` stands for every member that does not vote',
})

export const MaxVoters = nullable(
  Type.Integer(),
  'The leader keeps an odd number of voters, up to this. Null until a leader has set it',
)

export const ConfiguredMembers = Type.Array(
  Type.Object({ id: Type.String(), peerAddress: Type.String(), role: MemberRole }),
)

export const StatusSchema = Type.Object(
  {
    cluster: Type.String(),
    version: Type.String(),
    id: Type.String(),
    role: NodeRole,
    term: Type.Integer(),
    clusterVersion: Type.Integer({
      description:
        'Version of the formats that the cluster uses. It rises when every member runs a release that supports the next version',
    }),
    upgradeWaitsFor: Type.Array(
      Type.Object({ id: Type.String(), reason: Type.Enum(['older-release', 'unreachable']) }),
      {
        description:
          'The members that keep the cluster version below that of this release. Only the leader knows all of them',
      },
    ),
    leader: LeaderOrNone,
    holdsQuorum: Type.Boolean(),
    commitIndex: Type.Integer(),
    storeIndex: Type.Integer({ description: 'The store has applied every entry through this index' }),
    storeLagMs: nullable(
      Type.Number(),
      'For how long the store has lacked a committed entry; null until it has everything that was committed when this node found its leader',
    ),
    store: StoreStatus,
    application: ApplicationOrNone,
    machine: Type.Optional(MachineStatus),
    listener: Type.Optional(ListenerStatus),
    lastIndex: Type.Integer(),
    durableIndex: Type.Integer(),
    firstIndex: Type.Integer(),
    members: Type.Array(MemberSchema),
    configuration: Type.Object({ members: ConfiguredMembers }),
    maxVoters: MaxVoters,
    pendingProposals: Type.Integer(),
    snapshot: SnapshotOrNone,
    compactionBlocked: SentenceOrNull,
    disk: DiskStatus,
    otherCluster: nullable(
      Type.Object({
        ...FoundCluster.properties,
        continues: Type.Enum(['here', 'there', 'neither'], { description: 'Which of the two may accept writes' }),
        isRestore: Type.Optional(
          Type.Literal(true, {
            description: 'It was restored or recovered on a member of this cluster, which has not continued since',
          }),
        ),
        isEarlier: Type.Optional(Type.Literal(true, { description: 'It began before this cluster' })),
        isNewerState: Type.Boolean({
          description:
            'The other one is this cluster with newer members: the data of this node is from an earlier time',
        }),
      }),
      'Another cluster with the same name that members have found',
    ),
    uptimeMs: Type.Number(),
    acceptsWrites: Type.Boolean({
      description:
        'Whether writes through this node succeed: it is a member, and no problem but `history-forked`, `file-lost`, `store-full`, `stores-differ`, `instances-differ` and those of its listener is critical',
    }),
    diagnosis: Type.String({ description: 'The worst problem and what to do about it, or that all is well' }),
    problems: Type.Array(ShownProblem, { description: 'Everything that is wrong now, the worst first' }),
  },
  { $id: 'Status' },
)

type AddedByApi = 'cluster' | 'version' | 'acceptsWrites' | 'diagnosis' | 'problems'

export interface NodeStatus extends Omit<View<typeof StatusSchema>, AddedByApi | 'members' | 'configuration'> {
  readonly members: readonly MemberStatus[]
  readonly configuration: Configuration
  /** Whether this node can rejoin automatically: it is missing from its member list, but no operator has removed it. */
  readonly mayReturn: boolean
  /** Peers whose log has forked from this node's log. Absent when there are none. */
  readonly forks?: readonly ForkedPeer[]
  /** Running voters for whose connection this node still waits after its recent start. Absent when there are none. */
  readonly unmetVoters?: readonly string[]
  readonly departures?: Departures
  /** Former members that may return with their data. Absent when there are none. */
  readonly departed?: readonly string[]
  /** Members and former members whose removal is in the log, but not committed yet. Absent when there are none. */
  readonly beingRemoved?: readonly string[]
}
export type OtherCluster = NonNullable<NodeStatus['otherCluster']>

export interface Departures {
  /** Names of lost members that are never removed from the member list automatically. */
  readonly kept: readonly string[]
  /** Names of lost members with a listener that were removed from the member list within the last day. */
  readonly listeners: readonly string[]
}

/** A node whose log has forked from this node's, so that they refuse each other. */
export interface ForkedPeer {
  readonly id: string
  /** The first entry that differs, if it is known. */
  readonly index: number | null
}
