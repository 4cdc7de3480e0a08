// Which instances count towards a majority. Pure. A copy repeats the faults of its source, so it does not count.
//
// Example: n1 and n2 answer command 40 differently, and n3 is then restored from a snapshot of n1. That n1 and n3 agree
// on command 50 says nothing against n2. This holds even if the difference at 40 is found only after the restore.
//
// A state may be wrong long before a result shows that. So with a digest hook, a copy and its source are one witness
// until digests or an operator confirm ("settle") the copy. Without that hook, nothing would ever confirm a copy, so a
// copy from before the first differing result counts.

import type { NodeId } from '../../raft/entry.ts'
import { type ApplicationRecord, instanceOf } from '../../store/application.ts'

type Records = Pick<ApplicationRecord, 'instances'>

export function hasInheritedFinding(records: Records, id: NodeId): boolean {
  return instanceOf(records, id).finding?.copiedFrom !== undefined
}

/** Whether two instances have their states from the same one, by unsettled copies from this index on. */
export function areRelated(records: Records, [a, b]: readonly [NodeId, NodeId], sinceIndex = 0): boolean {
  const ofA = lineOf(records, a, sinceIndex)
  return lineOf(records, b, sinceIndex).some((id) => ofA.includes(id))
}

/** Of instances that agree, those that count: none with an inherited finding, and only one of any that are related. */
export function witnessesAmong(records: Records, ids: readonly NodeId[], sinceIndex = 0): readonly NodeId[] {
  return ids
    .filter((id) => !hasInheritedFinding(records, id))
    .filter((id, at, all) => !all.slice(0, at).some((other) => areRelated(records, [id, other], sinceIndex)))
}

/**
 * Of the members that gave one digest, the voters that count. Copies count too if every member agrees, and no departed
 * one is known to differ. Otherwise the copies of a single instance would never be confirmed.
 */
export function witnessesOfDigest(
  records: Records,
  agreeing: readonly NodeId[],
  { voters, memberCount }: { readonly voters: readonly NodeId[]; readonly memberCount: number },
): readonly NodeId[] {
  const ids = voters.filter((id) => agreeing.includes(id))
  const isDisputed = (id: NodeId) => instanceOf(records, id).finding?.others.some((other) => !agreeing.includes(other))
  if (agreeing.length < memberCount || ids.some(isDisputed)) return witnessesAmong(records, ids)
  return ids.filter((id) => !hasInheritedFinding(records, id))
}

/** The instance, its source, the source of that one, and so on. */
function lineOf(records: Records, first: NodeId, sinceIndex: number): readonly NodeId[] {
  const line = new Set([first])
  for (const id of line) {
    const { copy } = instanceOf(records, id)
    if (copy === undefined || copy.isSettled) break
    if (copy.index >= sinceIndex || hasInheritedFinding(records, id)) line.add(copy.from)
  }
  return [...line]
}
