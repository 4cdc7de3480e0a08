// Sends this node's status reports. Voters report to each other twice per second, or once in an idle cluster. A
// non-voter reports less often, to the leader and to its source (the follower from which it fetches the log). A source
// relays its non-voters' reports to the other followers, and all reports to its non-voters. So every node can describe
// every member, without extra work for the leader.

import { isVoter } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { MemberReports } from '../members/member-reports.ts'
import type { RelayedReport } from '../peer-messages.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { Relay } from '../standby/relay.ts'
import type { Status } from './status.ts'

type Uses = CoreWith<
  'isLeaving' | 'isManaged' | 'hasAnnouncedStop' | 'members' | 'raft' | 'voters',
  'clock' | 'transport'
>

const tellEveryMs = 500
/** Reports are half of the messages of an idle cluster. A member counts as silent only after three seconds. */
const idleEveryMs = 1000
/**
 * The interval between relayed reports grows by this much per member, because each message holds all members' reports:
 * 7.5 s with 50 members.
 */
const relayMsPerMember = 150

/** Sends this node's status report to other members, and relays reports to and from non-voters. */
export class Reporter implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #reports: MemberReports
  readonly #relay: Relay
  readonly #status: Status
  #told = { atMs: Number.NEGATIVE_INFINITY, news: '' }
  /** The end of the log at the last two reports, the older one first. */
  #toldIndexes: readonly [number, number] = [-1, -1]
  #hasToldOfFault = false
  #relayed = { atMs: Number.NEGATIVE_INFINITY, news: '' }

  constructor(core: Uses, reports: MemberReports, relay: Relay, status: Status) {
    this.#core = core
    this.#reports = reports
    this.#relay = relay
    this.#status = status
  }

  /** Sends the reports that are due. Regular traffic also lets the transport notice an unreachable member soon. */
  tick(nowMs: number): void {
    this.#reportIfDue(nowMs)
    if (this.#core.isManaged) this.#relayIfDue(nowMs)
  }

  /** Sends this node's status report to these members now. */
  tell(ids: readonly NodeId[]): void {
    const { raft, options } = this.#core
    const { id: from, clock, transport } = options
    const own = this.#status.ownReport(clock.monotonicMs())
    if (own === undefined) return
    this.#hasToldOfFault = Boolean(own.report.unreached.length || own.report.failing)
    const said = { unixMs: Math.max(clock.unixMs(), 0), ...own }
    for (const to of ids) transport.send({ type: 'MemberReport', from, to, term: raft.currentTerm, ...said })
  }

  /** Sends this node's status report if its interval has passed, or if its role or its application's status changed. */
  #reportIfDue(nowMs: number): void {
    const { raft, members, isManaged, isLeaving, hasAnnouncedStop, options } = this.#core
    const role = members.find(({ id }) => id === raft.id)?.role
    const isSettled = isManaged && (role === 'standby' || role === 'learner')
    const ofRole = `${raft.role.name === 'leader'} ${isLeaving} ${hasAnnouncedStop} ${isSettled && this.#status.fetchingNews}`
    const news = `${ofRole} ${this.#status.instanceNews(nowMs)}`
    const everyMs = isSettled ? options.raft.electionTimeoutMaxMs : this.#isIdle(nowMs) ? idleEveryMs : tellEveryMs
    if (news === this.#told.news && nowMs - this.#told.atMs < everyMs) return
    this.#told = { atMs: nowMs, news }
    this.#toldIndexes = [this.#toldIndexes[1], raft.log.lastIndex]
    const { configuration } = raft.log.configuration
    const isSilentTo = (id: NodeId) => isManaged && role === 'voter' && !isVoter(configuration, id)
    this.tell(options.transport.peers().flatMap(({ id, connected }) => (connected && !isSilentTo(id) ? [id] : [])))
  }

  /** Whether the log stands still although nothing is wrong. During a fault, the other members need fresh reports. */
  #isIdle(nowMs: number): boolean {
    const { raft, voters, options } = this.#core
    return (
      this.#toldIndexes[0] === raft.log.lastIndex &&
      raft.leader !== null &&
      !this.#hasToldOfFault &&
      // A report also waits for the next heartbeat. With rare ones, this node would be silent for too long.
      options.raft.heartbeatIntervalMs <= tellEveryMs &&
      voters.every((id) => id === raft.id || this.#reports.isLinked(id, nowMs))
    )
  }

  /** Relays status reports to and from the non-voters that fetch the log from this node, regularly and on changes. */
  #relayIfDue(nowMs: number): void {
    const { raft, members, voters, options } = this.#core
    const served = this.#relay.ids
    if (served.length === 0 || nowMs - this.#relayed.atMs < tellEveryMs) return
    const unreached = raft.leader === null ? [] : (this.#reports.of(raft.leader)?.unreached ?? [])
    const news = [raft.leader, raft.log.configuration.index, ...served, ...unreached.map(({ id }) => `-${id}`)].join()
    const everyMs = Math.max(options.raft.electionTimeoutMaxMs, members.length * relayMsPerMember)
    if (news === this.#relayed.news && nowMs - this.#relayed.atMs < everyMs) return
    this.#relayed = { atMs: nowMs, news }
    const { id, clock, appUrl } = options
    const said = this.#status.ownReport(nowMs)
    const own = said === undefined ? [] : [{ id, ageMs: 0, unixMs: Math.max(clock.unixMs(), 0), appUrl, ...said }]
    const present = members.filter(({ lostAtMs }) => lostAtMs === undefined)
    const others = present.flatMap((member) => this.#reports.toRelay(member.id, nowMs) ?? [])
    this.#send(served, [...own, ...others])
    const followers = voters.filter((voter) => voter !== id && voter !== raft.leader)
    this.#send(
      followers,
      others.filter((report) => served.includes(report.id)),
    )
  }

  /** Sends these relayed status reports to each of the members. */
  #send(ids: readonly NodeId[], reports: readonly RelayedReport[]): void {
    const { id: from, transport } = this.#core.options
    for (const to of ids)
      transport.send({ type: 'RelayedReports', from, to, term: this.#core.raft.currentTerm, reports })
  }
}
