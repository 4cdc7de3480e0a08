// The other members: whether they can be reached, keep up, agree on settings, and what they report about themselves and
// each other.

import { pushAll } from '../../../../common/lists.ts'
import { maxLogLagMs } from '../../../status/member-state.ts'
import type { MemberReport, MemberStatus, NodeStatus } from '../../contract.ts'
import {
  alsoFor,
  type FoundProblem,
  list,
  plural,
  sentence,
  some,
  startIfStopped,
  warning,
} from '../../shared/problem.ts'
import { applicationProblems } from './application.ts'
import { countVoters, nameAdvice } from './cluster.ts'
import { listenerProblems } from './listener.ts'
import { diskProblems } from './own-node.ts'

/** Clocks that differ by more than this are not synchronized. */
const maxClockErrorMs = 5_000

/**
 * Returns the problems of all members. Each voter gets its own problems. Non-voters share one problem of each kind,
 * because there may be 200.
 */
export function memberProblems(status: NodeStatus): readonly FoundProblem[] {
  const { members, maxVoters } = status
  const isAbsent = ({ role, reachable, refusal }: MemberStatus) =>
    maxVoters !== null && role !== 'voter' && !reachable && refusal === null
  const absent = members.filter(isAbsent)
  const found = [
    ...members.flatMap((member) => (isAbsent(member) ? [] : problemsOf(status, member))),
    ...brokenLinks(status),
    ...sharedNames(members),
  ]
  const withoutVote = new Set(members.flatMap(({ id, role, self }) => (role === 'voter' || self ? [] : [id])))
  const isShared = ({ member }: FoundProblem) => member !== null && withoutVote.has(member)
  return [
    ...found.filter((problem) => !isShared(problem)),
    ...oneOfEachKind(found.filter(isShared)),
    ...silent(
      status.id,
      absent.filter(({ lostAtMs }) => lostAtMs === null),
    ),
    ...lost(
      status,
      absent.filter(({ lostAtMs }) => lostAtMs !== null),
    ),
    ...departedListeners(status.departures?.listeners ?? []),
    ...differences(members),
    ...unprotected(members),
  ]
}

export interface NamedMachines {
  /** The names in MEMBERS. */
  readonly named: readonly string[]
  /** The members with which this cluster began. */
  readonly founders: readonly string[]
}

/**
 * Warns when MEMBERS names nodes that have not joined a cluster of fewer than three, as after a restore. Without a
 * leader there is no warning, because the member list may be outdated.
 */
export function missingMembers({ members, leader }: NodeStatus, machines?: NamedMachines): readonly FoundProblem[] {
  if (machines === undefined || members.length >= 3 || leader === null) return []
  // Leave out the founding members. If such a node is no longer a member, it was removed on purpose.
  const expected = machines.named.filter((name) => !machines.founders.includes(name))
  const ids = expected.filter((name) => !members.some(({ id }) => id === name))
  if (ids.length === 0) return []
  const isOne = ids.length === 1
  const what = `MEMBERS names ${some(ids)}, which ${isOne ? 'is not a member' : 'are not members'}. With only ${plural(members.length, 'member')}, the loss of one machine can stop the cluster and lose writes.`
  const next = `Start ${isOne ? 'that node' : 'those nodes'} without the data of an earlier cluster, which could otherwise go on beside this one. If a node does not join, run \`raft-sidecar status\` there. If it is not needed, take it out of cluster.yaml or MEMBERS.`
  return [warning('members-missing', what, next)]
}

/** Merges problems with the same name. Each result describes the first affected member, and names some others. */
export function oneOfEachKind(problems: readonly FoundProblem[]): readonly FoundProblem[] {
  return [...Map.groupBy(problems, ({ name }) => name).values()].flatMap(([first, ...rest]) => {
    if (first === undefined) return []
    const others = [
      ...new Set(rest.flatMap(({ member }) => (member === null || member === first.member ? [] : [member]))),
    ]
    return [others.length === 0 ? first : { ...first, others, what: `${first.what} ${alsoFor(some(others))}` }]
  })
}

/** Returns one warning for the non-voters that do not answer, but are not marked as lost yet. */
function silent(own: string, absent: readonly MemberStatus[]): readonly FoundProblem[] {
  const ids = absent.map(({ id }) => id)
  const isOne = ids.length === 1
  const what = `${some(ids)} ${isOne ? 'does not answer. It has' : 'do not answer. They have'} no vote.`
  const next = `On ${isOne ? 'its machine' : 'their machines'}, run \`systemctl status 'raft-sidecar@*'\`.`
  return ofAll(ids, warning('member-unreachable', what, nameAdvice(own, absent) + next))
}

