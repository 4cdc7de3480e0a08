// Each limit is announced a tenth ahead, and has metrics.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeStatus, StoreStatus } from '../../../../../src/server/node/contract.ts'
import { type ApiUsage, watchedLimits } from '../../../../../src/server/node/status/problems/limits.ts'
import { storeProblems } from '../../../../../src/server/node/status/problems/store.ts'
import { createMetrics } from '../../../../../src/server/telemetry/metrics.ts'
import { instance, member, nodeStatus, queue, report, settings, store } from '../../../../tools/statuses.ts'
import { counters } from '../../../../tools/telemetry/fake-node.ts'

type Sources = readonly [NodeStatus, ApiUsage]

const unused = { used: 0, max: 100 }
const idleApi = { sessions: unused, streams: unused, connections: unused }
const names = (length: number) => Array.from({ length }, (_, at) => `n${at + 1}`)
const ofNode = (change: Partial<NodeStatus>): Sources => [nodeStatus(change), idleApi]
const ofStore = (change: Partial<StoreStatus>) => ofNode({ store: { ...store, ...change } })
const ofApi = (kind: keyof ApiUsage, used: number): Sources => [
  nodeStatus(),
  { ...idleApi, [kind]: { ...unused, used } },
]
const ofMachine = (kind: string) => (used: number) => {
  const usage = { queues: 0, outboxJobs: 0, outboxBytes: 0, stateBytes: 0, entries: 0, [kind]: used }
  return ofNode({ members: [member('n1', { report: report({ instance: { ...instance, usage } }) })] })
}
const ofJob = (entries: number, bytes: number) =>
  ofStore({ largestMeta: { entries: { queue: 'q', used: entries }, bytes: { queue: 'q', used: bytes } } })
const problemsOf = ([status, api]: Sources) => storeProblems(status, settings.heapLimitBytes, api)

const cases: Record<string, readonly [max: number, at: (used: number) => Sources]> = {
  queues: [1000, (used) => ofStore({ queues: names(used - 5).map((name) => queue(name, {})), namedQueues: 5 })],
  schedules: [10_000, (count) => ofStore({ schedules: { ...store.schedules, count } })],
  sessions: [20_000, (sessions) => ofStore({ sessions })],
  locks: [200_000, (used) => ofStore({ locks: { held: used - 5, awaited: 5 } })],
  members: [200, (used) => ofNode({ members: [...names(used).map((id) => member(id)), member('x', { lostAtMs: 1 })] })],
  'job-meta-entries': [100_000, (used) => ofJob(used, 1)],
  'job-meta-bytes': [2 ** 24, (used) => ofJob(1, used)],
  'node-sessions': [100, (used) => ofApi('sessions', used)],
  'node-streams': [100, (used) => ofApi('streams', used)],
  'node-connections': [100, (used) => ofApi('connections', used)],
  'machine-queues': [1000, ofMachine('queues')],
  'machine-outbox-jobs': [100_000, ofMachine('outboxJobs')],
  'machine-outbox-bytes': [2 ** 26, ofMachine('outboxBytes')],
  'machine-state-bytes': [500_000_000, ofMachine('stateBytes')],
  'machine-entries': [8_000_000, ofMachine('entries')],
}

for (const name of new Set([...Object.keys(cases), ...watchedLimits.map(({ name }) => name)])) {
  test(`the limit ${name} warns from nine tenths on, and has metrics`, async () => {
    const [max, at] = cases[name] ?? assert.fail('Add a case for this limit')
    const near = Math.ceil(0.9 * max)
    const found = [near - 1, near, max].map((used) => problemsOf(at(used)).map(({ name }) => name))
    assert.deepEqual(found, [[], ['limit-near'], ['limit-reached']])
    const [status, api] = at(near)
    const node = () => ({ status: () => status, counters: () => counters })
    const { body } = await createMetrics({ node, apiUsage: () => api, problems: () => [], version: '0' }).render()
    assert.ok(body.includes(`raft_sidecar_limit_used{limit="${name}"} ${near}\n`))
    assert.ok(body.includes(`raft_sidecar_limit_max{limit="${name}"} ${max}\n`))
  })
}

test('two limits are one problem with both remedies', () => {
  const [problem] = problemsOf(ofStore({ sessions: 19_000, locks: { held: 190_000, awaited: 0 } }))
  assert.match(problem?.what ?? '', /19000 of at most 20000 sessions\. .* 190000 of at most 200000 held/)
  assert.match(problem?.next ?? '', /raft-sidecar sessions.*raft-sidecar locks/)
})

test('idempotency keys raise a warning only when they are kept for less than an hour', () => {
  const at = (shortKeyWindowMs: number) => problemsOf(ofStore({ shortKeyWindowMs })).map(({ name }) => name)
  assert.deepEqual([23 * 3_600_000, 3_600_000, 3_599_999].map(at), [[], [], ['key-window-short']])
})
