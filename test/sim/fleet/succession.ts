// Watches how the leader chooses voters. A lost voter must go before its successor comes, because it would raise the
// majority without helping to reach it.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import { hasDeparted, isMember, voterIds } from '../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { Change } from '../invariants/truth.ts'
import type { Site, Watcher } from '../site.ts'

/** When a leader last heard each voter, by its own clock. Null: it may not have handled the answer yet. */
type Contacts = Map<NodeId, number | null>

export class Succession implements Watcher {
  readonly #site: Site
  readonly #contactsByTerm = new Map<number, Contacts>()

  constructor(site: Site) {
    this.#site = site
  }

  sent({ type, from, to, term }: PeerMessage): void {
    if (type === 'SnapshotOffer' && this.#site.memberOf(from)?.node?.leader()?.self === false)
      this.#site.world.reached('snapshot relayed')
    if (type !== 'AppendEntries') return
    const contacts = this.#contactsOf(term)
    if (typeof contacts.get(to) !== 'number') contacts.set(to, this.#site.memberOf(from)?.monotonicMs ?? null)
  }

  received({ type, from, term }: PeerMessage): void {
    if (type === 'AppendEntriesResponse') this.#contactsOf(term).set(from, null)
  }

  changed({ leader: id, term, before, after }: Change): void {
    const { world } = this.#site
    const leader = this.#site.memberOf(id)
    if (leader === undefined) return
    const contacts = this.#contactsOf(term)
    const [old, next] = [voterIds(before), voterIds(after)]
    const silenceOf = (voter: NodeId) => leader.monotonicMs - (contacts.get(voter) ?? leader.monotonicMs)
    const lost = old.filter((voter) => silenceOf(voter) > leader.replaceAfterMs)
    const promoted = next.find((voter) => !old.includes(voter))
    if (promoted !== undefined && lost.length > 0)
      world.violated('a lost voter goes before its successor comes', `${id} promotes ${promoted} beside ${lost}`)
    if (promoted !== undefined) contacts.set(promoted, null)
    if (lost.some((voter) => !next.includes(voter))) world.reached('lost voter stood by')
    if (!next.includes(id)) world.reached('leader gave up its vote')
    if (before.departed?.some((member) => isMember(after, member.id) && !hasDeparted(after, member.id)))
      world.reached('departed member returned')
  }

  #contactsOf(term: number): Contacts {
    const contacts = this.#contactsByTerm.get(term) ?? new Map()
    this.#contactsByTerm.set(term, contacts)
    return contacts
  }
}