/**
 * Returns one warning for the non-voters that the leader has marked as lost after a long silence. That is normal with
 * an autoscaler, so the problem has its own name and raises no alert.
 */
function lost({ members, departures }: NodeStatus, absent: readonly MemberStatus[]): readonly FoundProblem[] {
  const ids = absent.toSorted((a, b) => (a.lostAtMs ?? 0) - (b.lostAtMs ?? 0)).map(({ id }) => id)
  const isOne = ids.length === 1
  const what = `${some(ids)} ${isOne ? 'is lost, and has' : 'are lost, and have'} no vote. ${toleranceOf(members)}`
  const kept = ids.filter((id) => departures?.kept.includes(id))
  const leaving = kept.length < ids.length ? ', or leaves the list after a day' : ''
  const staying = kept.length === 0 ? '' : ` The list keeps ${some(kept)}, which MEMBERS names.`
  const next = `A lost member returns when it runs again${leaving}.${staying} If ${isOne ? 'it is' : 'all are'} gone permanently, run \`raft-sidecar remove ${isOne ? ids[0] : '--lost'}\`.`
  return ofAll(ids, warning('member-lost', what, next))
}

/** Warns that the log no longer keeps commands for the listeners of these nodes, which were dropped as unreachable. */
function departedListeners(ids: readonly string[]): readonly FoundProblem[] {
  const isOne = ids.length === 1
  const what = `${some(ids)} ${isOne ? 'was lost, and has' : 'were lost, and have'} left the list of members. The log no longer keeps the commands for ${isOne ? 'its listener' : 'their listeners'}.`
  const next = `If ${ids[0]} is still needed, start it. Otherwise run \`raft-sidecar remove ${ids[0]}\`, or wait: this warning ends after a day.`
  return ids.length === 0 ? [] : [warning('listener-departed', what, next)]
}

/**
 * Warns when two machines use the same node name. It uses all members' reports, because the second machine may connect
 * to only some members.
 */
function sharedNames(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const reported = members.flatMap(({ report }) => report?.sharedNames ?? [])
  return [...new Map(reported.map(({ id, address }) => [id, address]))].map(([id, address]) => {
    const what = `Two machines share the name ${id}. The second, at ${address}, is refused.`
    const next = 'Stop the node on the second machine, and keep both data directories.'
    return { ...warning('name-shared', what, next), member: id }
  })
}

/**
 * Warns about members that accept peers without TLS. Every node reports them, because one such member exposes the whole
 * cluster.
 */
function unprotected(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const ids = members.flatMap(({ id, report }) => (report?.allowsInsecurePeers ? [id] : []))
  if (ids.length === 0) return []
  const what = `${some(ids)} ${ids.length === 1 ? 'accepts' : 'accept'} peers without TLS. Any program that reaches the peer port can read and change all data.`
  const next = 'Give every node a secret or certificates. Once all have them, remove PEER_INSECURE=true from each.'
  return [warning('insecure-peers', what, next)]
}

/** Assigns one problem to all these members. Returns no problem when the list is empty. */
function ofAll([member, ...others]: readonly string[], problem: FoundProblem): readonly FoundProblem[] {
  return member === undefined ? [] : [{ ...problem, member, ...(others.length > 0 && { others }) }]
}

