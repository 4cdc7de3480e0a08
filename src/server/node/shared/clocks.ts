// The wall clock of the quorum: the median of the voters' last reports, so that one wrong clock cannot move the
// timestamps of entries.

import type { NodeId } from '../../raft/entry.ts'
import type { Clock } from '../ports.ts'

export interface ClocksOptions {
  readonly id: NodeId
  readonly clock: Pick<Clock, 'monotonicMs' | 'unixMs'>
}

export class Clocks {
  readonly #options: ClocksOptions
  /** Each other member's wall clock minus this node's monotonic time, when the member's report arrived. */
  readonly #offsets = new Map<NodeId, number>()

  constructor(options: ClocksOptions) {
    this.#options = options
  }

  told(id: NodeId, unixMs: number): void {
    this.#offsets.set(id, unixMs - this.#options.clock.monotonicMs())
  }

  forget(id: NodeId): void {
    this.#offsets.delete(id)
  }

  /** What a member's wall clock shows now. Null until the member has reported its clock. */
  of(id: NodeId): number | null {
    const offset = this.#offsetOf(id)
    return offset === null ? null : Math.round(offset + this.#options.clock.monotonicMs())
  }

  /**
   * The median of the voters' clocks. With an even number, this is the lower one of the two middle values. The higher
   * one could do more harm, because timestamps never go back.
   */
  unixMs(voters: readonly NodeId[]): number {
    const offsets = voters.map((id) => this.#offsetOf(id)).filter((offset) => offset !== null)
    offsets.sort((a, b) => a - b)
    const median = offsets[Math.floor((offsets.length - 1) / 2)] ?? this.#ownOffset
    return Math.round(median + this.#options.clock.monotonicMs())
  }

  /** How far a member's wall clock is ahead of the quorum's. Null until the member has reported its clock. */
  aheadMs(id: NodeId, voters: readonly NodeId[]): number | null {
    const unixMs = this.of(id)
    return unixMs === null ? null : unixMs - this.unixMs(voters)
  }

  #offsetOf(id: NodeId): number | null {
    return id === this.#options.id ? this.#ownOffset : (this.#offsets.get(id) ?? null)
  }

  get #ownOffset(): number {
    const { clock } = this.#options
    return clock.unixMs() - clock.monotonicMs()
  }
}
