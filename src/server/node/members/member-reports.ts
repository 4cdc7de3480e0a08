// What the other members have said about themselves, and when: directly, or through a node that relays the log.
// node/status/reporter.ts sends the reports of this node.

import { hasDeparted, nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { MemberProgress, MemberReport } from '../contract.ts'
import type { MemberReportMessage, RelayedReport, RelayedReports } from '../peer-messages.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'clocks' | 'members' | 'peer' | 'raft', 'clock' | 'transport'>

/** Longer than a working connection ever delays a report. */
const maxSilenceMs = 3000
/** A report also waits for the next tick of its sender. `maxSilenceMs` allows for a wait of this length. */
const usualTickMs = 1500
/** A process can count its restarts only when it has caught up, which usually takes less time than this. */
const catchUpMs = 1000
/** For this long, a slow link may still bring a report that a newer one has overtaken. */
const overtakenForMs = 10_000

interface Known extends Pick<RelayedReport, 'report' | 'progress' | 'appUrl'> {
  /** When the member sent the report. */
  readonly atMs: number
  /** The node that has relayed the report, if any. */
  readonly via?: NodeId
}

export class MemberReports {
  readonly #core: Uses
  /** The newest report of each other member. */
  readonly #known = new Map<NodeId, Known>()
  /** When each other member was connected or has reported to this node last. */
  readonly #heardMs = new Map<NodeId, number>()
  /** When the last report of each other member came over its own connection. */
  readonly #toldMs = new Map<NodeId, number>()

  constructor(core: Uses) {
    this.#core = core
  }

  peerUp(id: NodeId, nowMs: number): void {
    this.#heardMs.set(id, nowMs)
  }

  told({ from, unixMs, report, progress }: MemberReportMessage, nowMs: number): void {
    // Its last words would make it leave again when it returns.
    if (report.isLeaving && hasDeparted(this.#core.raft.log.configuration.configuration, from)) return
    const appUrl = this.#core.peer(from)?.appUrl ?? null
    // The warning about a node that keeps crashing would otherwise vanish after each start.
    const restarts = report.roleMs < catchUpMs ? this.of(from)?.restarts : undefined
    this.#known.set(from, {
      report: restarts === undefined ? report : { restarts, ...report },
      progress,
      appUrl,
      atMs: nowMs,
    })
    this.#heardMs.set(from, nowMs)
    this.#toldMs.set(from, nowMs)
    this.#core.clocks.told(from, unixMs)
  }

  relayed({ from: via, reports }: RelayedReports, nowMs: number): void {
    const { members, options } = this.#core
    for (const { id, ageMs, unixMs, report, progress, appUrl } of reports) {
      const atMs = nowMs - ageMs
      if (id === options.id || atMs <= this.reportedMs(id) || !members.some((member) => member.id === id)) continue
      const known = this.#known.get(id)
      if (known !== undefined && known.via !== via && isOvertaken(report, known, nowMs)) continue
      this.#known.set(id, { report, progress, appUrl, atMs, via })
      this.#core.clocks.told(id, unixMs)
    }
  }

  /** The report of this member, for other nodes. Null until it has reported. */
  toRelay(id: NodeId, nowMs: number): RelayedReport | null {
    const known = this.#known.get(id)
    const unixMs = this.#core.clocks.of(id)
    if (known === undefined || unixMs === null) return null
    const { atMs, via: _, ...said } = known
    return { id, ageMs: nowMs - atMs, unixMs: Math.max(unixMs, 0), ...said }
  }

  /** Forgets former members, unless they are still connected. */
  prune(): void {
    const ids = new Set(this.#core.members.map(({ id }) => id))
    for (const id of this.#heardMs.keys()) if (!ids.has(id) && this.#core.peer(id) === null) this.#heardMs.delete(id)
    for (const [id, { report }] of this.#known) {
      if (ids.has(id) || (this.#heardMs.has(id) && !report.isLeaving)) continue
      this.#known.delete(id)
      this.#toldMs.delete(id)
      this.#core.clocks.forget(id)
    }
  }

  /** Null until the member has reported. */
  of(id: NodeId): MemberReport | null {
    return this.#known.get(id)?.report ?? null
  }

  appUrlOf(id: NodeId): string | null {
    return this.#known.get(id)?.appUrl ?? null
  }

  /** When the member sent its newest report. */
  reportedMs(id: NodeId): number {
    return this.#known.get(id)?.atMs ?? Number.NEGATIVE_INFINITY
  }

  /** Whether the member has sent a report to this node itself after that time. It does so whenever it connects. */
  hasToldSince(id: NodeId, sinceMs: number): boolean {
    return (this.#toldMs.get(id) ?? Number.NEGATIVE_INFINITY) > sinceMs
  }

  /**
   * Whether the member can send to this node. Reports come over the member's own connection, so they show the direction
   * that `Peer.connected` does not show.
   */
  heard(id: NodeId, nowMs: number): boolean {
    return nowMs - (this.#heardMs.get(id) ?? Number.NEGATIVE_INFINITY) < this.#allowedSilenceMs(id)
  }

  /** Like `heard`, but a new connection alone does not count. */
  hasToldRecently(id: NodeId, nowMs: number): boolean {
    return this.hasToldSince(id, nowMs - this.#allowedSilenceMs(id))
  }

  /** Whether this node and the member reach each other in both directions. */
  isLinked(id: NodeId, nowMs: number): boolean {
    return this.hasToldRecently(id, nowMs) && this.#core.peer(id)?.connected === true
  }

  #allowedSilenceMs(id: NodeId): number {
    const { heartbeatIntervalMs, electionTimeoutMinMs, electionTimeoutMaxMs } = this.#core.options.raft
    // A member that fetches the log ticks and reports less often (wiring/ticks.ts).
    const fetches = this.of(id)?.source !== undefined
    const tickMs = 1.5 * (fetches ? electionTimeoutMinMs : heartbeatIntervalMs)
    const pauseMs = (fetches ? electionTimeoutMaxMs : 0) + Math.max(tickMs - usualTickMs, 0)
    return maxSilenceMs + pauseMs
  }

  /**
   * Reports of the members that this node reaches now, and that reach it. Otherwise the last report may be outdated.
   */
  get current(): readonly MemberReport[] {
    const { members, options } = this.#core
    const nowMs = options.clock.monotonicMs()
    const reports: MemberReport[] = []
    for (const { id, connected } of options.transport.peers()) {
      const isCurrent = connected && this.heard(id, nowMs) && members.some((member) => member.id === id)
      const report = isCurrent ? this.of(id) : null
      if (report !== null) reports.push(report)
    }
    return reports
  }

  /** How much of the log the member has, as it says itself if it fetches the log, and otherwise as the leader says. */
  progressOf(id: NodeId): MemberProgress | null {
    const { leader } = this.#core.raft
    const own = this.#known.get(id)
    const reporter = own?.report.source === undefined && leader !== null ? this.#known.get(leader) : own
    if (leader === null) return null
    return reporter?.progress.find((member) => member.id === nodeName(id)) ?? null
  }
}

/**
 * The age of a relayed report lacks its time on the link, so an old report can look new. The member's own `roleMs`
 * gives the order. It restarts with a new role or process, but is then less than the age of the known report.
 */
function isOvertaken({ roleMs }: MemberReport, known: Known, nowMs: number): boolean {
  return roleMs < known.report.roleMs && nowMs - known.atMs < Math.min(roleMs, overtakenForMs)
}
