// Whether this node belongs to a cluster with a leader and a majority. Without them, all writes through it fail.

import { largestOf } from '../../../../common/lists.ts'
import { undoSteps } from '../../../base/service-advice.ts'
import type { MemberStatus, NodeStatus, OtherCluster } from '../../contract.ts'
import { critical, type FoundProblem, list, plural, sentence, some, warning } from '../../shared/problem.ts'

const effect = 'Writes fail. Reads with `consistency=local` still work.'
const withoutLeader = ['leader', 'caught-up'] as const

/**
 * How long after its start a returning node's `not-a-member` is only a warning. The leader usually adds the node within
 * a second.
 */
const returnWithinMs = 10_000

/** Returns the problem of a node that is not in its cluster's configuration. */
export function notAMember({ id, leader, members, mayReturn, uptimeMs }: NodeStatus): FoundProblem {
  if (mayReturn) {
    const what = `${id} is not a member yet: it is joining, or returns after it has left the cluster.`
    const next = `While it runs, the leader adds it. If this lasts, run \`raft-sidecar status\` on ${some(members.map((member) => member.id))}.`
    return (uptimeMs < returnWithinMs ? warning : critical)('not-a-member', what, next, withoutLeader)
  }
  if (leader !== null) {
    const what = `${id} is not a member of the cluster, which continues without it.`
    const next = 'To join again as a new member, stop it, run `raft-sidecar reset` there, and start it.'
    return critical('not-a-member', what, next, withoutLeader)
  }
  const what = `${id} is not a member of its cluster any more, and knows no leader.`
  const next = `Keep its data until the cluster accepts writes. To see whether it does, run \`raft-sidecar status\` on ${some(members.map((member) => member.id))}.`
  return critical('not-a-member', what, next, withoutLeader)
}

/** Returns the problems with the leader and the majority, and with another cluster of the same name. */
export function clusterProblems(status: NodeStatus): readonly FoundProblem[] {
  const { otherCluster } = status
  if (otherCluster === null) return leaderProblems(status)
  // Omit the leader problems: this cluster has no leader only because another cluster continues instead.
  if (otherCluster.continues === 'there') return [givesWay(status, otherCluster)]
  return [...leaderProblems(status), besides(otherCluster)]
}

/** Returns the critical problem of a cluster that accepts no writes because another cluster continues instead. */
function givesWay({ id }: NodeStatus, other: OtherCluster): FoundProblem {
  const { id: found, peerAddress, voters, isNewerState, isRestore, isStarting } = other
  if (isRestore) {
    const what = `${found} at ${peerAddress} belongs to a cluster that was restored or recovered, and may have accepted writes since. ${id} has the earlier data, so it stands for no election.`
    const next = `To continue with the restored cluster, stop ${id}, run \`raft-sidecar reset\` there, and start it again. To give up that cluster's writes instead, ${undoSteps} If that cluster is gone permanently, restart ${id}.`
    return critical('other-cluster', what, next, withoutLeader)
  }
  // Give no advice to reset while the other cluster is still starting: it is not yet known which cluster continues.
  if (isStarting && !isNewerState) {
    const what = `${found} at ${peerAddress} belongs to another cluster with the same name, which is starting. ${id} accepts no writes until it knows which of them continues.`
    return critical('other-cluster', what, 'Keep all data, and look again in a few seconds.', withoutLeader)
  }
  if (isNewerState) {
    const what = `The data of ${id} is from an earlier time: ${found} at ${peerAddress} belongs to the same cluster, which has continued with other members. So ${id} accepts no writes.`
    const next = `Stop ${id}, run \`raft-sidecar reset\` there, and start it again: it then joins the others.`
    return critical('other-cluster', what, next, withoutLeader)
  }
  const what = `Another cluster with the same name continues, so this one accepts no writes. ${found} at ${peerAddress} belongs to it, and it has ${plural(voters, 'voter')}.`
  const next = `To bring ${id} into it, stop ${id}, run \`raft-sidecar reset\` there, and start it again. Keep the old directory: only it has what was written here last.`
  return critical('other-cluster', what, next, withoutLeader)
}

/** Returns the warning about another cluster with the same name that does not stop this cluster. */
function besides({ id, peerAddress, continues, isEarlier }: OtherCluster): FoundProblem {
  const what = `${id} at ${peerAddress} belongs to another cluster with the same name`
  // If the other cluster is older, the operator may be halfway through undoing a restore. Advice to reset its nodes
  // would then keep the wrong cluster, so mention the undo.
  const undo = isEarlier
    ? ` If this cluster comes from a restore or a recovery that you want to undo, ${undoSteps}`
    : ''
  if (continues === 'here') {
    const next = `To bring ${id} into this cluster, stop it, run \`raft-sidecar reset\` there, and start it again.`
    return warning('other-cluster', `${what}. This cluster continues.`, next + undo)
  }
  const next =
    'Start the missing nodes of the cluster that you need. If they are lost, run `raft-sidecar recover` on one node of it.'
  return warning('other-cluster', `${what}, and neither has a majority.`, next + undo)
}

