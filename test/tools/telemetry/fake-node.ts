// The status and the counters of a node for the tests in this folder.

import type { ProposalCounters } from '../../../src/server/node/contract.ts'
import {
  application,
  instance,
  machine,
  member,
  nodeStatus,
  queue,
  report,
  store,
  withoutWorkers,
} from '../statuses.ts'

export const status = nodeStatus({
  role: 'leader',
  leader: { id: 'n1', term: 3, self: true, appUrl: null },
  holdsQuorum: true,
  application: { ...application, appliedIndex: 40, lagMs: 1500, blocked: 'it answered 503' },
  machine,
  members: [
    member('n1', { leader: true, clockAheadMs: 250, matchIndex: 42, lag: 0, lagMs: 0, report: report({ instance }) }),
    member('n2', { leader: false, clockAheadMs: null, matchIndex: 41, lag: 1, lagMs: 0 }),
    member('n3', { reachable: false, clockAheadMs: null, matchIndex: 2, lag: 40, lagMs: 0 }),
  ],
  snapshot: { index: 30, term: 1, sizeBytes: 4096 },
  store: {
    ...store,
    sessions: 4,
    locks: { held: 1, awaited: 2 },
    queues: [queue('mails', { ...withoutWorkers, failed: 3 }), queue('bills', { paused: true })],
  },
  pendingProposals: 2,
  uptimeMs: 1000,
})

export const counters: ProposalCounters = {
  applied: 7,
  committed: 2,
  failed: {
    'too-many-proposals': 3,
    'too-many-keys': 0,
    'no-leader': 1,
    'shutting-down': 0,
    'not-a-member': 0,
    'leadership-lost': 0,
    'commit-timeout': 0,
    'apply-pending': 0,
    'result-unknown': 0,
    'command-skipped': 0,
    'idempotency-key-reused': 0,
    'storage-full': 0,
    'set-aside': 0,
    'upgrade-pending': 0,
  },
}
