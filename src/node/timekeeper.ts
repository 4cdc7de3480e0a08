// The store learns the time only from entries. So the leader appends one when something is due, and one when a member
// with sessions has been silent for too long. The proof in sessions.ts relies on this file.

import type { NodeId } from '../raft/entry.ts'
import type { Core } from './core.ts'
import { freeAfterMs } from './local-session.ts'
import { ownChange, type Routing } from './routing.ts'

/**
 * A new leader continues at the cluster time of the last entry. Without these entries, each election in an idle cluster
 * would start all TTLs again.
 */
const recordTimeEveryMs = 10_000

export class Timekeeper {
  readonly #core: Core
  readonly #routing: Routing
  /** The fields below belong to this term. */
  #term = 0
  /**
   * For each other member with sessions: when its last question arrived, or when this leader first saw its sessions.
   */
  #heardMs = new Map<NodeId, number>()
  /** Index of the last entry that ends the sessions of a member. */
  readonly #endIndexes = new Map<NodeId, number>()
  #sweepIndex = 0

  constructor(core: Core, routing: Routing) {
    this.#core = core
    this.#routing = routing
  }

  /**
   * A ReadIndex question has arrived. Returns false when it must get no answer, because that would extend sessions that
   * are about to end.
   */
  admitQuestion(from: NodeId, nowMs: number): boolean {
    const { currentTerm, commitIndex } = this.#core.raft
    if (this.#heardMs.has(from)) this.#heardMs.set(from, nowMs)
    return this.#term !== currentTerm || (this.#endIndexes.get(from) ?? 0) <= commitIndex
  }

  /** When the first member with sessions will have been silent for too long. */
  get silentAtMs(): number {
    return Math.min(...this.#heardMs.values()) + freeAfterMs
  }

  /** Call this only on a leader that a quorum confirms, and whose store has applied the first entry of its term. */
  tick(nowMs: number, clusterTimeMs: number): void {
    const { currentTerm } = this.#core.raft
    if (this.#term !== currentTerm) {
      this.#term = currentTerm
      this.#heardMs.clear()
      this.#endIndexes.clear()
      this.#sweepIndex = 0
    }
    this.#endSilentMembers(nowMs)
    this.#sweep(nowMs, clusterTimeMs)
  }

  #endSilentMembers(nowMs: number): void {
    const { store, options } = this.#core
    const others = [...store.sessions.members].filter((member) => member !== options.id)
    this.#heardMs = new Map(others.map((member) => [member, this.#heardMs.get(member) ?? nowMs]))
    for (const [member, heardMs] of this.#heardMs) {
      if (nowMs - heardMs < freeAfterMs) continue
      const index = this.#routing.appendOwn([ownChange({ op: 'end-member', member })], nowMs)
      if (index === null) return
      this.#endIndexes.set(member, index)
      this.#heardMs.delete(member)
    }
  }

  #sweep(nowMs: number, clusterTimeMs: number): void {
    const { store, options } = this.#core
    if (store.appliedIndex < this.#sweepIndex) return
    const isTimeOld = clusterTimeMs - store.now.clusterTimeMs >= recordTimeEveryMs && !options.storage.isFull
    const timestampMs = Math.max(this.#core.unixMs(), store.now.timestampMs)
    if (!(isTimeOld && store.countsTime) && !store.isDue({ clusterTimeMs, timestampMs })) return
    this.#sweepIndex = this.#routing.appendOwn([ownChange({ op: 'sweep' })], nowMs) ?? 0
  }
}
