// The status of a node and its cluster, for its clients and, as regular reports, for the other members.

import { type Member, nodeName, withNames } from '../raft/configuration.ts'
import type { NodeId } from '../raft/entry.ts'
import type {
  ApplicationStatus,
  MemberProgress,
  MemberReport,
  MemberStatus,
  NodeStatus,
  StoreStatus,
} from './contract.ts'
import type { Core } from './core.ts'
import type { DiskWatch } from './disk-watch.ts'
import type { Lags } from './lag.ts'
import type { MemberReports } from './member-reports.ts'
import type { ReportedMember } from './peer-messages.ts'
import type { Proposals } from './proposals.ts'
import { describeQueues } from './queue-status.ts'
import type { Readers } from './readers.ts'
import type { Rivals } from './rivals.ts'
import { ScheduleWatch } from './schedule-watch.ts'
import type { SnapshotTaker } from './snapshot-taker.ts'
import { lackOfSnapshots } from './snapshot-taker.ts'
import type { Snapshots } from './snapshots.ts'
import { viewOf } from './snapshots.ts'

const tellEveryMs = 500
/** A member reports within a moment after it has connected. */
const firstReportMs = 5_000
const unknownProgress: MemberProgress = { matchIndex: null, lag: null, lagMs: null, snapshotPercent: null }

interface Neighbours {
  readonly proposals: Proposals
  readonly readers: Readers
  readonly lags: Lags
  readonly reports: MemberReports
  readonly rivals: Rivals
  readonly diskWatch: DiskWatch
  readonly snapshotTaker: SnapshotTaker
  readonly snapshots: Snapshots
}

export class Status {
  readonly #core: Core
  readonly #neighbours: Neighbours
  readonly #scheduleWatch = new ScheduleWatch()
  /** Since when each other member is reachable, or is not. */
  #reachability: ReadonlyMap<NodeId, { readonly connected: boolean; readonly sinceMs: number }> = new Map()
  #toldMs = Number.NEGATIVE_INFINITY
  #isLeader = false
  #roleSinceMs: number

  constructor(core: Core, neighbours: Neighbours) {
    this.#core = core
    this.#neighbours = neighbours
    this.#roleSinceMs = core.startedMs
  }

  describe(nowMs: number): NodeStatus {
    const { readers, lags, snapshotTaker, diskWatch, proposals, rivals } = this.#neighbours
    const { raft, store, members, options } = this.#core
    const { newestSnapshot } = options.storage
    const isLearner = members.some((member) => member.id === raft.id && member.role !== 'voter')
    return {
      id: nodeName(raft.id),
      role: isLearner ? 'learner' : raft.role.name,
      term: raft.currentTerm,
      clusterVersion: store.version,
      upgradeWaitsFor: this.#upgradeWaitsFor(),
      leader: this.#core.leader(),
      holdsQuorum: this.#core.holdsQuorum(),
      commitIndex: raft.commitIndex,
      storeIndex: store.appliedIndex,
      storeLagMs: readers.isCaughtUp ? lags.ofStore(store.appliedIndex, nowMs) : null,
      store: this.#store(nowMs),
      application: this.#application(nowMs),
      lastIndex: raft.log.lastIndex,
      durableIndex: raft.log.durableIndex,
      firstIndex: this.#core.firstIndex,
      members: members.map((member) => this.#member(member, nowMs)),
      configuration: withNames(raft.log.configuration.configuration),
      snapshot: newestSnapshot === null ? null : viewOf(newestSnapshot),
      compactionBlocked: snapshotTaker.compactionBlocked,
      disk: diskWatch.status,
      pendingProposals: proposals.size,
      otherCluster: rivals.status,
      uptimeMs: nowMs - this.#core.startedMs,
    }
  }

  /** Regular reports also reveal an unreachable member soon, because the transport waits for their answers. */
  reportIfDue(nowMs: number): void {
    const { raft, options } = this.#core
    const isLeader = raft.role.name === 'leader'
    if (this.#isLeader !== isLeader) this.#roleSinceMs = nowMs
    else if (nowMs - this.#toldMs < tellEveryMs) return
    this.#isLeader = isLeader
    this.#toldMs = nowMs
    for (const { id, connected } of options.transport.peers()) if (connected) this.tell(id)
  }

  tell(to: NodeId): void {
    const { raft, options } = this.#core
    const nowMs = options.clock.monotonicMs()
    options.transport.send({
      type: 'MemberReport',
      from: options.id,
      to,
      term: raft.currentTerm,
      unixMs: Math.max(options.clock.unixMs(), 0),
      report: this.#ownReport(nowMs),
      progress: this.#ownProgress(nowMs),
    })
  }

  /** Called at every tick. */
  noteReachability(): void {
    const { transport, clock } = this.#core.options
    const unixMs = clock.unixMs()
    this.#reachability = new Map(
      transport.peers().map(({ id, connected }) => {
        const before = this.#reachability.get(id)
        return [id, before?.connected === connected ? before : { connected, sinceMs: unixMs }]
      }),
    )
  }

  #store(nowMs: number): StoreStatus {
    const { size, sizeBytes, maxBytes, now, sessions, locks, schedules, queues } = this.#core.store
    const unixMs = this.#core.unixMs()
    return {
      keys: size,
      sizeBytes,
      maxBytes: maxBytes === Number.MAX_SAFE_INTEGER ? null : maxBytes,
      timeAheadMs: Math.max(Math.round(now.timestampMs - unixMs), 0),
      sessions: sessions.size,
      locks: { held: locks.heldCount, awaited: locks.size - locks.heldCount },
      schedules: this.#scheduleWatch.describe(schedules, nowMs, unixMs),
      queues: describeQueues(queues.all(), unixMs),
    }
  }

  #upgradeWaitsFor(): NodeStatus['upgradeWaitsFor'] {
    const { store, members, options } = this.#core
    if (store.version >= options.version) return []
    return members.flatMap(({ id }) => {
      const peer = options.transport.peers().find((each) => each.id === id)
      const version = peer?.connected ? peer.version : null
      if (id === options.id || (version ?? 0) >= options.version) return []
      return [{ id: nodeName(id), reason: version === null ? 'unreachable' : 'older-release' }]
    })
  }

