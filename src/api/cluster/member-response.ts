// A member as the list of members and the status show it.

import { type Static, Type } from 'typebox'
import type { FailingCalls, MemberStatus, StoreDigest, UnreachedMember } from '../../node/contract.ts'
import { InstanceResponse } from '../application/schemas.ts'
import { ApplicationOrNone, DiskResponse, FoundCluster, MemberRole, orNull, Sentence } from '../http/schemas.ts'

export const ListenerResponse = Type.Object(
  {
    deliveredIndex: Type.Integer({ description: 'No command through this index is left to deliver' }),
    safeIndex: Type.Integer({ description: 'Every node keeps the log after this index for the listener' }),
    position: Type.Integer({ description: 'The value of `after` in the next request' }),
    lagMs: orNull(
      Type.Number(),
      'Time since the listener last had every committed command; null after a restart, until it has caught up',
    ),
    isHealthy: Type.Boolean({ description: 'False while APP_HEALTH does not answer with 2xx' }),
    blocked: orNull(Type.String(), 'Why no commands are delivered'),
    unansweredMs: orNull(Type.Number(), 'Age of the request in progress'),
    stopsAt: orNull(Type.Integer(), 'The command that has failed or hung alone, until it passes'),
    missedAgoMs: orNull(
      Type.Number(),
      'Time since the listener missed commands; null when it has missed none for a day',
    ),
  },
  { description: 'Missing without APP_WEBHOOK_URL' },
)

export const MemberResponse = Type.Object({
  id: Type.String(),
  peerAddress: Type.String(),
  role: MemberRole,
  self: Type.Boolean(),
  leader: Type.Boolean(),
  zone: Type.Optional(orNull(Type.String(), 'Its ZONE; null when it has none, and until it has reported')),
  lostSince: Type.Optional(
    orNull(
      Type.String({ format: 'date-time' }),
      'When the leader declared it lost, after a minute without contact. It leaves the list a day later. Null for a voter, and for a member that is present',
    ),
  ),
  reachable: Type.Boolean({
    description:
      'Whether it has answered this node within about the last second. If the two need no connection, whether it answers the leader',
  }),
  reachesBack: Type.Boolean({ description: 'Whether its own connection to this node works' }),
  since: orNull(
    Type.String({ format: 'date-time' }),
    'When `reachable` changed last; null for this node, and when it is unknown',
  ),
  appUrl: orNull(
    Type.String(),
    'URL at which clients reach its application; null when it has none, or while it is unknown',
  ),
  clockAheadMs: orNull(Type.Number(), "How far its wall clock is ahead of the quorum's; null while it is unknown"),
  refusal: orNull(Type.String(), "Why this node and the member refuse each other's connections"),
  matchIndex: orNull(Type.Integer(), 'Index through which its log matches that of the leader; null without a leader'),
  lag: orNull(Type.Integer(), 'Number of entries that its log lacks'),
  lagMs: orNull(Type.Number(), 'Age of its log'),
  snapshotPercent: orNull(Type.Integer(), 'How much of a snapshot it has received; null while it receives none'),
  report: Type.Union(
    [
      Type.Object({
        version: Type.String({ description: 'Its release' }),
        runtime: Type.Optional(Type.String({ description: 'Its version of Node.js; missing before release 0.6' })),
        settings: Type.Record(Type.String(), Type.String(), {
          description: 'Its values of the settings that every member should share',
        }),
        roleMs: Type.Number({ description: 'How long it has led, or has not led' }),
        disk: DiskResponse,
        application: ApplicationOrNone,
        leader: Type.Optional(orNull(Type.String(), 'The leader that it follows; missing in version 0.4')),
        leaderAddress: Type.Optional(orNull(Type.String(), 'Where it reaches that leader')),
        unreached: Type.Optional(
          Type.Unsafe<readonly UnreachedMember[]>(
            Type.Array(Type.Object({ id: Type.String(), refusal: Sentence }), {
              description:
                'The members that it needs and does not reach, and for a leader with members that do not vote also those that it does not hear; missing in version 0.4',
            }),
          ),
        ),
        otherCluster: Type.Optional(orNull(Type.Object(FoundCluster), 'A node of another cluster that it has found')),
        zone: Type.Optional(Type.String({ description: 'Missing when it has no ZONE' })),
        source: Type.Optional(
          orNull(
            Type.String(),
            'The member from which it fetches the log; null while it has none, and missing when the leader sends it the log',
          ),
        ),
        digests: Type.Optional(
          Type.Unsafe<readonly StoreDigest[]>(
            Type.Array(Type.Object({ index: Type.Integer(), digest: Type.Integer() }), {
              description: 'The newest digests of its store. Only those of one release can be compared',
            }),
          ),
        ),
        instance: Type.Optional(InstanceResponse),
        unconfirmedMs: Type.Optional(
          Type.Number({ description: 'What is left of BOOT_WAIT_MS; missing once its vote counts fully' }),
        ),
        listener: Type.Optional(ListenerResponse),
        failing: Type.Optional(
          Type.Unsafe<FailingCalls>(
            Type.Record(Type.String(), Type.String(), {
              description:
                'The last error of its `deliveries`, `commands`, `barriers`, `writes` or `reads`, while most of them fail',
            }),
          ),
        ),
        restarts: Type.Optional(
          Type.Integer({ description: 'Present while it restarts too often to end the sessions of former clients' }),
        ),
        snapshotTurn: Type.Optional(
          Type.Object(
            { isTaking: Type.Boolean(), newestIndex: Type.Integer() },
            { description: 'Present while it takes a snapshot of its application, or waits for its turn' },
          ),
        ),
        isStopping: Type.Optional(
          Type.Literal(true, { description: 'Present while it was told to stop, but still serves workers' }),
        ),
        allowsInsecurePeers: Type.Optional(
          Type.Literal(true, {
            description: 'It accepts peers without TLS (PEER_INSECURE); missing before release 0.7',
          }),
        ),
        isLeaving: Type.Optional(
          Type.Literal(true, { description: 'It stops, and leaves the cluster (LEAVE_ON_STOP)' }),
        ),
      }),
      Type.Null(),
    ],
    { description: 'What it says about itself; null while it is not reachable, and until it has reported' },
  ),
})
export type MemberResponse = Static<typeof MemberResponse>

export function memberOf({ sinceMs, lostAtMs, ...member }: MemberStatus): MemberResponse {
  const timeOf = (unixMs: number | null) => (unixMs === null ? null : new Date(unixMs).toISOString())
  return { ...member, since: timeOf(sinceMs), lostSince: timeOf(lostAtMs) }
}