/** Returns the problems of one member: with its connection, log, restarts, clock, disk and application. */
function problemsOf(status: NodeStatus, member: MemberStatus): readonly FoundProblem[] {
  const { id: own } = status
  const { id, role, self, refusal, reachable, reachesBack, lag, lagMs, report } = member
  const problems: FoundProblem[] = []
  if (refusal !== null) {
    const what = `${id} and ${own} refuse each other's connections: ${sentence(refusal)}`
    const next = `To see more, run \`journalctl -u 'raft-sidecar@*' -p warning\` on both.`
    problems.push(warning('member-refused', what, next))
  } else if (!reachable) {
    problems.push(unreachable(status, member))
  } else if (!self && !reachesBack) {
    const what = `${own} reaches ${id}, but hears nothing from it.`
    const next = `Check whether a firewall keeps ${id} from dialling ${own}.`
    problems.push(warning('member-unreachable', what, next))
  }
  // Lag is normal for a joining member. This node's own lag is reported separately, as `catching-up`.
  if (reachable && !self && role !== 'joining' && lag !== null && lagMs !== null && lagMs > maxLogLagMs) {
    const what = `${id} does not keep up: its log lacks ${plural(lag, 'entry', 'entries')}.`
    const next = 'Check its disk and its network. On its machine, run `raft-sidecar why`.'
    problems.push({ ...warning('member-behind', what, next), ageMs: lagMs })
  }
  // After a replacement or a recovery, all is not well until the new member has caught up.
  if (reachable && !self && role === 'joining' && lacksVoters(status)) {
    const what = `${id} is still joining, and may lack commands.`
    problems.push(warning('member-behind', what, 'To wait for it, run `raft-sidecar status --wait` on its machine.'))
  }
  if (report?.restarts !== undefined) {
    const what = `${id} has restarted ${report.restarts} times in a row. Clients that are gone still have their sessions, with any jobs and locks.`
    const next = `On its machine, run \`journalctl -u 'raft-sidecar@*'\`. If you stop the node, the others free them.`
    problems.push(warning('member-restarting', what, next))
  }
  const aheadMs = member.clockAheadMs ?? 0
  if (Math.abs(aheadMs) > maxClockErrorMs) {
    const side = aheadMs > 0 ? 'ahead of' : 'behind'
    const what = `The clock of ${id} is ${Math.round(Math.abs(aheadMs) / 1000)} s ${side} the quorum's.`
    problems.push(
      warning('clock-wrong', what, 'Synchronize it, for example with NTP. On its machine, run `timedatectl`.'),
    )
  }
  if (!self && report !== null) {
    // The application of a member that joins or leaves is not expected to work.
    const application = role === 'joining' || report.isLeaving ? null : report.application
    pushAll(problems, reported(member, { ...report, application }, status))
    if (report.listener !== undefined && role !== 'joining' && !report.isLeaving) {
      const ofListener = listenerProblems(`The listener of ${id}`, report.listener, status)
      pushAll(
        problems,
        ofListener.map((problem) => ({ ...problem, severity: 'warning' as const, fails: [] })),
      )
    }
  }
  return problems.map((problem) => ({ ...problem, member: id }))
}

/** Whether the cluster has fewer voters than it may have. In a larger one, an autoscaler may add members all day. */
function lacksVoters({ members, maxVoters }: NodeStatus): boolean {
  return maxVoters === null || countVoters(members).voters < maxVoters
}

/** Returns the warning for a member that this node does not reach. */
function unreachable({ id: own, role, members, maxVoters }: NodeStatus, member: MemberStatus): FoundProblem {
  const { id } = member
  const check = `On its machine, run \`systemctl status 'raft-sidecar@*'\`.`
  // When the leader chooses the voters, a non-voter connects to few of them. So a non-voter only repeats the leader's
  // report, and gives no advice about its own network.
  if (role === 'learner' && maxVoters !== null)
    return warning(
      'member-unreachable',
      `The voter ${id} does not answer. ${toleranceOf(members)}`,
      nameAdvice(own, [member]) + check,
    )
  const witness = members.find(
    (other) => !other.self && other.id !== id && isLinked(other, member) && reaches(other, id),
  )
  const next =
    witness === undefined ? check : `${witness.id} reaches it, so check the network between ${own} and ${id}.`
  return warning(
    'member-unreachable',
    `${own} does not reach ${id}. ${toleranceOf(members)}`,
    nameAdvice(own, [member]) + next,
  )
}

/**
 * Returns the disk and application problems in another member's report. They do not make this node unready, because
 * writes through this node still succeed unless the leader's disk is full.
 */
function reported(
  { id, leader: leads }: MemberStatus,
  { disk, application }: MemberReport,
  status: NodeStatus,
): readonly FoundProblem[] {
  const { commitIndex } = status
  const ofApplication =
    application === null
      ? []
      : applicationProblems(`The application of ${id}`, application, { commitIndex, url: null, waitingProposals: 0 })
  // Leave out `application-incomplete`, which the member shows itself. Also leave out that the application has not
  // caught up since its start, if an earlier problem in the list says why.
  const shown = ofApplication.filter(({ name, ageMs }, at) => {
    return name !== 'application-incomplete' && (name !== 'application-behind' || ageMs > 0 || at === 0)
  })
  const next = `On the machine of ${id}, run \`raft-sidecar why\`.`
  return [
    ...diskProblems({ id, disk, isNeeded: leads }, status).map((problem) => ({ ...problem, next, fails: [] })),
    ...shown.map((problem) => ({
      ...problem,
      severity: 'warning' as const,
      next: problem.name === 'application-blocked' && !application?.isRunning ? `${startIfStopped} ${next}` : next,
      fails: [],
    })),
  ]
}

