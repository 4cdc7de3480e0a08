// Nothing of an instance that is set aside may leave its node.
// A node knows that its instance is set aside as soon as its store has applied the finding.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { Member } from '../member.ts'
import type { Site, Watcher } from '../site.ts'

export class Isolation implements Watcher {
  readonly #site: Site
  /** When each member was first set aside. */
  readonly #setAsideMs = new Map<string, number>()

  constructor(site: Site) {
    this.#site = site
  }

  sent({ type, from, to }: PeerMessage): void {
    if (type !== 'SnapshotOffer' && type !== 'SnapshotChunk' && type !== 'ResultsResponse') return
    const sender = this.#site.memberOf(from)
    const repair = sender?.recordOf(to)?.repair
    // An operator may choose this instance as the source of a repair.
    const isChosen = type !== 'ResultsResponse' && repair?.state === 'running' && repair.from === from
    const isLastResort = type !== 'ResultsResponse' && sender?.isSetAside && this.#hasLedForLong(sender)
    if (isChosen) return
    if (isLastResort) this.#site.world.excuse('withheld snapshot')
    else sender?.gives(`a ${type} to ${to}`)
  }

  committed(): void {
    const { invariants, world } = this.#site
    for (const { member, finding } of invariants.model.application.instances) {
      if (!finding?.isSetAside || this.#setAsideMs.has(member)) continue
      this.#setAsideMs.set(member, world.trueMs)
    }
  }

  /** Only a leader may send its snapshot so that writes continue, and only after a wait. See slow/copies.test.ts. */
  #hasLedForLong({ id, node }: Member): boolean {
    const { world, profile } = this.#site
    const forMs = world.trueMs - (this.#setAsideMs.get(id) ?? world.trueMs)
    return node?.status().role === 'leader' && forMs >= profile.raft.electionTimeoutMaxMs
  }
}
