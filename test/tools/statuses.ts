// The status of a healthy follower in a cluster of three, which each test can change.
// Only this file lists every field, so a new field needs a default here and no change in other tests.

import { floorVersion } from '../../src/common/cluster-version.ts'
import { describeStatus, type StatusResponse } from '../../src/server/api/cluster/status.ts'
import type {
  ApplicationStatus,
  DiskStatus,
  MemberReport,
  MemberStatus,
  NodeStatus,
  QueueStatus,
  StoreStatus,
} from '../../src/server/node/contract.ts'
import type { FindingStatus, InstanceReport, MachineStatus } from '../../src/server/node/shared/application-views.ts'
import { type DiagnosisSettings, findProblems } from '../../src/server/node/status/diagnosis.ts'

export const sinceMs = Date.parse('2026-11-23T05:00:00.123Z')

const GiB = 1024 ** 3
export const disk: DiskStatus = {
  isStalled: false,
  isFull: false,
  syncMs: 1.2,
  room: { freeBytes: 12 * GiB, totalBytes: 40 * GiB },
}

export const listener: NonNullable<NodeStatus['listener']> = {
  deliveredIndex: 41,
  safeIndex: 41,
  position: 40,
  lagMs: 0,
  isHealthy: true,
  blocked: null,
  unansweredMs: null,
  stopsAt: null,
  missedAgoMs: null,
  lastAnswer: { status: 204, agoMs: 3000 },
}

export const application: ApplicationStatus = {
  appliedIndex: 41,
  lagMs: 0,
  unanswered: null,
  blocked: null,
  warning: null,
  rejected: null,
}

export const store: StoreStatus = {
  keys: 12,
  sizeBytes: 4096,
  maxBytes: GiB,
  bytes: { keys: 4096, schedules: 0 },
  isBeyondReserve: false,
  evictedAttempts: 0,
  shortKeyWindowMs: null,
  backups: {
    newest: null,
    lastFailure: null,
    failing: [],
    maxAgeMs: null,
    earliestRestore: null,
    logLackedRoom: false,
    copies: null,
  },
  pausedByRestore: { queues: 0, schedules: 0 },
  timeAheadMs: 0,
  sessions: 0,
  locks: { held: 0, awaited: 0 },
  schedules: { count: 0, overdue: null, unreadable: null, skipped: null, ambiguous: null },
  comparison: { equalIndex: null, agreeing: [], difference: null },
  queues: [],
}

export const noBytes = {
  waiting: 0,
  delayed: 0,
  running: 0,
  failed: 0,
  done: 0,
  cancelled: 0,
  blocked: 0,
  keptData: 0,
  groupStarts: 0,
  keptIds: 0,
}

export function queue(name: string, change: Partial<QueueStatus> = {}): QueueStatus {
  return {
    name,
    waiting: 0,
    delayed: 0,
    running: 0,
    blocked: 0,
    failed: 0,
    keptIds: 0,
    bytes: noBytes,
    oldestWaitingMs: null,
    workers: 2,
    slots: 8,
    paused: false,
    waitReason: null,
    isStuck: false,
    hasBlockedGroup: false,
    isFailing: false,
    fullAt: null,
    childrenStuckIn: null,
    totals: { added: 90, done: 70, failed: 3, retried: 5, expired: 2 },
    ...change,
  }
}

/** What a queue shows when its jobs wait without a worker. */
export const withoutWorkers: Partial<QueueStatus> = {
  waiting: 17,
  keptIds: 10,
  bytes: { ...noBytes, waiting: 5100, keptIds: 920 },
  oldestWaitingMs: 252_000,
  workers: 0,
  slots: 0,
  waitReason: 'no-workers',
  isStuck: true,
}

export function report(change: Partial<MemberReport> = {}): MemberReport {
  const links = { leader: 'n1', leaderAddress: null, unreached: [], otherCluster: null }
  return { version: '0.4.0', settings: {}, roleMs: 3_600_000, disk, application: null, ...links, ...change }
}

