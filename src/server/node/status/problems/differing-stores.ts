// Stores that differ at the same index. The problem fails no check of /readyz: a wrong alarm must not stop a cluster,
// and its remedy is to replace one member after the other.

import { describeDifference } from '../../applying/store-comparer.ts'
import type { NodeStatus } from '../../contract.ts'
import { critical, type FoundProblem } from '../../shared/problem.ts'
import { countVoters } from './cluster.ts'

export function differingStores(status: NodeStatus): readonly FoundProblem[] {
  const { equalIndex, difference } = status.store.comparison
  if (difference === null) return []
  const [member = null, ...others] = difference.outliers
  const next = member === null ? withoutMajority : howToReplace(member, others.length > 0, status)
  const problem = critical('stores-differ', describeDifference(difference, equalIndex), next, [])
  return [{ ...problem, member, ...(others.length > 0 && { others }) }]
}

const withoutMajority =
  'Replace no member, and keep every DATA_DIR. Start the voters that are missing, save `raft-sidecar snapshot FILE` on each member, and report this as a bug.'

function howToReplace(member: string, hasOthers: boolean, { leader, members, store }: NodeStatus): string {
  const good = members.filter(({ id, role, reachable }) => {
    return role === 'voter' && reachable && store.comparison.agreeing.includes(id)
  })
  const [successor] = good
  // Without them, the member may hold the last copy of an acknowledged write.
  if (leader === null || successor === undefined || good.length < countVoters(members).needed)
    return `Keep ${member} and its DATA_DIR for now. Replace it only when a majority of the voters with equal stores answers: this advice then says how.`
  // A new member gets its snapshot from the leader.
  if (!good.some(({ id }) => id === leader.id))
    return `On ${leader.id}, first run \`raft-sidecar transfer ${successor.id}\`, so that a member with the store of the majority leads. This advice then says how to replace ${member}.`
  const more = hasOthers ? ' Replace one member at a time.' : ''
  return `Stop ${member}, run \`raft-sidecar reset\` there, and start it: it joins again after a minute. Keep the old directory, and report this as a bug.${more}`
}
