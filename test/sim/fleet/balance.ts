// What the members of a fleet must become without any operator. This is written apart from
// src/server/node/members/voter-plan.ts.

import type { Configuration } from '../../../src/server/raft/configuration.ts'
import type { Member } from '../member.ts'

/** Says what is wrong with the configuration while these machines run, at least three. Null when nothing is. */
export function whyUnbalanced({ members, maxVoters }: Configuration, running: readonly Member[]): string | null {
  if (maxVoters === undefined) return 'the cluster has no limit of voters'
  for (const { id } of running) {
    const member = members.find((each) => each.id === id)
    if (member === undefined) return `${id} runs, and is not a member`
    if (member.lostAtMs !== undefined) return `${id} runs, and is listed as lost`
    if (member.role !== 'voter' && member.role !== 'standby') return `${id} is still ${member.role}`
  }
  const gone = members.find(({ id, lostAtMs }) => lostAtMs === undefined && !running.some((each) => each.id === id))
  if (gone !== undefined) return `${gone.id} is gone, and is listed as ${gone.role}`
  const voters = running.filter(({ isVoter }) => isVoter)
  const wanted = [9, 7, 5, 3].find((odd) => odd <= maxVoters && odd <= running.length)
  if (voters.length !== wanted) return `${voters.length} of ${running.length} machines vote, and not ${wanted}`
  const votesIn = ({ zone }: Member) => voters.filter((voter) => voter.zone === zone).length
  const most = Math.max(...voters.map(votesIn))
  // A machine without a zone may be in the crowded one, so a change to it needs a larger difference.
  const better = running.find((member) => !member.isVoter && votesIn(member) + (member.zone === null ? 2 : 1) < most)
  return better === undefined ? null : `a zone has ${most} voters, and that of ${better.id} only ${votesIn(better)}`
}
