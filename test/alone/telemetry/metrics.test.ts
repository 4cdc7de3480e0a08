// A scrape returns the current state of the node and the totals of its events, in the text format of Prometheus.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { LostLeader } from '../../../src/server/raft/work.ts'
import { Activity } from '../../../src/server/telemetry/activity.ts'
import { createMetrics, type Metrics } from '../../../src/server/telemetry/metrics.ts'
import { listener, nodeStatus, setAside, troubledFleet, withInstances } from '../../tools/statuses.ts'
import { counters, status } from '../../tools/telemetry/fake-node.ts'
import { lint, parseExposition } from './exposition.ts'

function metricsOf(current = () => status): Metrics {
  return createMetrics({
    node: () => ({ status: current, counters: () => counters }),
    problems: () => [],
    version: '0.1.0',
  })
}

async function values(metrics: Metrics): Promise<ReadonlyMap<string, number>> {
  const samples = parseExposition((await metrics.render()).body).flatMap((family) => family.samples)
  return new Map(samples.map(({ name, labels, value }) => [[name, ...Object.values(labels)].join(' '), value]))
}

it('the metrics and the samples show how far a listener is', async () => {
  const behind = nodeStatus({ application: null, listener: { ...listener, deliveredIndex: 30, lagMs: 2500 } })
  const found = await values(metricsOf(() => behind))
  assert.equal(found.get('raft_sidecar_application_index'), 30)
  assert.equal(found.get('raft_sidecar_application_lag_seconds'), 2.5)
  const activity = new Activity()
  activity.sample(behind)
  activity.sample({ ...behind, commitIndex: 30 })
  assert.deepEqual(
    activity.view().samples.map(({ applicationLagMs }) => applicationLagMs),
    [2500, 0],
  )
})