export function member(id: string, change: Partial<MemberStatus> = {}): MemberStatus {
  return {
    id,
    peerAddress: `${id}.example:4000`,
    role: 'voter',
    self: id === 'n1',
    leader: id === 'n2',
    zone: null,
    lostAtMs: null,
    reachable: true,
    reachesBack: true,
    sinceMs: null,
    appUrl: null,
    clockAheadMs: 0,
    refusal: null,
    matchIndex: null,
    lag: null,
    lagMs: null,
    snapshotPercent: null,
    report: null,
    ...change,
  }
}

/** 50 members in three zones: the voters n1 to n5, and w6 to w50, which stand by. `changeOf` gets their numbers. */
export function fleet(changeOf: (number: number) => Partial<MemberStatus> = () => ({})): readonly MemberStatus[] {
  return Array.from({ length: 50 }, (_, at) => {
    const votes = at < 5
    const zone = `eu-1${'abc'[at % 3]}`
    const said = report({ application, zone, ...(!votes && { source: `n${3 + (at % 3)}` }) })
    const usual = { role: votes ? 'voter' : 'standby', zone, matchIndex: 41, lag: 0, lagMs: 0, report: said } as const
    return member(`${votes ? 'n' : 'w'}${at + 1}`, { ...usual, ...changeOf(at + 1) })
  })
}

export const lost: Partial<MemberStatus> = { reachable: false, lostAtMs: sinceMs, sinceMs, report: null }

/** The applications of w10 to w39 are blocked, and w43 to w50 are lost. */
export const troubledFleet = fleet((number) => {
  const blocked = report({ application: { ...application, blocked: 'it answered 503' }, source: 'n3' })
  return number > 42 ? lost : number >= 10 && number < 40 ? { report: blocked } : {}
})

export const instance: InstanceReport = {
  machine: { version: 1, deterministic: true, digest: false },
  machineProblem: null,
  knownVersion: 1,
  digest: null,
  repair: null,
  comparison: 'on',
  sharedIndex: 40,
  pastDifference: null,
  dissent: null,
}

export const machine: MachineStatus = {
  isAvailable: true,
  version: 1,
  newestVersion: 1,
  heldBackBy: [],
  findings: [],
  repairs: [],
}

export function setAside(id: string): FindingStatus {
  const others = ['n1', 'n2', 'n3'].filter((other) => other !== id)
  return { member: id, by: 'results', index: 37, others, isOutvoted: true, isDeterministic: true, isSetAside: true }
}

/** Three members with an application each. `changes` has those of their instances, by member. */
export function withInstances(
  changes: Readonly<Record<string, Partial<InstanceReport>>> = {},
  change: Partial<MachineStatus> = {},
): Partial<NodeStatus> {
  const members = ['n1', 'n2', 'n3'].map((id) =>
    member(id, { report: report({ leader: 'n2', application, instance: { ...instance, ...changes[id] } }) }),
  )
  return { application, machine: { ...machine, ...change }, members }
}

export function nodeStatus(change: Partial<NodeStatus> = {}): NodeStatus {
  return {
    id: 'n1',
    role: 'follower',
    term: 3,
    clusterVersion: floorVersion,
    upgradeWaitsFor: [],
    leader: { id: 'n2', term: 3, self: false, appUrl: null },
    holdsQuorum: false,
    commitIndex: 41,
    storeIndex: 41,
    storeLagMs: 20,
    store,
    application: null,
    lastIndex: 42,
    durableIndex: 42,
    firstIndex: 1,
    members: [member('n1'), member('n2'), member('n3')],
    configuration: { members: [] },
    maxVoters: 5,
    mayReturn: false,
    pendingProposals: 0,
    otherCluster: null,
    snapshot: null,
    compactionBlocked: null,
    disk,
    uptimeMs: 3_723_000,
    ...change,
  }
}

export const settings: DiagnosisSettings = {
  tokenFile: null,
  appUrl: 'http://127.0.0.1:8080',
  heapLimitBytes: 4 * GiB,
}

export function statusOf(change: Partial<NodeStatus> = {}): StatusResponse {
  const status = nodeStatus(change)
  const problems = findProblems(status, settings).map((problem) => ({ ...problem, sinceMs }))
  return { cluster: 'orders', version: '1.2.3', ...describeStatus(status, problems) }
}
