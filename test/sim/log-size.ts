// Checks the limits in bytes of one member's log. It adds up the committed entries, and does not ask the node.

import type { Member, Surroundings } from './member.ts'
import type { NodeSettings } from './profile.ts'

/** A node has had several ticks after this many looks. */
const maxLooks = 10

export class LogSize {
  readonly #around: Surroundings
  readonly #member: Member
  /** Number of looks in a row at which one process has kept too much before the same snapshot. */
  #excess: { readonly snapshot: object; looks: number } | null = null
  /** Until this time of the world, the node may keep entries for a member that has fetched the log from it. */
  #relaysUntilMs = 0

  constructor(around: Surroundings, member: Member) {
    this.#around = around
    this.#member = member
  }

  /** Whether a snapshot is due, or too much stays before the newest one. Without writes, neither may last. */
  isBeyondLimits(settings: NodeSettings): boolean {
    const { threshold, entryBytes = 8192 } = settings.snapshots
    const { node, storage } = this.#member
    const snapshot = storage?.newestSnapshot
    const newBytes = this.#bytesOf((snapshot?.lastIncluded.index ?? 0) + 1, node?.store.appliedIndex ?? 0)
    return newBytes >= 2 * Math.max(threshold * entryBytes, snapshot?.sizeBytes ?? 0) || this.#keepsTooMuch(settings)
  }

  /** Call it regularly, also during faults. */
  look(settings: NodeSettings): void {
    const { id, node, storage } = this.#member
    const { world } = this.#around
    // The node forgets such a member after three election timeouts on its own clock.
    if (node?.status().members.some(({ role }) => role !== 'voter'))
      this.#relaysUntilMs = world.nowMs + 4 * settings.raft.electionTimeoutMaxMs
    const snapshot = storage?.newestSnapshot
    if (!snapshot || !this.#keepsTooMuch(settings) || this.#mayKeepMore(snapshot.lastIncluded.index)) {
      this.#excess = null
      return
    }
    if (this.#excess?.snapshot !== snapshot) this.#excess = { snapshot, looks: 0 }
    if (++this.#excess.looks < maxLooks) return
    const message = `${id} keeps too many bytes before its snapshot through ${snapshot.lastIncluded.index}`
    world.violated('logs are compacted', message)
  }

  #keepsTooMuch({ raft, snapshots }: NodeSettings): boolean {
    const { node, storage } = this.#member
    const snapshot = storage?.newestSnapshot
    if (!node || !snapshot) return false
    const limit = Math.max(raft.maxLogEntries * (snapshots.entryBytes ?? 8192), snapshot.sizeBytes)
    return this.#bytesOf(node.status().firstIndex, snapshot.lastIncluded.index) > limit
  }

  /** Whether the node may believe that an application, a listener or a member that it serves lacks those entries. */
  #mayKeepMore(snapshotIndex: number): boolean {
    const { id, node, storage, app, listener } = this.#member
    const { world, profile, invariants, aftermath } = this.#around
    if (!node || aftermath.hasBegun || listener !== null || (app !== null && !storage?.hasApplicationState)) return true
    // A removed node is not among the members, but may still fetch the log.
    const relays = world.nowMs < this.#relaysUntilMs || profile.faults.has('membership')
    const serves = relays || node.status().role === 'leader'
    return serves || invariants.record(id).durable.length <= snapshotIndex
  }

  #bytesOf(from: number, through: number): number {
    let bytes = 0
    for (let index = from; index <= through; index++)
      bytes += this.#around.invariants.committed(index)?.entry.record.length ?? 0
    return bytes
  }
}
