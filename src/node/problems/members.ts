// The other members: whether they can be reached, keep up, agree on settings, and what they report about themselves and
// each other.

import type { MemberReport, MemberStatus, NodeStatus } from '../contract.ts'
import { applicationProblems } from './application.ts'
import { countVoters } from './cluster.ts'
import { diskProblems } from './own-node.ts'
import { type FoundProblem, list, plural, sentence, some, warning } from './problem.ts'

/** Lag that a healthy member never has, however busy it is. */
const maxLagMs = 10_000
/** Difference that a synchronized clock never has. */
const maxClockErrorMs = 5_000

export function memberProblems(status: NodeStatus): readonly FoundProblem[] {
  const { members } = status
  const isGone = ({ role, reachable, refusal }: MemberStatus) =>
    status.maxVoters !== null && role !== 'voter' && !reachable && refusal === null
  const ofEach = members.flatMap((member) => (isGone(member) ? [] : problemsOf(status, member)))
  return [...ofEach, ...gone(members, members.filter(isGone)), ...brokenLinks(status), ...differences(members)]
}

/** Members without a vote that do not answer. They are one problem, because an autoscaler removes many at a time. */
function gone(members: readonly MemberStatus[], missing: readonly MemberStatus[]): readonly FoundProblem[] {
  const [first] = missing
  if (first === undefined) return []
  const isOne = missing.length === 1
  const names = some(missing.map(({ id }) => id))
  const what = `${names} ${isOne ? 'does not answer. It has' : 'do not answer. They have'} no vote. ${toleranceOf(members)}`
  const check = `On ${isOne ? 'its machine' : 'their machines'}, run \`systemctl status 'raft-sidecar@*'\`.`
  const next = `${check} A machine that is gone leaves the list after a day, or now with \`raft-sidecar remove ${first.id}\`.`
  return [{ ...warning('member-unreachable', what, next), member: isOne ? first.id : null }]
}

function problemsOf({ id: own, members, commitIndex }: NodeStatus, member: MemberStatus): readonly FoundProblem[] {
  const { id, role, self, leader, refusal, reachable, reachesBack, lag, lagMs, report } = member
  const problems: FoundProblem[] = []
  if (refusal !== null) {
    const what = `${id} and ${own} refuse each other's connections: ${sentence(refusal)}`
    const next = `To see more, run \`journalctl -u 'raft-sidecar@*' -p warning\` on both.`
    problems.push(warning('member-refused', what, next))
  } else if (!reachable) {
    const witness = members.find(
      (other) => !other.self && other.id !== id && isLinked(other, member) && reaches(other, id),
    )
    const next =
      witness === undefined
        ? `On its machine, run \`systemctl status 'raft-sidecar@*'\`.`
        : `${witness.id} reaches it, so check the network between ${own} and ${id}.`
    problems.push(warning('member-unreachable', `${own} does not reach ${id}. ${toleranceOf(members)}`, next))
  } else if (!self && !reachesBack) {
    const what = `${own} reaches ${id}, but hears nothing from it.`
    const next = `Check whether a firewall keeps ${id} from dialling ${own}.`
    problems.push(warning('member-unreachable', what, next))
  }
  // A joining member is still catching up, which is not a problem. This node has its own problem for that.
  if (reachable && !self && role !== 'joining' && lag !== null && lagMs !== null && lagMs > maxLagMs) {
    const what = `${id} does not keep up: its log lacks ${plural(lag, 'entry', 'entries')}.`
    const next = 'Check its disk and its network. On its machine, run `raft-sidecar why`.'
    problems.push({ ...warning('member-behind', what, next), ageMs: lagMs })
  }
  const aheadMs = member.clockAheadMs ?? 0
  if (Math.abs(aheadMs) > maxClockErrorMs) {
    const side = aheadMs > 0 ? 'ahead of' : 'behind'
    const what = `The clock of ${id} is ${Math.round(Math.abs(aheadMs) / 1000)} s ${side} the quorum's.`
    problems.push(
      warning('clock-wrong', what, 'Synchronize it, for example with NTP. On its machine, run `timedatectl`.'),
    )
  }
  if (!self && role !== 'joining' && report !== null) problems.push(...reported(id, leader, report, commitIndex))
  return problems.map((problem) => ({ ...problem, member: id }))
}

/**
 * What another member reports about itself. Writes through this node succeed nevertheless, unless the disk of the
 * leader is full.
 */
