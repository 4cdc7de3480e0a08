// Asks for frequent ticks under load, and while the cluster changes. After an election, a membership change or a
// diverged application, background tasks on several nodes react to each other in turn. With one tick per heartbeat,
// each of these steps would wait for a heartbeat.

import type { Core } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'

/**
 * The node counts as busy when this many entries are committed between two ticks. Frequent ticks then cost less than
 * searching for the next deadline after each iteration of the loop.
 */
const maxEntries = 32

/** A background task that only keeps ticks frequent, while the node is busy or the cluster changes. */
export class Unrest implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Core
  #seen: { readonly term: number; readonly configuration: object; readonly application: object } | null = null
  #untilMs = 0
  #commitIndex = 0

  constructor(core: Core) {
    this.#core = core
  }

  /** Asks for a tick now while the node is busy or the cluster changes, and for an election timeout afterwards. */
  dueMs(nowMs: number): number {
    return nowMs < this.#untilMs || this.#isBusy || this.#isChanging ? nowMs : never
  }

  /** Extends the period of frequent ticks under load or change, and remembers the state to compare at the next tick. */
  tick(nowMs: number): void {
    const { raft, store, options } = this.#core
    if (this.#isBusy || this.#isChanging) this.#untilMs = nowMs + options.raft.electionTimeoutMinMs
    this.#commitIndex = raft.commitIndex
    this.#seen = { term: raft.currentTerm, configuration: raft.log.configuration, application: store.application }
  }

  /** Whether many entries were committed since the last tick. */
  get #isBusy(): boolean {
    return this.#core.raft.commitIndex - this.#commitIndex >= maxEntries
  }

  /**
   * Whether this node starts, stops or has no leader. Also true if the term, the members, or the store's record of
   * application versions and instances have changed since the last tick.
   */
  get #isChanging(): boolean {
    const { raft, store, state, isLeaving, hasAnnouncedStop } = this.#core
    const seen = this.#seen
    if (state !== 'running' || isLeaving || hasAnnouncedStop || raft.leader === null) return true
    return (
      seen?.term !== raft.currentTerm ||
      seen.configuration !== raft.log.configuration ||
      seen.application !== store.application
    )
  }
}