describe('metrics', () => {
  const expected: readonly (readonly [string, number])[] = [
    ['raft_sidecar_term', 3],
    ['raft_sidecar_role leader', 1],
    ['raft_sidecar_role follower', 0],
    ['raft_sidecar_holds_quorum', 1],
    ['raft_sidecar_commit_index', 41],
    ['raft_sidecar_store_index', 41],
    ['raft_sidecar_application_index', 40],
    ['raft_sidecar_application_lag_seconds', 1.5],
    ['raft_sidecar_member_clock_ahead_seconds n1', 0.25],
    ['raft_sidecar_first_index', 1],
    ['raft_sidecar_store_keys', 12],
    ['raft_sidecar_store_bytes', 4096],
    ['raft_sidecar_store_limit_bytes', 1024 ** 3],
    ['raft_sidecar_sessions', 4],
    ['raft_sidecar_locks_held', 1],
    ['raft_sidecar_locks_awaited', 2],
    ['raft_sidecar_queue_jobs mails waiting', 17],
    ['raft_sidecar_queue_jobs mails failed', 3],
    ['raft_sidecar_queue_oldest_waiting_seconds mails', 252],
    ['raft_sidecar_queue_stuck mails no-workers', 1],
    ['raft_sidecar_queue_workers bills', 2],
    ['raft_sidecar_queue_bytes mails waiting', 5100],
    ['raft_sidecar_queue_bytes mails kept-id', 920],
    ['raft_sidecar_queue_kept_ids mails', 10],
    ['raft_sidecar_store_keys_bytes', 4096],
    ['raft_sidecar_store_schedules_bytes', 0],
    ['raft_sidecar_idempotency_window_seconds', 86_400],
    ['raft_sidecar_queue_paused bills', 1],
    ['raft_sidecar_last_index', 42],
    ['raft_sidecar_durable_index', 42],
    ['raft_sidecar_snapshot_bytes', 4096],
    ['raft_sidecar_proposals_pending', 2],
    ['raft_sidecar_disk_free_bytes', 12 * 1024 ** 3],
    ['raft_sidecar_disk_size_bytes', 40 * 1024 ** 3],
    ['raft_sidecar_member_reachable n2', 1],
    ['raft_sidecar_member_reachable n3', 0],
    ['raft_sidecar_member_lag_entries n3', 40],
    ['raft_sidecar_proposals_total applied', 7],
    ['raft_sidecar_proposals_total committed', 2],
    ['raft_sidecar_proposals_total too-many-proposals', 3],
    [`raft_sidecar_build_info 0.1.0 ${process.version}`, 1],
  ]
  it('a scrape does not add to the totals of a queue, and a queue that is gone leaves the metrics', async () => {
    let current = status
    const metrics = metricsOf(() => current)
    await metrics.render()
    assert.equal((await values(metrics)).get('raft_sidecar_queue_events_total mails done'), 70)
    current = { ...status, store: { ...status.store, queues: [] } }
    assert.doesNotMatch((await metrics.render()).body, /mails/)
  })

  it('the metrics show the state of the node', async () => {
    const shown = await values(metricsOf())
    for (const [name, value] of expected) assert.equal(shown.get(name), value, name)
  })

  it('the metrics show the versions of the application, and whether this instance is set aside', async () => {
    for (const [member, isSetAside] of [
      ['n1', 1],
      ['n3', 0],
    ] as const) {
      const instances = withInstances({ n1: { knownVersion: 3 } }, { version: 2, findings: [setAside(member)] })
      const shown = await values(metricsOf(() => nodeStatus(instances)))
      assert.deepEqual(
        ['version', 'known_version', 'set_aside', 'shared_index'].map((name) =>
          shown.get(`raft_sidecar_application_${name}`),
        ),
        [2, 3, isSetAside, 40],
      )
    }
  })

  it('a difference stays counted after its finding has ended', async () => {
    const metrics = metricsOf()
    for (const outcome of ['different', 'equal', 'failed', 'replay-differs', 'different'] as const)
      metrics.observe({ type: 'instancesCompared', outcome, index: 7, sentence: '' })
    const name = 'raft_sidecar_application_differences_total'
    assert.deepEqual(
      [...(await values(metrics))].filter(([series]) => series.startsWith(name)),
      [
        [`${name} different`, 2],
        [`${name} may-differ`, 0],
        [`${name} replay-differs`, 1],
      ],
    )
  })

  it('a node without an application has no metrics of versions or differences', async () => {
    const { body } = await metricsOf(() => nodeStatus()).render()
    assert.doesNotMatch(body, /application_(version|known_version|set_aside|shared_index|differences)/)
  })

  it('every node counts the members, and only the leader has series for those that stand by', async () => {
    const follower = await values(metricsOf(() => nodeStatus({ members: troubledFleet })))
    const counts = [
      'members voter',
      'members standby',
      'members joining',
      'members_lost',
      'max_voters',
      'voters_reachable',
    ]
    assert.deepEqual(
      counts.map((name) => follower.get(`raft_sidecar_${name}`)),
      [5, 37, 0, 8, 5, 5],
    )
    assert.deepEqual(
      [...follower.keys()].filter((series) => / w\d+$/.test(series)),
      [],
    )
    assert.equal(follower.get('raft_sidecar_member_reachable n5'), 1)
    const leader = await values(metricsOf(() => ({ ...status, members: troubledFleet })))
    const series = ['reachable w6', 'lag_entries w6', 'reachable w50', 'lag_entries w50']
    assert.deepEqual(
      series.map((name) => leader.get(`raft_sidecar_member_${name}`)),
      [1, 0, 0, undefined],
    )
  })

  it('each scrape reads the status of the node once', async () => {
    let term = 0
    const metrics = metricsOf(() => ({ ...status, term: ++term }))
    assert.equal((await values(metrics)).get('raft_sidecar_term'), 1)
    assert.equal((await values(metrics)).get('raft_sidecar_term'), 2)
    assert.equal(
      (await values(metrics)).get('raft_sidecar_proposals_total applied'),
      7,
      'a scrape does not add the totals again',
    )
  })

  it('the lag of members is removed when the node is no longer the leader', async () => {
    let current = status
    const metrics = metricsOf(() => current)
    await metrics.render()
    current = { ...status, role: 'follower', members: status.members.map((member) => ({ ...member, lag: null })) }
    const shown = await values(metrics)
    assert.equal(shown.has('raft_sidecar_member_lag_entries n3'), false)
    assert.equal(shown.get('raft_sidecar_role leader'), 0)
  })

  it('a new leader or term counts as a leader change with its reason, and the loss of a leader does not', async () => {
    const metrics = metricsOf()
    const disconnected = { id: 'n1', reason: 'disconnected' } as const
    const seen: readonly (readonly [string | null, number, LostLeader | null])[] = [
      ['n1', 1, null],
      [null, 1, disconnected],
      ['n1', 1, disconnected],
      ['n2', 2, disconnected],
      ['n2', 3, { id: 'n2', reason: 'no-quorum' }],
      [null, 4, { id: 'n2', reason: 'silent' }],
    ]
    for (const [leader, term, lost] of seen) metrics.observe({ type: 'leader', leader, term, lost })
    const shown = await values(metrics)
    const changes = ['start', 'disconnected', 'no-quorum', 'silent', 'transferred'].map((reason) =>
      shown.get(`raft_sidecar_leader_changes_total ${reason}`),
    )
    assert.deepEqual(changes, [1, 1, 1, 0, 0])
  })

  it('the metrics measure writes and commits in seconds, and count their entries and commands', async () => {
    const metrics = metricsOf()
    metrics.observe({ type: 'saved', durationMs: 0.2, entries: 5 })
    metrics.observe({ type: 'saved', durationMs: 30, entries: 1 })
    metrics.observe({ type: 'committed', proposals: 4, latencyMs: 0.6 })
    metrics.observe({ type: 'applied', commands: 6 })
    metrics.observe({ type: 'answered', outcome: 'failed', durationMs: 2_000 })
    metrics.observe({ type: 'read', outcome: 'confirmed', durationMs: 2 })
    const file = { lastIncluded: { index: 41, term: 3 }, sizeBytes: 4096, checksum: 1 }
    metrics.observe({ type: 'snapshotTaken', file, durationMs: 20 })
    metrics.observe({ type: 'snapshotSent', to: 'n2', file, durationMs: 20 })
    metrics.observe({ type: 'snapshotInstalled', from: 'n2', file })
    const shown = await values(metrics)
    assert.equal(shown.get('raft_sidecar_sync_duration_seconds_count'), 2)
    assert.equal(shown.get('raft_sidecar_sync_duration_seconds_bucket 0.00025'), 1)
    assert.equal(shown.get('raft_sidecar_sync_duration_seconds_bucket 0.05'), 2)
    assert.equal(shown.get('raft_sidecar_commit_duration_seconds_count'), 1)
    assert.equal(shown.get('raft_sidecar_commit_duration_seconds_bucket 0.001'), 1)
    assert.equal(shown.get('raft_sidecar_application_request_duration_seconds_count failed'), 1)
    assert.equal(shown.get('raft_sidecar_application_request_duration_seconds_count applied'), 0)
    assert.equal(shown.get('raft_sidecar_read_duration_seconds_sum confirmed'), 0.002)
    assert.equal(shown.get('raft_sidecar_commands_applied_total'), 6)
    assert.equal(shown.get('raft_sidecar_snapshot_duration_seconds_bucket 0.025'), 1)
    assert.equal(shown.get('raft_sidecar_snapshots_sent_total'), 1)
    assert.equal(shown.get('raft_sidecar_snapshots_installed_total'), 1)
  })

  it('the metrics have the text format of Prometheus, with help, type and conventional names', async () => {
    const metrics = metricsOf()
    const { contentType, body } = await metrics.render()
    assert.match(contentType, /^text\/plain; version=0\.0\.4/)
    const families = parseExposition(body)
    assert.ok(families.some((family) => family.name === 'process_resident_memory_bytes'))
    assert.deepEqual(lint(families.filter((family) => family.name.startsWith('raft_sidecar_'))), [])
  })

  it('the metrics of two nodes in one process are separate', async () => {
    const [one, other] = [metricsOf(), metricsOf()]
    one.observe({ type: 'applied', commands: 6 })
    assert.equal((await values(other)).get('raft_sidecar_commands_applied_total'), 0)
  })
})

