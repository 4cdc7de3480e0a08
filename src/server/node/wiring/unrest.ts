// Asks for frequent ticks while the cluster changes, and under load. After an election, a change of the members or a
// finding, several duties on several nodes react to each other. A heartbeat between each two steps would add up.

import type { Core } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'

/** With this many entries between two ticks, frequent ticks cost less than a search for deadlines after each turn. */
const maxEntries = 32

export class Unrest implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Core
  #seen: { readonly term: number; readonly configuration: object; readonly application: object } | null = null
  #untilMs = 0
  #commitIndex = 0

  constructor(core: Core) {
    this.#core = core
  }

  dueMs(nowMs: number): number {
    return nowMs < this.#untilMs || this.#isBusy || this.#isChanging ? nowMs : never
  }

  tick(nowMs: number): void {
    const { raft, store, options } = this.#core
    if (this.#isBusy || this.#isChanging) this.#untilMs = nowMs + options.raft.electionTimeoutMinMs
    this.#commitIndex = raft.commitIndex
    this.#seen = { term: raft.currentTerm, configuration: raft.log.configuration, application: store.application }
  }

  get #isBusy(): boolean {
    return this.#core.raft.commitIndex - this.#commitIndex >= maxEntries
  }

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
