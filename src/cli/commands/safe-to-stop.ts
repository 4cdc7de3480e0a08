// `status --safe-to-stop`: whether writes continue without this node. In doubt, it advises waiting. The verdict
// needs only the node's status, so that it also works before an upgrade, with a node of the previous release.

import type { Client, Member, Status } from '../../js/client/client.ts'
import { failsHandshakes, impairmentOf } from '../../server/status/member-state.ts'
import { cliExitCodes } from '../exit-codes.ts'
import type { Printed } from '../sidecar-call.ts'

interface Verdict {
  readonly safeToStop: boolean
  /**
   * Why stopping the node is safe or unsafe. The less obvious values:
   * `too-few-voters`: all voters are well, but a cluster of one or two voters needs every one for a majority.
   * `last-instance`: a majority remains, but no other instance of the application would answer commands.
   * `certificate-expired`: the remaining majority would depend on connections that cannot be opened again.
   * `credentials-unusable`: a majority remains, but this node may not connect again with its present files.
   * `file-lost`: this node has lost a file, so it would not start again, and its memory may be the last copy.
   * `part-broken`: a bug breaks a part of the status that the verdict needs.
   */
  readonly reason:
    | 'no-vote'
    | 'majority-remains'
    | 'no-leader'
    | 'too-few-voters'
    | 'voters-unwell'
    | 'last-instance'
    | 'certificate-expired'
    | 'credentials-unusable'
    | 'part-broken'
    | 'file-lost'
  readonly detail: string
}

/** The parts of the status that the verdict needs. A bug in another part must not block the upgrade that fixes it. */
const neededParts = ['status', 'status.members', 'status.application', 'report']

export async function showSafeToStop(client: Client): Promise<Printed> {
  const status = await client.status()
  const verdict = judgeStop(status)
  const { safeToStop } = verdict
  // A stopped node is usually started again, so also name the problems that could break its next start.
  const noStart = status.problems.filter(
    ({ name }) =>
      name === 'token-file-unusable' ||
      name === 'certificate-expired' ||
      (name === 'credentials-unusable' && verdict.reason !== name),
  )
  const detail = [verdict.detail, ...noStart.map(({ what }) => what)].join(' ')
  const exitCode = safeToStop ? cliExitCodes.ok : cliExitCodes.refused
  return { json: { ...verdict, detail }, text: `${safeToStop ? 'Yes' : 'No'}. ${detail}`, exitCode }
}

/** Decides from the node's status whether the node can stop safely, and says why. */
export function judgeStop(status: Status): Verdict {
  const broken = status.problems.find(({ parts }) => parts?.some((part) => neededParts.includes(part)))
  if (broken !== undefined)
    return { safeToStop: false, reason: 'part-broken', detail: `${status.id} cannot tell. ${broken.what}` }
  const lost = status.problems.find(({ name, member }) => name === 'file-lost' && member === null)
  if (lost !== undefined) return { safeToStop: false, reason: 'file-lost', detail: `${lost.what} ${lost.next}` }
  const verdict = judgeVotes(status)
  return (verdict.safeToStop && (judgeCredentials(status) ?? judgeInstances(status))) || verdict
}

/** Returns a "no" if this node cannot use its certificate or secret files, and otherwise null. */
function judgeCredentials({ problems }: Status): Verdict | null {
  const found = problems.find(({ name }) => name === 'credentials-unusable')
  return found ? { safeToStop: false, reason: 'credentials-unusable', detail: `${found.what} ${found.next}` } : null
}

/**
 * Returns the verdict "unsafe to stop" if this node has the application's last working instance, and otherwise null. A
 * member whose instance is quarantined, stopped or outdated still votes, but its clients get no answers.
 */
function judgeInstances(status: Status): Verdict | null {
  const impaired = status.members.flatMap((member) => {
    const impairment = impairmentOf(member, status)
    return impairment === null ? [] : [`The application of ${member.id} is ${impairment}.`]
  })
  const working = status.members.filter(
    (member) => member.reachable && member.report?.application?.blocked === null && !impairmentOf(member, status),
  )
  if (impaired.length === 0 || working.length !== 1 || !working[0]?.self) return null
  const detail = `Without ${status.id}, no instance would answer commands. ${impaired[0]} Run \`raft-sidecar why\`.`
  return { safeToStop: false, reason: 'last-instance', detail }
}

/** Decides whether a majority of healthy voters remains without this node. */
function judgeVotes(status: Status): Verdict {
  const { id, role, leader, holdsQuorum, members } = status
  const no = (reason: Verdict['reason'], detail: string) => ({ safeToStop: false, reason, detail })
  if (leader === null || (role === 'leader' && !holdsQuorum))
    return no('no-leader', `${id} knows no leader with a quorum, so it cannot tell. Run \`raft-sidecar why\`.`)
  const voters = members.filter((member) => member.role === 'voter')
  const others = voters.filter(({ self }) => !self)
  const doubts = others.flatMap((member) => doubtAbout(member, status) ?? [])
  const expired = others.filter((member) => doubtAbout(member, status) === null && hasExpired(member))
  const well = others.length - doubts.length - expired.length
  const hasMajority = well > voters.length / 2
  if (others.length === voters.length) return { safeToStop: true, reason: 'no-vote', detail: `${id} has no vote.` }
  if (hasMajority) {
    const detail = `Without ${id}, ${well} of the ${voters.length} voters are well, which is a majority.`
    return { safeToStop: true, reason: 'majority-remains', detail }
  }
  if (well + expired.length > voters.length / 2) {
    const next = 'Follow "Renew expired certificates" in docs/operate/security.md.'
    return no('certificate-expired', `Without ${id}, too few voters are known to have valid certificates. ${next}`)
  }
  if (doubts.length === 0)
    return no('too-few-voters', `Writes stop without ${id}, because the cluster has fewer than three voters.`)
  return no('voters-unwell', `Without ${id}, writes would stop: ${[...new Set(doubts)].join(' ')}`)
}

function hasExpired({ report }: Member): boolean {
  return report?.dueCertificates?.some(failsHandshakes) ?? false
}

/** Says why this voter may not acknowledge writes. Null when it is known to be well. */
function doubtAbout({ id, reachable, report }: Member, status: Status): string | null {
  const problem = status.problems.find(
    ({ name, member, others = [] }) => name.startsWith('member-') && (member === id || others.includes(id)),
  )
  if (problem !== undefined) return `${problem.what} ${problem.next ?? ''}`.trim()
  if (!reachable) return `${status.id} does not reach ${id}.`
  if (report === null) return `${id} has not reported its state yet.`
  if (report.isStopping || report.isLeaving) return `${id} is stopping.`
  if (report.disk.isFull) return `The disk of ${id} is full.`
  if (report.disk.isStalled) return `The disk of ${id} does not answer.`
  return report.leader === null ? `${id} follows no leader.` : null
}