it('the events of workflows count for queues that exist, without those of a replayed log', async () => {
  const metrics = metricsOf()
  const timestampMs = Date.now()
  const late = { type: 'workflow', queue: 'mails', event: 'message-late', timestampMs } as const
  for (const event of [late, late, { ...late, timestampMs: 1 }, { ...late, queue: 'gone' }]) metrics.observe(event)
  const name = 'raft_sidecar_queue_workflow_events_total'
  const found = await values(metrics)
  assert.deepEqual(
    ['mails message-late', 'mails wait-timed-out', 'bills message-late', 'gone message-late'].map((labels) =>
      found.get(`${name} ${labels}`),
    ),
    [2, 0, undefined, undefined],
  )
})

describe('lint of the metrics', () => {
  const bad: readonly (readonly [string, string])[] = [
    [
      '# HELP a_total x\n# TYPE a_total gauge\na_total 1',
      'a_total is a gauge: every counter ends with _total, and no other metric does',
    ],
    ['# HELP a x\n# TYPE a counter\na 1', 'a is a counter: every counter ends with _total, and no other metric does'],
    ['# HELP a_ms x\n# TYPE a_ms gauge\na_ms 1', 'a_ms is not in a base unit'],
    ['# HELP aB x\n# TYPE aB gauge\naB 1', 'aB is not in snake case'],
    ['# HELP a x\na 1', 'a has no type'],
  ]
  for (const [text, complaint] of bad) {
    it(`the lint reports that ${complaint}`, () => assert.deepEqual(lint(parseExposition(text)), [complaint]))
  }

  it('the parser refuses a sample without HELP', () => {
    assert.throws(() => parseExposition('a 1'), /not a sample of its family: a 1/)
    assert.throws(() => parseExposition('# TYPE a gauge\na 1'), /TYPE without HELP/)
  })
})
