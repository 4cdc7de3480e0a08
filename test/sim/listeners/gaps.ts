// Which commands the listener of each member may miss. A gap needs a cause that has happened to that member, or to the
// source of its snapshot. The cause excuses only the entries that it has taken away.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { Entry, NodeId } from '../../../src/server/raft/entry.ts'
import type { ListenersCommand } from '../../../src/server/store/listeners.ts'
import type { Site, Watcher } from '../site.ts'

interface Log {
  /** The node has no entries through this index. */
  base: number
  excusedThrough: number
  /** The last `base` that had an excuse, or -1. */
  excusedBase: number
  /** The cluster has listed the listener, and its node has been a member since. */
  isKept: boolean
  /** The node that has sent the last part of a snapshot. */
  source: Log | null
  /** The snapshot that was offered last, and the last committed entry that the node held at its first offer. */
  offer: { readonly source: Log; readonly index: number; readonly held: number } | null
}

export class Gaps implements Watcher {
  readonly #site: Site
  readonly #logs = new Map<NodeId, Log>()
  #listed: readonly NodeId[] = []

  constructor(site: Site) {
    this.#site = site
  }

  /** A gap may include the first command that is left in the log, because a request must name the one before it. */
  mayMiss(id: NodeId, command: number): boolean {
    const { excusedThrough, excusedBase } = this.#log(id)
    return command <= excusedThrough || (this.#site.invariants.committed(command)?.previousCommand ?? 0) <= excusedBase
  }

  committed(): void {
    const { invariants, members } = this.#site
    this.#listed = listIn(invariants.committed(invariants.commitIndex)?.entry) ?? this.#listed
    for (const { id, isMember } of members) {
      const log = this.#log(id)
      if (!log.isKept) log.excusedThrough = invariants.commitIndex
      log.isKept = isMember && (log.isKept || this.#listed.includes(id))
    }
  }

  received(message: PeerMessage): void {
    const { from, to } = message
    if (message.type === 'SnapshotChunk') this.#log(to).source = this.#log(from)
    if (message.type !== 'SnapshotOffer' || this.#site.profile.listener === null) return
    const log = this.#log(to)
    const source = this.#log(from)
    const { index } = message.file.lastIncluded
    if (log.offer?.source !== source || log.offer.index !== index) log.offer = { source, index, held: this.#held(to) }
  }

  /** The others may have dropped the entries that the node had before. */
  wentBack(id: NodeId): void {
    this.#excuse(id, this.#site.invariants.commitIndex, 'its disk went back')
  }

  /** The start discards the whole log if the damage has taken the last entry of the snapshot. */
  startedDamaged(id: NodeId, base: number): void {
    if (base <= this.#log(id).base) return
    this.#excuse(id, base, 'its log was damaged')
    this.#dropped(id, base)
  }

  compacted(id: NodeId, index: number, isNearlyFull: boolean): void {
    if (isNearlyFull) this.#checkTaken(id, index)
    if (isNearlyFull) this.#excuse(id, index, 'its disk is nearly full')
    this.#dropped(id, index)
  }

  /** Call it before the invariants learn of the snapshot. */
  installs(id: NodeId, index: number): void {
    const log = this.#log(id)
    const { source, offer } = log
    const heldAtOffer = offer?.source === source && offer.index === index ? offer.held : index
    const held = Math.min(this.#held(id), heldAtOffer)
    if (
      source !== null &&
      index > log.excusedThrough &&
      Math.max(held, 0) < Math.min(source.base, Math.max(source.excusedThrough, log.excusedThrough))
    ) {
      this.#site.world.excuse('inherited gap')
      this.#excuse(id, index, 'its source had reason to drop the next entry')
    }
    this.#dropped(id, index)
  }

  /** Even on a nearly full disk, a node must keep each command that no listener has taken. */
  #checkTaken(id: NodeId, index: number): void {
    const { members, invariants, aftermath, world, profile } = this.#site
    if (profile.listener === null || aftermath.hasBegun) return
    const last = invariants.lastTaken(index)
    if (members.some(({ listener }) => (listener?.inbox.newestHeard ?? 0) >= last)) return
    const waiting = members.find((member) => this.#log(member.id).isKept && !this.mayMiss(member.id, last))
    if (waiting)
      world.violated('a command stays until a listener has it', `${id} drops ${last}, for which ${waiting.id} waits`)
  }

  #held(id: NodeId): number {
    const { invariants } = this.#site
    return invariants.record(id).issued.findLastIndex((term, at) => term === invariants.committed(at)?.entry.term)
  }

  #dropped(id: NodeId, index: number): void {
    const log = this.#log(id)
    log.base = index
    if (index <= log.excusedThrough) log.excusedBase = index
  }

  #excuse(id: NodeId, index: number, cause: string): void {
    if (this.#site.profile.listener === null || index <= this.#log(id).excusedThrough) return
    this.#log(id).excusedThrough = index
    this.#site.world.tell(id, `app   may miss commands through ${index}, because ${cause}`)
  }

  #log(id: NodeId): Log {
    const log = this.#logs.get(id) ?? {
      base: 0,
      excusedThrough: this.#site.invariants.commitIndex,
      excusedBase: -1,
      isKept: false,
      source: null,
      offer: null,
    }
    this.#logs.set(id, log)
    return log
  }
}

function listIn(entry: Entry | undefined): readonly NodeId[] | null {
  const text = entry?.kind === 'store' ? Buffer.from(entry.payload).toString() : ''
  return text.startsWith('{"op":"listeners"') ? (JSON.parse(text) as ListenersCommand).members : null
}
