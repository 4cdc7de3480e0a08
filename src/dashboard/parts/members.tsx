// The members of the cluster. Of many, the voters, this node and the first ones with a problem get a row, and all are
// counted by zone.

import { measuredDuration } from '../../common/duration.ts'
import { roundedSize } from '../../common/size.ts'
import {
  applicationState,
  isLost,
  isNoticeable,
  listenerState,
  membersWithProblem,
} from '../../server/status/member-state.ts'
import { linkTo } from '../address.ts'
import type { ShownMember, ShownStatus } from '../node/answers.ts'
import { age, count, quantity } from '../words.ts'
import { Badge, Card } from './card.tsx'
import { type Column, Count, Table } from './table.tsx'

const fewMembers = 7
const maxWithProblem = 5
const maxZones = 10

type Kind = 'voter' | 'well' | 'joining' | 'ill' | 'lost'
type Zone = readonly [name: string, members: readonly ShownMember[]]

export function Members({ status, showsAll }: { readonly status: ShownStatus; readonly showsAll: boolean }) {
  const { members, maxVoters } = status
  const named = membersWithProblem(status)
  const kindOf = (member: ShownMember): Kind => {
    if (member.role === 'voter') return 'voter'
    if (isLost(member)) return 'lost'
    return named.has(member.id) ? 'ill' : member.role === 'joining' ? 'joining' : 'well'
  }
  const others = (kind: Kind) => members.filter((member) => kindOf(member) === kind && !member.self)
  const voters = members.filter(({ role }) => role === 'voter')
  const isMany = members.length > fewMembers
  const rest = showsAll
    ? (['ill', 'joining', 'well', 'lost'] as const).flatMap(others)
    : others('ill').slice(0, maxWithProblem)
  const rows = isMany ? [...voters, ...members.filter(({ self, role }) => self && role !== 'voter'), ...rest] : members
  const counted = (name: string, kind: Kind): Column<Zone> => ({
    name,
    kind: 'number',
    cell: ([, inZone]) => (
      <Count
        value={inZone.filter((member) => kindOf(member) === kind).length}
        tone={kind === 'ill' || kind === 'lost' ? 'failed' : ''}
      />
    ),
  })
  const limit = maxVoters ? ` (at most ${maxVoters})` : ''
  return (
    <Card
      title="Members"
      aside={isMany && `${quantity(members.length, 'member')}, of which ${voters.length} vote${limit}`}
    >
      {isMany && (
        <Table
          label="Zones"
          rows={zonesOf(members)}
          keyOf={([name]) => name}
          columns={[
            { name: 'Zone', kind: 'main', cell: ([name]) => name },
            counted('Voters', 'voter'),
            counted('Others, well', 'well'),
            counted('Joining', 'joining'),
            counted('With a problem', 'ill'),
            counted('Lost', 'lost'),
          ]}
        />
      )}
      <Table
        label="Members"
        rows={rows}
        keyOf={({ id }) => id}
        columns={[
          {
            name: 'Member',
            kind: 'main',
            cell: (member) => <Name member={member} hasProblem={named.has(member.id)} />,
          },
          { name: 'Role', cell: roleOf },
          { name: 'Log', cell: (member) => member.report && logOf(member) },
          { name: 'Disk', cell: ({ report }) => report && diskOf(report) },
          members.some(({ report }) => report?.listener) && {
            name: 'Listener',
            cell: (member) => member.report && listenerOf(member, status),
          },
          members.some(({ report }) => report?.application) && {
            name: 'Application',
            cell: (member) => member.report && applicationOf(member, status),
          },
          { name: 'Release', cell: ({ report }) => report?.version },
        ]}
      />
      {rows.length < members.length && (
        <p class="foot">
          <a href={linkTo(['cluster'], { members: 'all' })}>Show every member</a>
        </p>
      )}
    </Card>
  )
}

function Name({ member, hasProblem }: { readonly member: ShownMember; readonly hasProblem: boolean }) {
  const tone = !member.reachable ? 'critical' : hasProblem ? 'warning' : 'good'
  return (
    <div class="named">
      <strong class={`dot ${tone}`}>{member.id}</strong>
      <small>
        {[member.self && 'this node', hasProblem && 'has a problem', member.zone, member.peerAddress]
          .filter(Boolean)
          .join(' · ')}
      </small>
    </div>
  )
}

