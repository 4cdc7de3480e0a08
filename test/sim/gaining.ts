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

/** A client's request times out after this time. */
const behindMs = 5000
/** Almost the whole minute that a client may wait for a lock. */
const outpacedMs = 50_000

/**
 * The result names the members whose link is slower than the cluster's writes. Such a link has at most two messages in
 * flight. Its member has applied entries in every 5 s of the last 50, and was more than 5 s behind after each.
 */
export function watchOutpaced(site: Site, maxInFlightMessages: number): () => readonly string[] {
  const { world, invariants } = site
  const members = new Map<string, { readonly index: number; readonly sinceMs: number }>()
  let last = { atMs: Number.NEGATIVE_INFINITY, commitIndex: 0 }
  return () => {
    if (maxInFlightMessages <= 2 && world.trueMs >= last.atMs + behindMs) {
      for (const { id } of invariants.configuration.members) {
        const [index, before] = [site.memberOf(id)?.node?.appliedIndex('store') ?? 0, members.get(id)]
        const isOutpaced = before !== undefined && before.index < index && index < last.commitIndex
        members.set(id, { index, sinceMs: isOutpaced ? before.sinceMs : world.trueMs })
      }
      last = { atMs: world.trueMs, commitIndex: invariants.commitIndex }
    }
    return [...members].flatMap(([id, { sinceMs }]) => (last.atMs - sinceMs >= outpacedMs ? [id] : []))
  }
}
