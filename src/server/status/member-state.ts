// Sums up a member's application or listener as one state, which the command line and the dashboard put into words.
// Whether either one hangs is read from the problems in the status, because only the node decides that.

import type { Static } from 'typebox'
import type { ProblemName } from '../../common/problem-names.ts'
import type { DueCertificate } from './certificate.ts'
import type { StatusSchema } from './node.ts'

type Status = Static<typeof StatusSchema>
type Member = Status['members'][number]

/**
 * A member whose log lags for longer than this counts as behind. The command line needs this limit too, because the
 * member list comes without the node's problems.
 */
export const maxLogLagMs = 10_000

/** Whether a member's lag is long enough to show. Its report is up to a second old, so shorter lags mean nothing. */
export function isNoticeable(lagMs: number | null): lagMs is number {
  return lagMs !== null && lagMs >= 1000
}

/** Whether the leader has declared this member lost after a long time without contact, and it is still unreachable. */
export function isLost({ lostSince, reachable }: Member): boolean {
  return typeof lostSince === 'string' && !reachable
}

/** Why this member's clients get no answers to commands, although its application runs. Null when they get answers. */
export function impairmentOf({ id, report }: Member, { machine }: Status): 'set aside' | 'stopped' | 'outdated' | null {
  if (machine === undefined) return null
  if (machine.findings.some(({ member, isSetAside }) => member === id && isSetAside)) return 'set aside'
  if (report?.instance?.pastDifference?.isStopped) return 'stopped'
  return (report?.instance?.knownVersion ?? machine.version) < machine.version ? 'outdated' : null
}

/** Sums up a member's application as one label, such as `ok`, `behind` or `blocked`. */
export function applicationState(member: Member, status: Status) {
  const impairment = impairmentOf(member, status)
  if (impairment !== null) return impairment
  if (!member.report?.application) return 'none'
  const { rejected, blocked, isStarving, lagMs, appliedIndex } = member.report.application
  if (rejected !== null) return 'rejects'
  if (blocked !== null) return 'blocked'
  if (hasProblem(member.id, 'application-hung', status)) return isStarving ? 'times out' : 'no answer'
  if (status.machine?.findings.some((finding) => finding.member === member.id)) return 'differs'
  return progressOf(lagMs, appliedIndex, status)
}

/** Sums up the listener of member `id` as one label, such as `ok`, `behind` or `stuck`. */
export function listenerState(id: string, listener: NonNullable<Status['listener']>, status: Status) {
  if (listener.isStuck) return 'stuck'
  if (listener.blocked !== null || hasProblem(id, 'listener-failing', status)) return 'fails'
  if (listener.missedAgoMs !== null) return 'missed'
  if (listener.lastAnswer === null) return 'not called yet'
  return progressOf(listener.lagMs, listener.deliveredIndex, status)
}

/** Index of the last command that the listener (APP_WEBHOOK_URL) is known to have. Null when that is unknown. */
export function listenerPosition({ position, ownPosition = position }: NonNullable<Status['listener']>): number | null {
  return ownPosition
}

/** Problems that concern the reporting node itself, and not the whole cluster, when their `member` is null. */
const ownProblems: readonly ProblemName[] = [
  'file-lost',
  'file-put-back',
  'disk-full',
  'disk-stalled',
  'disk-nearly-full',
  'disk-slow',
  'command-rejected',
  'application-blocked',
  'application-hung',
  'application-behind',
  'listener-failing',
  'listener-missed',
  'listener-behind',
]

/** Returns the names of all members that at least one problem in the status concerns. */
export function membersWithProblem({ id, problems }: Status): ReadonlySet<string> {
  return new Set(
    problems.flatMap(({ name, member, others = [] }) => {
      if (member !== null) return [member, ...others]
      return ownProblems.includes(name) ? [id, ...others] : others
    }),
  )
}

/** Returns whether an application or a listener is up to date, behind or still catching up. */
function progressOf(lagMs: number | null, index: number, { commitIndex }: Status) {
  if (lagMs === null) return 'catches up'
  return isNoticeable(lagMs) && index < commitIndex ? 'behind' : 'ok'
}

/** Whether the status reports the problem `wanted` for the member `id`. */
function hasProblem(id: string, wanted: ProblemName, { id: own, problems }: Status): boolean {
  return problems.some(
    ({ name, member, others }) => name === wanted && ((member ?? own) === id || others?.includes(id)),
  )
}

/** Whether handshakes fail because of this certificate. Open connections are not checked again. */
export function failsHandshakes({ state }: DueCertificate): boolean {
  return state !== 'expiring'
}
