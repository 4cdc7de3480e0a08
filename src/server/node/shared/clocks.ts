// The wall clock of the quorum: the median of the voters' last reports, so that one wrong clock cannot move the
// timestamps of entries.

import type { NodeId } from '../../raft/entry.ts'
import type { Raft } from '../../raft/raft.ts'
import type { Clock } from '../ports.ts'

/** Clocks that NTP keeps right differ by much less than this. */
const maxBehindLogMs = 5000

export interface ClocksOptions {
  readonly id: NodeId
  readonly clock: Pick<Clock, 'monotonicMs' | 'unixMs'>
}

export class Clocks {
  readonly #options: ClocksOptions
  readonly #raft: Pick<Raft, 'logTimeMs'>
  /** Each other member's wall clock minus this node's monotonic time, when the member's report arrived. */
  readonly #offsets = new Map<NodeId, number>()

  constructor(options: ClocksOptions, raft: Pick<Raft, 'logTimeMs'>) {
    this.#options = options
    this.#raft = raft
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
   * The median of the voters' clocks. An even number of clocks has two middle values. The earlier one usually counts,
   * because timestamps never go back, so the later one could do more harm. But a clock that is far behind the log would
   * stop all delays and schedules. Then the later one counts, if it is closer to the time of the log.
   */
  unixMs(voters: readonly NodeId[]): number {
    const offsets = voters.map((id) => this.#offsetOf(id)).filter((offset) => offset !== null)
    offsets.sort((a, b) => a - b)
    const middle = (offsets.length - 1) / 2
    const earlier = offsets[Math.floor(middle)] ?? this.#ownOffset
    const later = offsets[Math.ceil(middle)] ?? earlier
    const nowMs = this.#options.clock.monotonicMs()
    const logOffset = this.#raft.logTimeMs - nowMs
    const isEarlierWrong = logOffset - earlier > Math.max(maxBehindLogMs, later - logOffset)
    return Math.round((isEarlierWrong ? later : earlier) + nowMs)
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
