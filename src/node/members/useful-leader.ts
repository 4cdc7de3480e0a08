// Gives leadership to a node whose application works when the application of the leader does not. Otherwise the clients
// of the leader would get no results, although healthy nodes are there. A command that every application rejects moves
// nothing, because the next leader must have applied what this one cannot. Leadership also leaves a zone that is
// failing, before the leader fails with it.

import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import { instanceOf } from '../../store/application.ts'
import type { ApplicationStatus } from '../contract.ts'
import type { Core } from '../core.ts'
import type { MemberReports } from './member-reports.ts'
import { sortedBy } from './voter-plan.ts'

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
  /** Since when the zone of this node is failing. */
  #zoneFailsSinceMs: number | null = null
  /** Term in which this node leads, and since when. */
  #term = { number: 0, sinceMs: 0 }
  #triedMs = Number.NEGATIVE_INFINITY

  constructor(core: Core, reports: MemberReports) {
    this.#core = core
    this.#reports = reports
  }

  /** Whether the application or the zone of this node fails, so that leadership may soon have to move. */
  get isWatching(): boolean {
    return this.#failure !== null || this.#zoneFailsSinceMs !== null
  }

  /** Call this only on a leader that a quorum confirms. */
  tick(nowMs: number): void {
    const { raft, options } = this.#core
    const { currentTerm, lostLeader } = raft
    if (this.#term.number !== currentTerm) {
      this.#term = { number: currentTerm, sinceMs: nowMs }
      this.#zoneFailsSinceMs = null
    }
    this.#observe(nowMs)
    this.#zoneFailsSinceMs = this.#isFailing(options.zone) ? (this.#zoneFailsSinceMs ?? nowMs) : null
    const failure = this.#failure !== null && nowMs - this.#failure.sinceMs >= patienceMs ? this.#failure : null
    if (failure === null && nowMs - (this.#zoneFailsSinceMs ?? nowMs) < patienceMs) return
    // The last leader may have moved leadership here for the same reason.
    const movedMs = lostLeader?.reason === 'transferred' ? this.#term.sinceMs : Number.NEGATIVE_INFINITY
    // No successor is set aside, so that reason cannot move leadership in a circle.
    if (nowMs - Math.max(movedMs, this.#triedMs) < (this.#core.isSetAside ? patienceMs : restMs)) return
    // A failure that began as silence may have gone on to a command that was committed later.
    const to = this.successor(Math.max(failure?.commitIndex ?? 0, options.delivery?.rejected?.index ?? 0))
    if (to === null || (failure === null && !this.#isSafer(to))) return
    this.#triedMs = nowMs
    const reason =
      failure === null
        ? `the zone ${options.zone} is failing`
        : `the application of ${nodeName(options.id)} does not work, and that of ${nodeName(to)} does`
    this.#core.enqueue({ type: 'transferLeadership', to, reason })
  }

  /**
   * The voter with the longest log whose application works and has applied everything through this index, if possible
   * one that stays and whose zone works. Null when there is none.
   */
  successor(appliedIndex: number): NodeId | null {
    const { raft, voters, options } = this.#core
    const { role } = raft
    if (role.name !== 'leader') return null
    const suitable: { readonly id: NodeId; readonly rank: readonly number[] }[] = []
    for (const id of voters) {
      const progress = id === options.id ? undefined : role.progress.get(id)
      const report = this.#reports.of(id)
      if (progress === undefined || progress.lost || !progress.hasCaughtUp || report === null) continue
      const { disk, application } = report
      if (disk.isFull || disk.isStalled || (application === null) !== (options.delivery === null)) continue
      if (report.listener?.isHealthy === false) continue
      if (application !== null && (!isWorking(application) || application.appliedIndex < appliedIndex)) continue
      if (instanceOf(this.#core.store.application, id).finding?.isSetAside) continue
      const rank = [Number(report.isLeaving === true), Number(this.#isFailing(report.zone)), -progress.matchIndex]
      suitable.push({ id, rank })
    }
    return sortedBy(suitable, ({ rank }) => rank)[0]?.id ?? null
  }

  #isSafer(id: NodeId): boolean {
    const zone = this.#reports.of(id)?.zone
    return zone !== this.#core.options.zone && !this.#isFailing(zone)
  }

  /**
   * Whether at least half of the members in the zone are not connected. One alone says nothing about its zone, and
   * those that are lost count no more.
   */
  #isFailing(zone: string | null | undefined): boolean {
    if (typeof zone !== 'string') return false
    const { members, options } = this.#core
    const there = members.filter(({ id, lostAtMs }) => lostAtMs === undefined && this.#reports.of(id)?.zone === zone)
    const connected = new Set(options.transport.peers().flatMap(({ id, connected }) => (connected ? [id] : [])))
    const missing = there.filter(({ id }) => !connected.has(id))
    return missing.length > 1 && 2 * missing.length >= there.length + Number(options.zone === zone)
  }

  #observe(nowMs: number): void {
    const { raft, options } = this.#core
    const { delivery, listener } = options
    const isBlocked =
      delivery === null
        ? listener?.progress.isHealthy === false
        : delivery.blocked !== null || delivery.rejected !== null
    const sinceMs =
      isBlocked || this.#core.isSetAside ? (this.#failure?.sinceMs ?? nowMs) : (delivery?.unanswered?.sinceMs ?? null)
    if (sinceMs === null) this.#failure = null
    else if (this.#failure?.sinceMs !== sinceMs) this.#failure = { sinceMs, commitIndex: raft.commitIndex }
  }
}

function isWorking({ blocked, rejected, unanswered }: ApplicationStatus): boolean {
  return blocked === null && rejected === null && (unanswered === null || unanswered.forMs <= maxAnswerMs)
}
