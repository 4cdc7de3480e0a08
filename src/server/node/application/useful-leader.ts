// Transfers leadership when the leader's application fails and another node's application works. Otherwise the leader's
// clients would get no results. A command that every application rejects causes no transfer, because the next leader
// must have applied that command. Leadership leaves a failing zone, before the leader fails with it. It also
// leaves a node that cannot reach a voter, if another voter reaches them all.

import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Progress } from '../../raft/progress.ts'
import { leaderPriorityOf } from '../../status/leader-priority.ts'
import { instanceOf } from '../../store/application.ts'
import type { MemberReports } from '../members/member-reports.ts'
import { sortedBy } from '../members/voter-plan.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'
import type { Lags } from '../shared/lag.ts'
import { type ApplicationWatch, isCurrent, isWorking, reachedIndex } from './application-watch.ts'

type Uses = CoreWith<'enqueue' | 'gate' | 'members' | 'raft' | 'store' | 'voters', 'clock' | 'delivery' | 'transport'>

/**
 * How long a zone may fail before leadership leaves it. A joint restart or a leadership transfer ends within this time.
 */
const patienceMs = 3000
/** The same for a broken link. A voter that has just started connects to the leader within this time. */
const linkPatienceMs = 15_000
/** Minimum time between two handovers by one node, because a command may harm one application after another. */
const restMs = 60_000
/** A priority counts only while its voter's log is no older than this, because writes pause until it has caught up. */
const maxLagMs = 500