/** Members that do not reach each other, although this node reaches both. */
function brokenLinks({ id: own, role, members, maxVoters }: NodeStatus): readonly FoundProblem[] {
  const reachable = members.filter((member) => !member.self && member.reachable)
  const missed = reachable.flatMap(({ id, report }) => report?.unreached.flatMap((other) => [id, other.id]) ?? [])
  // Compare only members that are involved in a missing connection, because checking all pairs of 200 members is
  // wasteful.
  const involved = reachable.filter(({ id }) => missed.includes(id))
  return involved.flatMap((from, at) =>
    involved.slice(at + 1).flatMap((to) => {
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
      const isDirect = maxVoters === null || (role !== 'learner' && from.role === 'voter' && to.role === 'voter')
      const problem = warning(
        'member-unreachable',
        `${link}, ${isDirect ? `but ${own} reaches both` : 'although both run'}.${effect}`,
        next,
      )
      // When a voter cannot reach a non-voter, assign the problem to the non-voter, because the voter still does its
      // work.
      return [{ ...problem, member: caller.role === 'voter' && called.role !== 'voter' ? called.id : caller.id }]
    }),
  )
}

/** Returns the first member's report that it cannot reach the second member. Null when it reports no such failure. */
function linkBetween({ report }: MemberStatus, { id }: MemberStatus): { readonly refusal: string | null } | null {
  return report?.unreached.find((other) => other.id === id) ?? null
}

/** Whether `from` keeps a connection to `to`. Only then does the report of `from` tell whether `to` is reachable. */
function isLinked(from: MemberStatus, to: MemberStatus): boolean {
  return from.leader || to.leader || from.report?.source === undefined
}

/** Whether this member is reachable, and reports no failure to reach the member `id`. */
function reaches({ reachable, report }: MemberStatus, id: string): boolean {
  return reachable && report !== null && !report.unreached.some((other) => other.id === id)
}

/** Releases and settings that differ between the members, although they should be equal. */
function differences(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const problems: FoundProblem[] = []
  const versions = valuesOf(members, (report) => report.version)
  if (versions.size > 1) {
    const next =
      'Upgrade the older ones as the changelog says. `raft-sidecar --version` shows the release on a machine.'
    problems.push(
      warning('versions-differ', `The members run different releases: ${listValuesWithMembers(versions)}.`, next),
    )
  }
  const names = new Set(members.flatMap(({ report }) => Object.keys(report?.settings ?? {})))
  const differing = [...names].flatMap((name) => {
    const values = valuesOf(members, ({ settings }) => settings[name])
    return values.size > 1 ? [`${name} is ${listValuesWithMembers(values)}`] : []
  })
  const withoutZone = members.flatMap(({ id, zone, report }) => (zone === null && report !== null ? [id] : []))
  if (differing.length === 0 && withoutZone.length > 0 && members.some(({ zone }) => zone !== null)) {
    const next = 'Set it on every member, so that the voters can be spread over the zones.'
    problems.push(warning('settings-differ', `ZONE is not set on ${some(withoutZone)}.`, next))
  }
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
  const values = new Map<string, string[]>()
  for (const { id, report } of members) {
    const value = report === null ? undefined : read(report)
    if (value !== undefined) values.getOrInsert(value, []).push(id)
  }
  return values
}

function listValuesWithMembers(values: ReadonlyMap<string, readonly string[]>): string {
  return [...values].map(([value, ids]) => `${value} on ${some(ids)}`).join(', ')
}

/** Returns a sentence that says how many more voters may fail before writes stop. */
function toleranceOf(members: readonly MemberStatus[]): string {
  const { reachable, needed } = countVoters(members)
  if (reachable < needed) return 'No majority of the voters is reachable.'
  if (reachable === needed) return 'The cluster continues, but one more failure stops all writes.'
  return `The cluster continues, and survives ${plural(reachable - needed, 'more failure')}.`
}
