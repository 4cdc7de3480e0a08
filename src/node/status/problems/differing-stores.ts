// Stores that differ at the same index. The problem fails no check of /readyz: a wrong alarm must not stop a cluster,
// and its remedy is to replace one member after the other.

import type { NodeStatus, StoreDifference } from '../../contract.ts'
import { critical, type FoundProblem, some } from '../../problem.ts'
import { countVoters } from './cluster.ts'

export function differingStores(status: NodeStatus): readonly FoundProblem[] {
  const { equalIndex, difference } = status.store.comparison
  if (difference === null) return []
  const [member = null, ...others] = difference.outliers
  const next = member === null ? withoutMajority : howToReplace(member, others.length > 0, status)
  const problem = critical('stores-differ', describeDifference(difference, equalIndex), next, [])
  return [{ ...problem, member, ...(others.length > 0 && { others }) }]
}

export function describeDifference({ index, outliers, groups }: StoreDifference, equalIndex: number | null): string {
  const range = equalIndex === null ? `at or before entry ${index}` : `between entries ${equalIndex} and ${index}`
  if (outliers.length === 0) {
    const sides = groups.map((group) => some(group)).join(' against ')
    return `The stores began to differ ${range}: ${sides}. No majority of the voters has one store, so it is unknown which is right.`
  }
  const subject = `The ${outliers.length === 1 ? 'store' : 'stores'} of ${some(outliers)}`
  return `${subject} began to differ from that of the majority ${range}. Reads and workers there may get wrong data.`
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
  return `Stop ${member}, move its DATA_DIR away, and start it: it joins again after a minute. Keep the old directory, and report this as a bug.${more}`
}