  #ownReport(nowMs: number): MemberReport {
    const { diskWatch, rivals } = this.#neighbours
    const { raft, members, options } = this.#core
    const peers = options.transport.peers().filter(({ id }) => members.some((member) => member.id === id))
    return {
      version: options.release,
      settings: options.settings,
      roleMs: nowMs - this.#roleSinceMs,
      disk: diskWatch.status,
      application: this.#application(nowMs),
      leader: raft.leader && nodeName(raft.leader),
      leaderAddress: peers.find(({ id }) => id === raft.leader)?.address ?? null,
      unreached: peers.flatMap(({ id, connected, refusal }) => (connected ? [] : [{ id: nodeName(id), refusal }])),
      otherCluster: rivals.found(nowMs),
    }
  }

  #application(nowMs: number): ApplicationStatus | null {
    const { options } = this.#core
    const { delivery } = options
    if (delivery === null) return null
    const { appliedIndex, unanswered: asked, blocked, rejected } = delivery
    const lagMs = this.#neighbours.lags.ofApplication(appliedIndex, nowMs)
    const unanswered = asked === null ? null : { index: asked.index, forMs: nowMs - asked.sinceMs }
    const warning = delivery.warning ?? lackOfSnapshots(options)
    return { appliedIndex, lagMs, unanswered, blocked, warning, rejected }
  }

  #member(member: Member, nowMs: number): MemberStatus {
    const { reports } = this.#neighbours
    const { raft, clocks, voters, options } = this.#core
    const { id } = member
    const self = id === raft.id
    const peer = options.transport.peers().find((each) => each.id === id)
    const reachable = self || peer?.connected === true
    const sinceMs = this.#reachability.get(id)?.sinceMs ?? null
    const isNew = !reachable || sinceMs === null || options.clock.unixMs() - sinceMs < firstReportMs
    return {
      ...member,
      ...(this.#progressOf(id, nowMs) ?? reports.progressOf(id) ?? unknownProgress),
      id: nodeName(id),
      self,
      leader: raft.leader === id,
      reachable,
      reachesBack: self || reports.heard(id, nowMs) || isNew,
      sinceMs,
      appUrl: self ? options.appUrl : (peer?.appUrl ?? null),
      clockAheadMs: clocks.aheadMs(id, voters),
      refusal: peer?.refusal ?? null,
      report: self ? this.#ownReport(nowMs) : reachable ? reports.of(id) : null,
    }
  }

  /** Null when this node does not lead. */
  #progressOf(id: NodeId, nowMs: number): MemberProgress | null {
    const { lags, snapshots } = this.#neighbours
    const { raft } = this.#core
    if (raft.role.name !== 'leader') return null
    const matchIndex = id === raft.id ? raft.log.durableIndex : (raft.role.progress.get(id)?.matchIndex ?? null)
    if (matchIndex === null) return unknownProgress
    return {
      matchIndex,
      lag: raft.log.lastIndex - matchIndex,
      lagMs: lags.ofMember(matchIndex, nowMs),
      snapshotPercent: snapshots.percentOf(id),
    }
  }

  /** How far this node has brought the members. Empty when it does not lead. */
  #ownProgress(nowMs: number): readonly ReportedMember[] {
    return this.#core.members.flatMap(({ id }) => {
      const progress = this.#progressOf(id, nowMs)
      return progress === null ? [] : [{ id: nodeName(id), ...progress }]
    })
  }
}
