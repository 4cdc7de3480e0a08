// Gives leadership to a node whose application works when the application of the leader does not. Otherwise the clients
// of the leader would get no results, although healthy nodes are there. A command that every application rejects moves
// nothing, because the next leader must have applied what this one cannot.

import { nodeName } from '../raft/configuration.ts'
import type { NodeId } from '../raft/entry.ts'
import type { ApplicationStatus } from './contract.ts'
import type { Core } from './core.ts'
import type { MemberReports } from './member-reports.ts'

/** An application that restarts quickly keeps its leader. */
const patienceMs = 3000
/** An application that has not answered for longer is not known to work. */
const maxAnswerMs = 1000
/** A command may harm one application after another. Leadership does not follow it faster than this. */
const restMs = 60_000

interface Failure {
  readonly sinceMs: number
  /** Everything that the application cannot apply was committed by then. */
  readonly commitIndex: number
}

export class UsefulLeader {
  readonly #core: Core
  readonly #reports: MemberReports
  #failure: Failure | null = null
  /** Term in which this node leads, and since when. */
  #term = { number: 0, sinceMs: 0 }
  #triedMs = Number.NEGATIVE_INFINITY

  constructor(core: Core, reports: MemberReports) {
    this.#core = core
    this.#reports = reports
  }

  /** Call this only on a leader that a quorum confirms. */
  tick(nowMs: number): void {
    const { raft, options } = this.#core
    const { currentTerm, lostLeader } = raft
    if (this.#term.number !== currentTerm) this.#term = { number: currentTerm, sinceMs: nowMs }
    this.#observe(nowMs)
    if (this.#failure === null || nowMs - this.#failure.sinceMs < patienceMs) return
    // The last leader may have moved leadership here for the same reason.
    const movedMs = lostLeader?.reason === 'transferred' ? this.#term.sinceMs : Number.NEGATIVE_INFINITY
    if (nowMs - Math.max(movedMs, this.#triedMs) < restMs) return
    const to = this.successor(this.#failure.commitIndex)
    if (to === null) return
    this.#triedMs = nowMs
    const reason = `the application of ${nodeName(options.id)} does not work, and that of ${nodeName(to)} does`
    this.#core.enqueue({ type: 'transferLeadership', to, reason })
  }

  /**
   * The voter with the longest log whose application works and has applied everything through this index. Null when
   * there is none.
   */
  successor(appliedIndex: number): NodeId | null {
    const { raft, voters, options } = this.#core
    const { role } = raft
    if (role.name !== 'leader') return null
    let best: { readonly id: NodeId; readonly matchIndex: number } | null = null
    for (const id of voters) {
      const progress = id === options.id ? undefined : role.progress.get(id)
      const report = this.#reports.of(id)
      if (progress === undefined || progress.lost || !progress.hasCaughtUp || report === null) continue
      const { disk, application } = report
      if (disk.isFull || disk.isStalled || application === null) continue
      if (!isWorking(application) || application.appliedIndex < appliedIndex) continue
      if (best === null || progress.matchIndex > best.matchIndex) best = { id, matchIndex: progress.matchIndex }
    }
    return best?.id ?? null
  }

  #observe(nowMs: number): void {
    const { raft, options } = this.#core
    const { delivery } = options
    const isBlocked = delivery !== null && (delivery.blocked !== null || delivery.rejected !== null)
    const sinceMs = isBlocked ? (this.#failure?.sinceMs ?? nowMs) : (delivery?.unanswered?.sinceMs ?? null)
    if (sinceMs === null) this.#failure = null
    else if (this.#failure?.sinceMs !== sinceMs) this.#failure = { sinceMs, commitIndex: raft.commitIndex }
  }
}

function isWorking({ blocked, rejected, unanswered }: ApplicationStatus): boolean {
  return blocked === null && rejected === null && (unanswered === null || unanswered.forMs <= maxAnswerMs)
}