function reported(
  id: string,
  leads: boolean,
  { disk, application }: MemberReport,
  commitIndex: number,
): readonly FoundProblem[] {
  const ofApplication =
    application === null ? [] : applicationProblems(`The application of ${id}`, application, commitIndex, null)
  // Each node shows what its own application lacks. An application that has just started soon catches up.
  const shown = ofApplication.filter(({ name, ageMs }) => {
    return name !== 'application-incomplete' && (name !== 'application-behind' || ageMs > 0)
  })
  const next = `On the machine of ${id}, run \`raft-sidecar why\`.`
  return [
    ...diskProblems(id, disk, leads).map((problem) => ({ ...problem, next, fails: [] })),
    ...shown.map((problem) => ({ ...problem, severity: 'warning' as const, next, fails: [] })),
  ]
}

/** Members that do not reach each other, although this node reaches both. */
function brokenLinks({ id: own, members }: NodeStatus): readonly FoundProblem[] {
  const reachable = members.filter((member) => !member.self && member.reachable)
  return reachable.flatMap((from, at) =>
    reachable.slice(at + 1).flatMap((to) => {
      const away = linkBetween(from, to)
      const back = linkBetween(to, from)
      if (away === null && back === null) return []
      const refusal = away?.refusal ?? back?.refusal ?? null
      const [caller, called] = away === null ? [to, from] : [from, to]
      const both = away !== null && back !== null
      const link = both ? `${from.id} and ${to.id} do not reach each other` : `${caller.id} does not reach ${called.id}`
      const cutOff = [from, to].filter(({ report }) => report?.leader === null).map(({ id }) => id)
      const effect = cutOff.length === 0 ? '' : ` Writes through ${list(cutOff)} fail.`
      const next = refusal === null ? `Check the network between ${from.id} and ${to.id}.` : sentence(refusal)
      const problem = warning('member-unreachable', `${link}, but ${own} reaches both.${effect}`, next)
      return [{ ...problem, member: caller.id }]
    }),
  )
}

/** What `from` reports about its connection to `to`. Null when that works, or when `from` does not report it. */
function linkBetween({ report }: MemberStatus, { id }: MemberStatus): { readonly refusal: string | null } | null {
  return report?.unreached?.find((other) => other.id === id) ?? null
}

/** Whether `from` needs a connection to `to`, so that its report says whether it has one. */
function isLinked(from: MemberStatus, to: MemberStatus): boolean {
  return from.leader || to.leader || from.report?.source === undefined
}

/** Whether the member says that it reaches the one with this id. */
function reaches({ reachable, report }: MemberStatus, id: string): boolean {
  return reachable && report?.unreached !== undefined && !report.unreached.some((other) => other.id === id)
}

/** Releases and settings that differ between the members, although they should be equal. */
function differences(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const problems: FoundProblem[] = []
  const versions = valuesOf(members, (report) => report.version)
  if (versions.size > 1) {
    const next = 'Upgrade the older ones, one at a time. `raft-sidecar --version` shows the release on a machine.'
    problems.push(warning('versions-differ', `The members run different releases: ${byValue(versions)}.`, next))
  }
  const names = new Set(members.flatMap(({ report }) => Object.keys(report?.settings ?? {})))
  const differing = [...names].flatMap((name) => {
    const values = valuesOf(members, ({ settings }) => settings[name])
    return values.size > 1 ? [`${name} is ${byValue(values)}`] : []
  })
  if (differing.length > 0) {
    const next = 'Give every member the same value in /etc/raft-sidecar, and restart one member at a time.'
    problems.push(warning('settings-differ', `Settings differ between the members: ${differing.join('; ')}.`, next))
  }
  return problems
}

/** Groups the members by the value that they have reported. Members without a report are left out. */
function valuesOf(
  members: readonly MemberStatus[],
  read: (report: MemberReport) => string | undefined,
): ReadonlyMap<string, readonly string[]> {
  const values = new Map<string, readonly string[]>()
  for (const { id, report } of members) {
    const value = report === null ? undefined : read(report)
    if (value !== undefined) values.set(value, [...(values.get(value) ?? []), id])
  }
  return values
}

function byValue(values: ReadonlyMap<string, readonly string[]>): string {
  return [...values].map(([value, ids]) => `${value} on ${some(ids)}`).join(', ')
}

/** Says what one more failure would do. */
function toleranceOf(members: readonly MemberStatus[]): string {
  const { reachable, needed } = countVoters(members)
  if (reachable < needed) return 'No majority of the voters is reachable.'
  if (reachable === needed) return 'The cluster continues, but one more failure stops all writes.'
  return `The cluster continues, and survives ${plural(reachable - needed, 'more failure', 'more failures')}.`
}
