// What the other members have said about themselves, and when. status.ts sends the reports of this node.

import { nodeName } from '../raft/configuration.ts'
import type { NodeId } from '../raft/entry.ts'
import type { MemberProgress, MemberReport } from './contract.ts'
import type { Core } from './core.ts'
import type { MemberReportMessage } from './peer-messages.ts'

/** Longer than a working connection ever delays a report. */
const maxSilenceMs = 3000

export class MemberReports {
  readonly #core: Core
  /** The last report of each other member. */
  readonly #received = new Map<NodeId, MemberReportMessage>()
  /** When each other member was connected or has reported last. */
  readonly #heardMs = new Map<NodeId, number>()

  constructor(core: Core) {
    this.#core = core
  }

  peerUp(id: NodeId, nowMs: number): void {
    this.#heardMs.set(id, nowMs)
  }

  told(message: MemberReportMessage): void {
    this.#received.set(message.from, message)
    this.#heardMs.set(message.from, this.#core.options.clock.monotonicMs())
    this.#core.clocks.told(message.from, message.unixMs)
  }

  /** Null until the member has reported. */
  of(id: NodeId): MemberReport | null {
    return this.#received.get(id)?.report ?? null
  }

  /**
   * Whether the member can send to this node. Reports come over the member's own connection, so they show the direction
   * that `Peer.connected` does not show.
   */
  heard(id: NodeId, nowMs: number): boolean {
    return nowMs - (this.#heardMs.get(id) ?? Number.NEGATIVE_INFINITY) < maxSilenceMs
  }

  /**
   * Reports of the members that this node reaches now, and that reach it. Otherwise the last report may be outdated.
   */
  get current(): readonly MemberReport[] {
    const { members, options } = this.#core
    const nowMs = options.clock.monotonicMs()
    return options.transport.peers().flatMap(({ id, connected }) => {
      const isCurrent = connected && this.heard(id, nowMs) && members.some((member) => member.id === id)
      const report = isCurrent ? this.of(id) : null
      return report === null ? [] : [report]
    })
  }

  /** How far the leader has brought the member. Null until the leader has reported. */
  progressOf(id: NodeId): MemberProgress | null {
    const { leader } = this.#core.raft
    const reported = leader === null ? undefined : this.#received.get(leader)
    return reported?.progress.find((member) => member.id === nodeName(id)) ?? null
  }
}
