// With one entry in each message and a slow disk or link, a member needs minutes to catch up with a growing log. A
// check that waits for such a member gets more time while the member gains.

import type { Member } from '../../src/server/raft/configuration.ts'
import type { Site } from './site.ts'

/** The result says whether a watched member is now closer to the end of the log than ever before, which must end. */
export function watchGaining(site: Site, isWatched: (member: Member) => boolean): () => boolean {
  const closest = new Map<string, number>()
  return () => {
    const { configuration, commitIndex } = site.invariants
    let isGaining = false
    for (const { id } of configuration.members.filter(isWatched)) {
      const node = site.memberOf(id)?.node
      if (!node) continue
      const distance = commitIndex - node.appliedIndex('store')
      const before = closest.get(id) ?? distance
      isGaining ||= distance < before
      closest.set(id, Math.min(distance, before))
    }
    return isGaining
  }
}