/** Returns the critical problem if this node knows no leader, cannot reach it, or leads without a majority. */
function leaderProblems(status: NodeStatus): readonly FoundProblem[] {
  const { id, leader, holdsQuorum, members } = status
  const { voters, missing, reachable, needed } = countVoters(members)
  const own = members.find((member) => member.self)
  const count = `${id} reaches ${reachable} of ${voters} voters${own?.role === 'voter' ? ', itself included' : ''}, and ${needed} are needed.`
  const refusing = missing.find(({ refusal }) => refusal !== null)
  const next =
    refusing !== undefined
      ? sentence(refusing.refusal ?? '')
      : `${nameAdvice(id, missing)}On ${missing.length === 1 ? 'its machine' : 'their machines'}, run \`systemctl status 'raft-sidecar@*'\`.`
  if (leader === null) {
    const elsewhere = leaderElsewhere(status)
    if (elsewhere !== null) return [elsewhere]
    if (reachable < needed)
      return [critical('no-leader', `No leader: ${whyMissing(id, missing)}. ${count} ${effect}`, next, withoutLeader)]
    const wait = bootWait(members)
    if (wait !== null)
      return [critical('no-leader', `No leader: ${whyMissing(id, missing)}. ${wait} ${effect}`, next, withoutLeader)]
    const patience = 'If this lasts, run `raft-sidecar why` on every voter.'
    return [critical('no-leader', `No leader: an election is in progress. ${effect}`, patience, withoutLeader)]
  }
  // A member that does not vote learns of the leader from a follower, but writes and reads through the leader itself.
  const cutOff = members.find((member) => member.leader && !member.reachable && own?.role !== 'voter')
  if (cutOff !== undefined) {
    const what = `${id} does not reach ${cutOff.id}, which leads. Writes through ${id} fail. Reads with \`consistency=local\` still work.`
    return [critical('no-leader', what, linkAdvice(id, cutOff), withoutLeader)]
  }
  if (!leader.self || holdsQuorum) return []
  const what = `No majority confirms that ${id} still leads. ${count} ${effect}`
  return [critical('no-quorum', what, missing.length === 0 ? null : next, ['leader'])]
}

/**
 * Explains why a majority with no spare voter elects no leader yet: after a reboot, a voter may lack acknowledged
 * writes (raft/confirmation.ts). Null when the election need not wait.
 */
function bootWait(members: readonly MemberStatus[]): string | null {
  const { missing, reachable, needed } = countVoters(members)
  const unconfirmed = members.filter(({ role, report }) => role === 'voter' && report?.unconfirmedMs !== undefined)
  if (missing.length === 0 || reachable > needed || unconfirmed.length === 0) return null
  const seconds = Math.ceil(largestOf(unconfirmed.map(({ report }) => report?.unconfirmedMs ?? 0)) / 1000)
  const cause = `After a boot or a torn write, ${list(unconfirmed.map(({ id }) => id))} may lack acknowledged writes.`
  return `${cause} So the election waits for one more voter, for another ${seconds} s (BOOT_WAIT_MS).`
}

/** Returns the problem if another member knows a leader from which this node hears nothing. Otherwise null. */
function leaderElsewhere({ id, members }: NodeStatus): FoundProblem | null {
  const witness = members.find(({ self, reachable, report }) => !self && reachable && isOther(id, report?.leader))
  const leader = members.find((member) => member.id === witness?.report?.leader)
  if (witness === undefined || leader === undefined) return null
  const says = witness === leader ? 'as it says' : `as ${witness.id} says`
  const what = `${id} hears nothing from ${leader.id}, which leads, ${says}. Writes through ${id} fail. Reads with \`consistency=local\` still work.`
  return critical('no-leader', what, linkAdvice(id, leader), withoutLeader)
}

function linkAdvice(own: string, member: MemberStatus): string {
  if (member.refusal !== null) return sentence(member.refusal)
  return `${nameAdvice(own, [member])}Check the network between ${own} and ${member.id}.`
}

/**
 * Begins the advice about members whose host names do not resolve. Empty without such members. The usual advice must
 * follow, because the name of a container does not resolve while the container is stopped.
 */
export function nameAdvice(own: string, members: readonly MemberStatus[]): string {
  const failures = members.flatMap(({ unresolved }) => unresolved ?? [])
  if (failures.length === 0) return ''
  return `On ${own}, ${some(failures)}. Unless that is a stopped container, check the spelling and the name server (DNS), or use /etc/hosts. `
}

/** Whether `leader` is known, and is another node than `id`. */
function isOther(id: string, leader: string | null | undefined): boolean {
  return leader !== undefined && leader !== null && leader !== id
}

/** Returns a clause that says which missing voters refuse this node's connections, and which cannot be reached. */
function whyMissing(id: string, missing: readonly MemberStatus[]): string {
  const idsOf = (isRefused: boolean) => {
    return missing.filter(({ refusal }) => (refusal !== null) === isRefused).map((member) => member.id)
  }
  const refused = idsOf(true)
  const silent = idsOf(false)
  return [
    ...(refused.length > 0
      ? [`${list(refused)} ${refused.length === 1 ? 'refuses' : 'refuse'} the connections of ${id}`]
      : []),
    ...(silent.length > 0 ? [`${list(silent)} cannot be reached`] : []),
  ].join(', and ')
}

/** Returns the numbers of all voters, of reachable voters and of a majority, and lists the unreachable voters. */
export function countVoters(members: readonly MemberStatus[]) {
  const voters = members.filter((member) => member.role === 'voter')
  const missing = voters.filter((member) => !member.reachable)
  const needed = Math.floor(voters.length / 2) + 1
  return { voters: voters.length, missing, reachable: voters.length - missing.length, needed }
}
