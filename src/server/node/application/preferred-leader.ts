// Transfers leadership to a voter with a higher LEADER_PRIORITY. That is only a wish, so it yields to an operator, and
// to every other cause of a handover (useful-leader.ts).
//
// A voter may look healthy, and fail only while it leads, because it then gets all requests. With a fixed wait, it
// would get the leadership back forever, and each time users would suffer. So its wait grows with each short
// leadership: 1 minute, 4, 16, and then 64.

import { shortDuration } from '../../../common/duration.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import { leaderPriorityOf } from '../../status/leader-priority.ts'
import type { PassedOver } from '../../status/member.ts'
import type { MemberReports } from '../members/member-reports.ts'
import { sortedBy } from '../members/voter-plan.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { UsefulLeader } from './useful-leader.ts'

type Uses = CoreWith<'enqueue' | 'members' | 'raft' | 'state' | 'store' | 'voters'>

/** A leader watches a voter for this long, because the reports from before the election may be outdated. */
const watchMs = 3000
const firstWaitMs = 60_000
const longestWaitMs = 64 * firstWaitMs
/** A leadership that ends sooner is a setback of its member. */
const shortLeadershipMs = 10 * 60_000
const forgetSetbacksMs = 24 * 60 * 60_000
const maxPassedOver = 3

interface Leadership {
  readonly id: NodeId
  readonly sinceMs: number
  /** Whether an operator has chosen this leader. Only the leader itself finds that out. */
  isChosen: boolean
}

/** The short leaderships of a member in a row, and the transfers to it that failed. */
interface Setbacks {
  readonly count: number
  readonly lastMs: number
}

export class PreferredLeader implements Duty {
  // Every node counts the setbacks, because any node may lead next.
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #reports: MemberReports
  readonly #useful: UsefulLeader
  #leadership: Leadership | null = null
  readonly #setbacks = new Map<NodeId, Setbacks>()
  /** Since when this leader has seen nothing against each preferred voter. */
  #fitSinceMs = new Map<NodeId, number>()
  /** The voter that this leader has asked to take over. */
  #asked: NodeId | null = null

  constructor(core: Uses, reports: MemberReports, useful: UsefulLeader) {
    this.#core = core
    this.#reports = reports
    this.#useful = useful
  }

