// The members of the cluster as one node sees them: one per line, or counted by zone.

import type { Member } from '../../js/client/client.ts'
import { isLost, isNoticeable, maxLogLagMs } from '../../server/status/member-state.ts'
import { columns, oneLine } from '../terminal.ts'

/** Up to this number, every member gets its own line, in the order in which they were added. */
export const fewMembers = 7
const maxZones = 3

/** Of many members, those that are well and do not vote are only counted, unless `showsAll`. */
export function memberTable(members: readonly Member[], showsAll: boolean): readonly string[] {
  const isShown = (member: Member) => showsAll || members.length <= fewMembers || isNotable(member)
  const hasZones = members.some(({ zone }) => typeof zone === 'string')
  const rows = inOrder(members)
    .filter(isShown)
    .map((member) => [
      member.id,
      member.leader ? 'leader' : member.role,
      ...(hasZones ? [zoneOf(member)] : []),
      member.peerAddress,
      reachabilityOf(member),
      member.matchIndex === null || isLost(member) ? '-' : String(member.matchIndex),
      isLost(member) ? '-' : progressOf(member),
    ])
  const table = columns([
    ['MEMBER', 'ROLE', ...(hasZones ? ['ZONE'] : []), 'ADDRESS', 'REACHABLE', 'MATCH', 'LAG'],
    ...rows,
  ])
  const rest = members.filter((member) => !isShown(member))
  if (rest.length === 0) return table
  return [
    ...table,
    `${rest.length} more ${rest.length === 1 ? 'stands' : 'stand'} by${byZone(rest)}`,
    'To see all: `raft-sidecar members --all`',
  ]
}

function isNotable({ role, self, reachable, refusal, lagMs, snapshotPercent, report }: Member): boolean {
  const isWell = reachable && refusal === null && snapshotPercent === null && (lagMs ?? 0) <= maxLogLagMs
  return self || role !== 'standby' || !isWell || report?.isLeaving === true
}

function reachabilityOf(member: Member): string {
  if (member.self) return 'this node'
  if (member.refusal !== null) return 'REFUSED'
  if (isLost(member)) return 'LOST'
  if (!member.reachable) return 'NO'
  return member.report?.isLeaving ? 'leaving' : 'yes'
}

/** Of many members, the voters come first, and the lost ones last. */
export function inOrder(members: readonly Member[]): readonly Member[] {
  const rank = (member: Member) => (member.role === 'voter' ? 0 : member.self ? 1 : isLost(member) ? 3 : 2)
  return members.length <= fewMembers ? members : members.toSorted((a, b) => rank(a) - rank(b))
}

export function zoneOf({ zone }: Member): string {
  return oneLine(zone ?? '-')
}

/** Such as `: 14 in eu-1a, 13 in eu-1b`. Empty without zones. ZONE may name a host, so only the largest are named. */
export function byZone(members: readonly Member[]): string {
  const counts = new Map<string, number>()
  for (const { zone } of members) if (typeof zone === 'string') counts.set(zone, (counts.get(zone) ?? 0) + 1)
  const named = [...counts].sort(([a, inA], [b, inB]) => inB - inA || a.localeCompare(b)).slice(0, maxZones)
  const rest = members.length - named.reduce((sum, [, count]) => sum + count, 0)
  const parts = [
    ...named.map(([zone, count]) => `${count} in ${oneLine(zone)}`),
    ...(rest > 0 ? [`${rest} elsewhere`] : []),
  ]
  return named.length === 0 ? '' : `: ${parts.join(', ')}`
}

/** How much of the log the member lacks, as far as this node knows. */
export function progressOf({ snapshotPercent, lag, lagMs }: Member): string {
  if (snapshotPercent !== null) return `${snapshotPercent} % of the snapshot`
  return lag === null ? '-' : `${lag}${lagNote(lagMs)}`
}

/** Age of a state. Empty while it is less than a second. */
export function lagNote(lagMs: number | null): string {
  return isNoticeable(lagMs) ? ` (${Math.round(lagMs / 1000)} s behind)` : ''
}
