// The status of a healthy follower in a cluster of three, which each test can change.
// Only this file lists every field, so a new field needs a default here and no change in other tests.

import { describe, type StatusResponse } from '../src/api/status.ts'
import type { ApplicationStatus, DiskStatus, MemberReport, MemberStatus, NodeStatus } from '../src/node/contract.ts'
import { type DiagnosisSettings, findProblems } from '../src/node/diagnosis.ts'

export const sinceMs = Date.parse('2026-11-23T05:00:00.123Z')

const GiB = 1024 ** 3
export const disk: DiskStatus = {
  isStalled: false,
  isFull: false,
  syncMs: 1.2,
  room: { freeBytes: 12 * GiB, totalBytes: 40 * GiB },
}

export const application: ApplicationStatus = {
  appliedIndex: 41,
  lagMs: 0,
  unanswered: null,
  blocked: null,
  warning: null,
  rejected: null,
}

export function report(change: Partial<MemberReport> = {}): MemberReport {
  return { version: '0.4.0', settings: {}, roleMs: 3_600_000, disk, application: null, ...change }
}

export function member(id: string, change: Partial<MemberStatus> = {}): MemberStatus {
  return {
    id,
    peerAddress: `${id}.example:4000`,
    role: 'voter',
    self: id === 'n1',
    leader: id === 'n2',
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

export function nodeStatus(change: Partial<NodeStatus> = {}): NodeStatus {
  return {
    id: 'n1',
    role: 'follower',
    term: 3,
    clusterVersion: 5,
    leader: { id: 'n2', term: 3, self: false, appUrl: null },
    holdsQuorum: false,
    commitIndex: 41,
    storeIndex: 41,
    storeLagMs: 20,
    application: null,
    lastIndex: 42,
    durableIndex: 42,
    firstIndex: 1,
    members: [member('n1'), member('n2'), member('n3')],
    configuration: { members: [] },
    pendingProposals: 0,
    snapshot: null,
    compactionBlocked: null,
    disk,
    uptimeMs: 3_723_000,
    ...change,
  }
}

export const settings: DiagnosisSettings = { allowsInsecurePeers: false, appUrl: 'http://127.0.0.1:8080' }

export function statusOf(change: Partial<NodeStatus> = {}): StatusResponse {
  const status = nodeStatus(change)
  const problems = findProblems(status, settings).map((problem) => ({ ...problem, sinceMs }))
  return { cluster: 'orders', version: '0.1.0', ...describe(status, problems) }
}