/** Background work of the leader, which transfers leadership when the leader's application, zone or link fails. */
export class UsefulLeader implements Duty {
  readonly runsOn = 'leader'
  readonly #core: Uses
  readonly #reports: MemberReports
  readonly #lags: Lags
  readonly #application: ApplicationWatch
  /** Since when the zone of this node is failing. */
  #zoneFailsSinceMs: number | null = null
  /** Since when this node cannot reach a voter that another voter reaches. */
  #linkFailsSinceMs: number | null = null
  /** Term in which this node leads. */
  #term = 0
  /** When this node last tried to transfer leadership for each cause. */
  readonly #triedMs = {
    application: Number.NEGATIVE_INFINITY,
    zone: Number.NEGATIVE_INFINITY,
    link: Number.NEGATIVE_INFINITY,
  }

  constructor(core: Uses, reports: MemberReports, lags: Lags, application: ApplicationWatch) {
    this.#core = core
    this.#reports = reports
    this.#lags = lags
    this.#application = application
  }

  /** A tick is due at once while this node's application or zone fails, because leadership may soon have to move. */
  dueMs(nowMs: number): number {
    return this.#application.isFailing || this.#zoneFailsSinceMs !== null ? nowMs : never
  }

  /** Transfers leadership if this node's application, zone or link has failed too long, and a better voter exists. */
  tick(nowMs: number): void {
    const { raft, options } = this.#core
    if (this.#term !== raft.currentTerm) {
      this.#term = raft.currentTerm
      this.#zoneFailsSinceMs = null
      this.#linkFailsSinceMs = null
      this.#application.reset()
    }
    const trouble = this.#application.look(nowMs)
    if (this.#leaveBrokenLink(nowMs)) return
    this.#zoneFailsSinceMs = this.#isFailing(options.zone) ? (this.#zoneFailsSinceMs ?? nowMs) : null
    if (trouble === null && nowMs - (this.#zoneFailsSinceMs ?? nowMs) < patienceMs) return
    const cause = trouble === null ? 'zone' : 'application'
    // A leader whose application is out of service may retry the transfer sooner. Leadership never moves to such a
    // node, so it cannot go back and forth.
    if (nowMs - this.#triedMs[cause] < (this.#core.gate.isClosed ? patienceMs : restMs)) return
    const to = trouble === null ? this.successor() : this.#currentSuccessor(trouble.neededIndex)
    if (to === null || (trouble === null && !this.#isInOtherWorkingZone(to))) return
    this.#triedMs[cause] = nowMs
    const reason =
      trouble === null
        ? `the zone ${options.zone} is failing`
        : `the application of ${nodeName(options.id)} does not ${trouble.failsTo}, and that of ${nodeName(to)} does`
    this.#core.enqueue({ type: 'transferLeadership', to, reason })
  }

  /** The best voter for a planned transfer. Null when no voter has an application that works. */
  successor(): NodeId | null {
    return this.#currentSuccessor(0) ?? this.#successors(0)[0] ?? null
  }

  /** Why leadership would not stay with this voter, or would stall on its way there. Otherwise null. */
  obstacleTo(id: NodeId, nowMs: number): string | null {
    const { voters, options } = this.#core
    const report = this.#reports.of(id)
    if (report === null || !this.#reports.isLinked(id, nowMs)) return 'the leader does not reach it'
    if (report.isLeaving || report.isStopping) return 'it is stopping'
    if (this.#isFailing(report.zone)) return 'its zone is failing'
    const reached = voters.filter((voter) => voter === options.id || this.#reports.isLinked(voter, nowMs))
    // Each node dials its own connection, so a firewall may break only one of the two.
    const missed = reached.find((voter) => this.#misses(id, voter) || this.#misses(voter, id))
    if (missed !== undefined) return `it does not reach ${nodeName(missed)}`
    if (this.#isBehind(id)) return 'it has not caught up'
    return this.#defectOf(id) ?? (this.#isCurrent(id) ? null : 'its application has not caught up')
  }

  /**
   * A voter that the leader cannot reach serves no writes, and no election ends that while the leader has a majority.
   * So this hands over to a voter that reaches all voters. Returns whether it did.
   */
  #leaveBrokenLink(nowMs: number): boolean {
    const { voters, options } = this.#core
    const bridges = voters.filter((id) => this.#isBridge(id, nowMs))
    this.#linkFailsSinceMs = bridges.length > 0 ? (this.#linkFailsSinceMs ?? nowMs) : null
    if (nowMs - (this.#linkFailsSinceMs ?? nowMs) < linkPatienceMs || nowMs - this.#triedMs.link < restMs) return false
    const to = this.#successors(0).find((id) => {
      const report = this.#reports.of(id)
      return bridges.includes(id) && this.#isCurrent(id) && !report?.isLeaving && !this.#isFailing(report?.zone)
    })
    if (to === undefined) return false
    this.#triedMs.link = nowMs
    const reason = `${nodeName(options.id)} does not reach all voters, and ${nodeName(to)} does`
    this.#core.enqueue({ type: 'transferLeadership', to, reason })
    return true
  }

  /** Whether this member reaches all voters, including one that has no leader because this node cannot reach it. */
  #isBridge(id: NodeId, nowMs: number): boolean {
    const leaderless = this.#reports.of(id)?.leaderless
    if (leaderless === undefined || !this.#reports.isLinked(id, nowMs)) return false
    const { voters, options } = this.#core
    return voters.some(
      (voter) => voter !== options.id && leaderless.includes(nodeName(voter)) && !this.#reports.isLinked(voter, nowMs),
    )
  }

  /** Returns the best voter whose application works, keeps up and has applied this index. Null if there is none. */
  #currentSuccessor(appliedIndex: number): NodeId | null {
    return this.#successors(appliedIndex).find((id) => this.#isCurrent(id)) ?? null
  }

  /**
   * Returns the voters whose applications work and have applied this index, best first. The order prefers voters that
   * are not leaving, then a working zone, then a high LEADER_PRIORITY, then the longest log.
   */
  #successors(appliedIndex: number): readonly NodeId[] {
    const suitable: { readonly id: NodeId; readonly rank: readonly number[] }[] = []
    for (const id of this.#core.voters) {
      const [progress, report] = [this.#progressOf(id), this.#reports.of(id)]
      if (progress === undefined || report === null || this.#defectOf(id) !== null) continue
      if (reachedIndex(report) < appliedIndex) continue
      const dangers = [Number(report.isLeaving === true), Number(this.#isFailing(report.zone))]
      suitable.push({
        id,
        rank: [...dangers, this.#isBehind(id) ? 0 : -leaderPriorityOf(report), -progress.matchIndex],
      })
    }
    return sortedBy(suitable, ({ rank }) => rank).map(({ id }) => id)
  }

  /** What rules this voter out for every planned transfer, or null. */
  #defectOf(id: NodeId): string | null {
    const { store, options } = this.#core
    const [progress, report] = [this.#progressOf(id), this.#reports.of(id)]
    if (progress === undefined || progress.lost || report === null) return 'the leader does not reach it'
    if (!progress.hasCaughtUp) return 'it has not caught up'
    if (report.disk.isFull || report.disk.isStalled) return 'its disk is full or hangs'
    if ((report.application === null) !== (options.delivery === null)) return 'APP_URL is not set on all nodes'
    if (!isWorking(report)) return 'its application fails'
    return instanceOf(store.application, id).finding?.isSetAside ? 'its instance is set aside' : null
  }

  #misses(id: NodeId, other: NodeId): boolean {
    return this.#reports.of(id)?.unreached.some((member) => member.id === nodeName(other)) === true
  }

  #isBehind(id: NodeId): boolean {
    const { raft, options } = this.#core
    const matchIndex = this.#progressOf(id)?.matchIndex ?? 0
    return matchIndex < raft.commitIndex && this.#lags.ofMember(matchIndex, options.clock.monotonicMs()) > maxLagMs
  }

  /** Undefined for this node, and unless this node leads. */
  #progressOf(id: NodeId): Progress | undefined {
    const { raft } = this.#core
    return raft.role.name === 'leader' && id !== raft.id ? raft.role.progress.get(id) : undefined
  }

  /**
   * Whether this member has reported recently, and its application keeps up. A frozen member's last report still looks
   * good, and a failed transfer is not repeated for a minute.
   */
  #isCurrent(id: NodeId): boolean {
    const { raft, options } = this.#core
    const application = this.#reports.of(id)?.application ?? null
    if (!this.#reports.heard(id, options.clock.monotonicMs())) return false
    return application === null || isCurrent(application, raft.commitIndex)
  }

  #isInOtherWorkingZone(id: NodeId): boolean {
    const zone = this.#reports.of(id)?.zone
    return zone !== this.#core.options.zone && !this.#isFailing(zone)
  }

  /**
   * Whether at least half of the zone's members, and at least two, are disconnected. Members marked as lost are
   * ignored.
   */
  #isFailing(zone: string | null | undefined): boolean {
    if (typeof zone !== 'string') return false
    const { members, options } = this.#core
    const there = members.filter(({ id, lostAtMs }) => lostAtMs === undefined && this.#reports.of(id)?.zone === zone)
    const connected = new Set(options.transport.peers().flatMap(({ id, connected }) => (connected ? [id] : [])))
    const missing = there.filter(({ id }) => !connected.has(id))
    return missing.length > 1 && 2 * missing.length >= there.length + Number(options.zone === zone)
  }
}
