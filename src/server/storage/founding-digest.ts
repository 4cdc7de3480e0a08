// A digest that differs between clusters that were founded differently. It covers ids and roles, because they decide
// which nodes elect a leader. It leaves out addresses, because nodes may reach a member under different ones. The
// incarnations of the founding members tell two foundings apart. It also covers the backup that a cluster was restored
// from: after different backups, logs differ under the same indexes and terms.

import { createHash } from 'node:crypto'
import type { SnapshotFile } from '../node/ports.ts'
import type { Configuration } from '../raft/configuration.ts'
import type { NodeId } from '../raft/entry.ts'

/**
 * `restoredFrom` is the backup that the cluster was restored from, or null when it began with an empty log. `founders`
 * are the incarnations of the founding members, by id. Members without one do not change the digest.
 */
export function foundingDigest(
  { members }: Configuration,
  restoredFrom: SnapshotFile | null = null,
  founders: Readonly<Record<NodeId, string>> = {},
): string {
  const lines = members.map(({ id, role }) => JSON.stringify([id, role, founders[id]].filter(Boolean))).sort()
  if (restoredFrom !== null) {
    const { lastIncluded, sizeBytes, checksum } = restoredFrom
    lines.push(`restored from ${lastIncluded.index} ${lastIncluded.term} ${sizeBytes} ${checksum}`)
  }
  return createHash('sha256').update(lines.join('\n')).digest('hex').slice(0, 16)
}