  tick(nowMs: number): void {
    const { raft, state, store } = this.#core
    const { role } = raft
    const leadership = this.#followLeader(nowMs)
    if (leadership === null || role.name !== 'leader' || store.appliedIndex < role.noopIndex) {
      this.#fitSinceMs.clear()
      return
    }
    if (role.transfer !== null) return
    if (this.#asked !== null) this.#addSetback(this.#asked, nowMs)
    this.#asked = null
    leadership.isChosen ||= this.#transfersHere(role.noopIndex).includes('done')

    const fit = this.#preferred().filter((id) => this.#obstacleTo(id, nowMs) === null)
    this.#fitSinceMs = new Map(fit.map((id) => [id, this.#fitSinceMs.get(id) ?? nowMs]))
    const to = fit.find((id) => this.#waitMs(id, nowMs) === 0)
    // The audit log says only after an operator's transfer that it has succeeded.
    if (to === undefined || this.#transfersHere(0).includes('running')) return
    if (state !== 'running' || !raft.holdsQuorum(nowMs)) return
    this.#asked = to
    this.#core.enqueue({ type: 'transferLeadership', to, reason: `${nodeName(to)} has a higher LEADER_PRIORITY` })
  }

  /** Says why the members with a higher priority do not lead. Empty unless this node leads. */
  passedOver(nowMs: number): readonly PassedOver[] {
    if (this.#core.raft.role.name !== 'leader') return []
    const waiting = (id: NodeId) => {
      const seconds = Math.ceil(this.#waitMs(id, nowMs) / 1000)
      const setbacks = this.#setbacksOf(id, nowMs)
      const cause = setbacks > 1 ? `, after ${setbacks} short leaderships` : ''
      return `it must wait ${shortDuration(seconds * 1000)}${cause}`
    }
    // The voter that is due first will lead next, and `status` has room for only one.
    const dueInMs = (id: NodeId) => (this.#obstacleTo(id, nowMs) === null ? this.#waitMs(id, nowMs) : longestWaitMs + 1)
    return sortedBy(this.#preferred(), (id) => [dueInMs(id)])
      .slice(0, maxPassedOver)
      .map((id) => ({ id: nodeName(id), reason: this.#obstacleTo(id, nowMs) ?? waiting(id) }))
  }

  /** The members with a higher priority than this node: voters first, and then by priority. */
  #preferred(): readonly NodeId[] {
    const { members, voters } = this.#core
    const own = this.#priorityOf(this.#core.options.id)
    const ids = members.filter(({ id }) => this.#priorityOf(id) > own).map(({ id }) => id)
    return sortedBy(ids, (id) => [Number(!voters.includes(id)), -this.#priorityOf(id)])
  }

  #priorityOf(id: NodeId): number {
    const { options } = this.#core
    const said = id === options.id ? options : this.#reports.of(id)
    // A member that has not reported must not look preferred.
    return said === null ? 0 : leaderPriorityOf(said)
  }

  #obstacleTo(id: NodeId, nowMs: number): string | null {
    if (!this.#core.voters.includes(id)) return 'it has no vote'
    if (this.#leadership?.isChosen) return 'an operator has chosen the leader'
    return this.#useful.obstacleTo(id, nowMs)
  }

  /** How much longer a fit voter must wait. Its `roleMs` begins again when it starts, and when it stops leading. */
  #waitMs(id: NodeId, nowMs: number): number {
    const restMs = Math.min(firstWaitMs * 4 ** Math.max(this.#setbacksOf(id, nowMs) - 1, 0), longestWaitMs)
    const sinceSetbackMs = nowMs - (this.#setbacks.get(id)?.lastMs ?? Number.NEGATIVE_INFINITY)
    const restedMs = Math.min(this.#reports.of(id)?.roleMs ?? 0, sinceSetbackMs)
    return Math.max(restMs - restedMs, watchMs - (nowMs - (this.#fitSinceMs.get(id) ?? nowMs)), 0)
  }

  /** The states of operators' transfers to this node, in the audit log after this entry. */
  #transfersHere(afterIndex: number): readonly string[] {
    const { store, options } = this.#core
    if (this.#preferred().length === 0) return []
    const targets = [nodeName(options.id), 'any voter']
    return store.audit.lines
      .filter(({ action, index }) => index > afterIndex && action === 'transfer-leadership')
      .flatMap(({ subject, state }) => (targets.includes(subject ?? '') ? [state] : []))
  }

  /** Notes when the leader changes. Returns the latest leadership, which lasts until another member leads. */
  #followLeader(nowMs: number): Leadership | null {
    const { leader } = this.#core.raft
    const last = this.#leadership
    if (leader === null || leader === last?.id) return last
    this.#leadership = { id: leader, sinceMs: nowMs, isChosen: false }
    if (this.#asked !== null && this.#asked !== leader) this.#addSetback(this.#asked, nowMs)
    this.#asked = null
    for (const id of this.#setbacks.keys()) if (this.#setbacksOf(id, nowMs) === 0) this.#setbacks.delete(id)
    if (last === null) return this.#leadership
    if (nowMs - last.sinceMs >= shortLeadershipMs) this.#setbacks.delete(last.id)
    // A leader that gives way to a higher priority has not failed.
    else if (this.#priorityOf(last.id) >= this.#priorityOf(leader)) this.#addSetback(last.id, nowMs)
    return this.#leadership
  }

  #addSetback(id: NodeId, nowMs: number): void {
    this.#setbacks.set(id, { count: this.#setbacksOf(id, nowMs) + 1, lastMs: nowMs })
  }

  #setbacksOf(id: NodeId, nowMs: number): number {
    const setbacks = this.#setbacks.get(id)
    return setbacks !== undefined && nowMs - setbacks.lastMs < forgetSetbacksMs ? setbacks.count : 0
  }
}
