// Background work of a node. A tick runs all duties, in the order of wiring/duties.ts.
//
// A quiet node has one tick for each heartbeat. That is enough for a duty that only keeps an eye on something. A duty
// for which a user may wait also says when it is due, and the node then has a tick at that time.

export interface Duty {
  /**
   * `leader`: a leader that a quorum confirms. `ready leader`: its store has also applied the first entry of its term,
   * and so knows all that earlier leaders have done, and has reached the floor of the cluster versions.
   */
  readonly runsOn: 'every node' | 'leader' | 'ready leader'
  /**
   * The earliest time at which `tick` may have work. A time that is too early only costs a tick, so `nowMs` is always a
   * safe answer. The loop asks after most turns. When the answer becomes earlier between turns, call `Core.wakeBy`.
   */
  dueMs?(nowMs: number): number
  /** It is also called before the duty is due. */
  tick(nowMs: number): void
}

export const never = Number.POSITIVE_INFINITY
