// Which members may still hold data that was deleted before an erasure. Only a member's own report clears it.

import type { Erasure, ErasureDelay } from '../../status/erasure.ts'
import type { MemberStatus, Node, NodeStatus } from '../contract.ts'

/** Rejects with ReadError when no majority confirms that the erasure is complete. */
export async function describeErasure(
  node: Pick<Node, 'status' | 'readBarrier'>,
  index: number,
  timeoutMs: number,
): Promise<Erasure> {
  const holders = holdersOf(node.status(), index)
  if (holders.length > 0) return { index, holders }
  // A member that this node does not know yet may have received the old log.
  await node.readBarrier('store', timeoutMs)
  return { index, holders: holdersOf(node.status(), index) }
}

function holdersOf({ members, departed = [], beingRemoved = [] }: NodeStatus, index: number): Erasure['holders'] {
  const present = members.flatMap((member) => {
    const delay = delayOf(member, index)
    return delay === null ? [] : [{ id: member.id, ...delay }]
  })
  const absent = departed.map((id) => ({
    id,
    reason: 'It has left the cluster, and may return with its data',
    remedy: bringBack(id),
  }))
  // A new leader may drop the removal. The member would then stay, with its data.
  const pending = beingRemoved.map((id) => ({ id, reason: 'Its removal is not committed yet', remedy: null }))
  return [...present, ...absent, ...pending]
}

function delayOf({ id, reachable, reachesBack, report }: MemberStatus, index: number): ErasureDelay | null {
  const erasure = (report?.erasure?.index ?? 0) >= index ? report?.erasure : undefined
  if (erasure?.delay === null) return null
  if (!reachable || !reachesBack) return { reason: 'It is down or cut off', remedy: bringBack(id) }
  if (report?.disk.isFull) return { reason: 'Its disk is full', remedy: 'Free some space on it' }
  return erasure?.delay ?? { reason: 'It has not begun yet', remedy: null }
}

function bringBack(id: string): string {
  return `Bring it back. If it is gone permanently, run \`raft-sidecar remove ${id}\`, and wipe its disk after that has succeeded`
}