function roleOf(member: ShownMember) {
  const { report, since, role, lostSince } = member
  if (member.refusal !== null) return <Badge tone="critical">refused</Badge>
  if (lostSince && isLost(member)) return <Badge tone="warning">lost for {age(lostSince)}</Badge>
  if (!member.reachable)
    return (
      <Badge tone={role === 'standby' ? 'warning' : 'critical'}>
        not reachable{since !== null && ` for ${age(since)}`}
      </Badge>
    )
  if (report?.isLeaving) return 'leaving'
  if (role !== 'voter') return report?.source ? `${role}, log from ${report.source}` : role
  return `${member.leader ? 'leader' : 'follower'}${report ? ` for ${measuredDuration(report.roleMs)}` : ''}`
}

function logOf({ lag, lagMs, snapshotPercent }: ShownMember) {
  if (snapshotPercent !== null) return <Badge tone="warning">{snapshotPercent} % of a snapshot</Badge>
  if (lag === null) return 'unknown'
  return isNoticeable(lagMs) ? `${count(lag)} entries, ${measuredDuration(lagMs)} behind` : 'up to date'
}

function diskOf({ disk: { isFull, isStalled, room, syncMs, lostFile } }: NonNullable<ShownMember['report']>) {
  if (lostFile) return <Badge tone="critical">file lost</Badge>
  if (isFull || isStalled) return <Badge tone="critical">{isFull ? 'full' : 'does not answer'}</Badge>
  return `${room === null ? 'unknown' : `${roundedSize(room.freeBytes)} free`}${syncMs === null ? '' : `, ${measuredDuration(syncMs)} per write`}`
}

function progressWords(lagMs: number | null) {
  return { ok: 'up to date', 'catches up': 'catching up', behind: `${measuredDuration(lagMs ?? 0)} behind` }
}

export function listenerOf({ id, report }: ShownMember, status: ShownStatus) {
  if (!report?.listener) return 'none'
  return {
    stuck: <Badge tone="critical">is stuck</Badge>,
    fails: <Badge tone="warning">gets no commands</Badge>,
    'not called yet': 'not called yet',
    missed: <Badge tone="warning">has missed commands</Badge>,
    ...progressWords(report.listener.lagMs),
  }[listenerState(id, report.listener, status)]
}

export function applicationOf(member: ShownMember, status: ShownStatus) {
  const { rejected, unanswered, lagMs = null } = member.report?.application ?? {}
  const finding = status.machine?.findings.find((each) => each.member === member.id)
  return {
    none: 'none',
    'set aside': <Badge tone="critical">set aside</Badge>,
    stopped: <Badge tone="critical">stopped by a replay</Badge>,
    outdated: <Badge tone="critical">outdated</Badge>,
    rejects: <Badge tone="critical">rejects command {rejected?.index}</Badge>,
    blocked: <Badge tone="critical">gets no commands</Badge>,
    'no answer': <Badge tone="critical">no answer for {measuredDuration(unanswered?.forMs ?? 0)}</Badge>,
    'times out': <Badge tone="warning">proposals time out</Badge>,
    differs: <Badge tone={finding?.isDeterministic ? 'critical' : 'warning'}>differs</Badge>,
    ...progressWords(lagMs),
  }[applicationState(member, status)]
}

/**
 * Groups the members by zone. Beyond `maxZones`, the smallest zones share a row, because ZONE may be different for each
 * host.
 */
function zonesOf(members: readonly ShownMember[]): readonly Zone[] {
  const zoneOf = ({ zone }: ShownMember) => zone ?? 'no zone known'
  const zones = [...new Set(members.map(zoneOf))]
    .sort()
    .map((zone): Zone => [zone, members.filter((member) => zoneOf(member) === zone)])
  if (zones.length <= maxZones) return zones
  const rest = zones.sort(([, a], [, b]) => b.length - a.length).splice(maxZones - 1)
  return [...zones, [`${rest.length} more zones`, rest.flatMap(([, inZone]) => inZone)]]
}
