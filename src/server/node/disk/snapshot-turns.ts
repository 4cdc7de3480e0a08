// Lets the voters take their automatic snapshots one after the other, because an application gets no commands while it
// copies its state. A voter reports that it waits, listens for a moment, and begins when no other voter is ahead of it.
//
// There is no lock. When a report is late, two instances pause together, which harms nothing but speed.

import type { SnapshotTurn } from '../contract.ts'
import type { MemberReports } from '../members/member-reports.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'peer' | 'voters', 'delivery' | 'storage'>

/** A voter whose application hangs must not make the logs of the others grow indefinitely. */
const maxWaitMs = 60_000

export class SnapshotTurns {
  readonly #core: Uses
  readonly #reports: MemberReports
  #waitsSinceMs: number | null = null

  constructor(core: Uses, reports: MemberReports) {
    this.#core = core
    this.#reports = reports
  }

  /** What this node tells the others. Null while it neither waits nor takes a snapshot of an application. */
  report(isTaking: boolean): SnapshotTurn | null {
    if (this.#core.options.delivery === null || (!isTaking && this.#waitsSinceMs === null)) return null
    return { isTaking, newestIndex: this.#newestIndex }
  }

  /** Joins the line, unless this node already waits. Returns whether its turn has come. */
  ask(nowMs: number): boolean {
    const { voters, options } = this.#core
    if (options.delivery === null || !voters.includes(options.id)) return true
    this.#waitsSinceMs ??= nowMs
    const waitedMs = nowMs - this.#waitsSinceMs
    const others = voters.filter((id) => this.#core.peer(id)?.connected && this.#reports.heard(id, nowMs))
    if (others.length === 0 || waitedMs >= maxWaitMs) return true
    // All voters reach the threshold at the same entry, so their reports cross.
    if (waitedMs < options.raft.heartbeatIntervalMs) return false
    return !others.some((id) => this.#isAhead(id))
  }

  leave(): void {
    this.#waitsSinceMs = null
  }

  /** The oldest snapshot is replaced first, so no voter gets two turns while another one waits. */
  #isAhead(id: string): boolean {
    const turn = this.#reports.of(id)?.snapshotTurn
    if (turn === undefined) return false
    if (turn.isTaking) return true
    return turn.newestIndex === this.#newestIndex ? id < this.#core.options.id : turn.newestIndex < this.#newestIndex
  }

  get #newestIndex(): number {
    return this.#core.options.storage.newestSnapshot?.lastIncluded.index ?? 0
  }
}
