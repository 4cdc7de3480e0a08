// What the status says about groups with limits, unique keys, sleeps, children and the limits of a queue.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeQueues } from '../../../../../../src/server/node/services/jobs/queue-status.ts'
import { DueTimes } from '../../../../../../src/server/node/services/schedules/due-times.ts'
import { ScheduleWatch } from '../../../../../../src/server/node/services/schedules/schedule-watch.ts'
import { findProblems, sentencesOf } from '../../../../../../src/server/node/status/diagnosis.ts'
import { diagnoseQueue } from '../../../../../../src/server/node/status/queue-diagnosis.ts'
import type { AddJob } from '../../../../../../src/server/store/commands/job-changes.ts'
import type { SomeQueueSettings } from '../../../../../../src/server/store/jobs/settings.ts'
import { storeMetrics } from '../../../../../../src/server/telemetry/store-metrics.ts'
import { nodeStatus, settings, store } from '../../../../../tools/statuses.ts'
import { type DrivenStore, hourMs, newest } from '../../../../../tools/store/driven-store.ts'

const minuteMs = 60_000

function working(slots: number, changed: SomeQueueSettings = {}): DrivenStore {
  const kit = newest('s')
  kit.configure({ maxRunMs: 100 * hourMs, ...changed })
  kit.work('s', slots)
  return kit
}

function storeOf({ store: { queues, sessions, schedules }, timestampMs }: DrivenStore) {
  return {
    ...store,
    queues: describeQueues(queues, sessions, { unixMs: timestampMs, beginningIndex: 0 }),
    schedules: new ScheduleWatch(new DueTimes()).describe(schedules, 0, timestampMs),
  }
}

/** The wait reason of the first queue, and all problems. */
function said(kit: DrivenStore): string {
  const status = nodeStatus({ store: storeOf(kit) })
  const problems = findProblems(status, settings).map((problem) => `${problem.name}: ${sentencesOf(problem)}`)
  assert.doesNotMatch(JSON.stringify(status), /secret/)
  return [String(status.store.queues[0]?.waitReason), ...problems].join(' ')
}

function problemOf({ store, timestampMs }: DrivenStore, name: string) {
  const queue = store.queues.get(name) ?? assert.fail()
  return diagnoseQueue(store, queue, { unixMs: timestampMs, beginningIndex: 0 }).problems[0] ?? assert.fail()
}

function assertNoRetry(kit: DrivenStore, queue: string, reason: RegExp): void {
  const { next, remedies } = problemOf(kit, queue)
  assert.match(String(next), reason)
  assert.doesNotMatch(String(next), /raft-sidecar retry/)
  assert.deepEqual(remedies, [{ action: 'show-jobs', queue, state: 'failed' }])
}

function addMany(kit: DrivenStore, count: number, group: string): void {
  for (let n = 1; n <= count; n++) kit.add(`${group}${n}`, { group: `secret-${group}` })
}

test('a group at its groupConcurrency is stuck after a minute, and a failing job does not block it', () => {
  const kit = working(9, { groupConcurrency: 2 })
  addMany(kit, 4, 'a')
  kit.finish('a1', 'failed', { retryInMs: hourMs })
  assert.equal(said(kit), 'group-concurrency')
  kit.pass(minuteMs)
  assert.match(said(kit), /^group-concurrency queue-behind: [^:]*groupConcurrency allows/)
})

test('the backlog of a group with a rate is stuck only when its running job takes long', () => {
  const kit = working(9, { groupRate: { jobs: 1, perMs: hourMs } })
  addMany(kit, 3, 'a')
  kit.finish('a1')
  kit.pass(hourMs - 1)
  assert.equal(said(kit), 'group-rate')
  kit.pass(1)
  assert.equal(said(kit), 'group-order')
  kit.pass(minuteMs)
  assert.match(said(kit), /^group-order queue-behind/)
})

test('many jobs that wait for the rate of their group do not hide that the only slot hangs', () => {
  const kit = working(1, { groupRate: { jobs: 1, perMs: hourMs } })
  addMany(kit, 50, 'a')
  kit.finish('a1')
  for (const id of ['hangs', 'waits']) kit.add(id)
  assert.equal(said(kit), 'group-rate')
  kit.pass(minuteMs)
  assert.match(said(kit), /^slots-busy queue-behind/)
})

test('groups that take turns are not stuck while jobs start', () => {
  const kit = working(1, { fair: true })
  for (const group of ['a', 'b', 'c']) addMany(kit, 5, group)
  const reasons = new Set<string>()
  for (let turn = 0; turn < 7; turn++) {
    kit.pass(minuteMs - 1)
    reasons.add(said(kit))
    kit.finish(kit.ids('running')[0] as string)
  }
  assert.deepEqual([...reasons].sort(), ['fair-turns', 'group-order'])
  kit.pass(minuteMs)
  assert.match(said(kit), /queue-behind/)
})

test('a job that sleeps after failures is not failing, and its successor is stuck only behind a long run', () => {
  const kit = working(9)
  kit.add('holder', { unique: 'secret' })
  for (const retryInMs of [0, 0, 0]) kit.finish('holder', 'failed', { retryInMs })
  assert.match(said(kit), /jobs-failing/)
  kit.add('successor', { unique: 'secret' })
  kit.finish('holder', 'snoozed', { retryInMs: hourMs, leavesGroup: true })
  kit.pass(hourMs - 1)
  assert.equal(said(kit), 'unique-key')
  kit.pass(1)
  assert.equal(said(kit), 'unique-key')
  kit.pass(minuteMs)
  assert.match(said(kit), /^unique-key queue-behind: .*their unique key/)
})

test('the status names the queue without workers that keeps a parent blocked', () => {
  const kit = working(1)
  kit.add('secret')
  const parent = { queue: 'q', id: 'secret', token: kit.job('secret').runs.token, step: 'secret', position: 0 }
  kit.add(undefined, { queue: 'parts', parent })
  kit.finish('secret', 'blocked')
  assert.match(said(kit), /queue parts, but no worker takes them\. Blocked jobs of q wait for children among them/)
  assert.equal(storeOf(kit).queues[1]?.childrenStuckIn, 'parts')
  assert.match(storeMetrics(storeOf(kit)), /queue_jobs\{queue="q",state="blocked"\} 1\n/)
  kit.run({ op: 'work', queue: 'parts', session: 's', slots: 1 })
  assert.equal(said(kit), 'null')
})

test('the advice for a failed child names the retry of its parent, until that no longer needs it', () => {
  const kit = working(1)
  kit.add('secret')
  const parent = { queue: 'q', id: 'secret', token: kit.job('secret').runs.token, step: 'secret', position: 0 }
  kit.run({ op: 'configure', queue: 'parts', settings: { attempts: 1 } })
  kit.run({ op: 'work', queue: 'parts', session: 's', slots: 1 })
  const id = kit.add(undefined, { queue: 'parts', parent })
  const token = kit.index
  kit.finish('secret', 'blocked')
  kit.transact([{ op: 'finish', queue: 'parts', id, token, outcome: 'failed' }])
  const remedies = () => findProblems(nodeStatus({ store: storeOf(kit) }), settings).flatMap((each) => each.remedies)
  assert.doesNotMatch(said(kit), /raft-sidecar retry q/, 'The parent still runs')
  assert.deepEqual(
    remedies().map((remedy) => remedy?.queue),
    ['parts', 'parts'],
  )
  kit.configure({ attempts: 1 })
  kit.finish('secret', 'failed')
  assert.match(String(problemOf(kit, 'parts').next), /retry their parents.*`raft-sidecar retry q --all`/)
  assert.doesNotMatch(String(problemOf(kit, 'parts').next), /retry parts/)
  assert.doesNotMatch(said(kit), /retry \w+ ID/)
  assert.deepEqual(problemOf(kit, 'parts').remedies?.at(-1), { action: 'retry-failed', queue: 'q' })
  kit.run({ op: 'retry-job', queue: 'q', id: 'secret' })
  kit.pass(minuteMs)
  kit.finish('secret')
  assert.equal(said(kit), 'null')
})

/** The job `id` of `q` gets a child in `parts`, which fails. The parent then runs again. */
function failChild(kit: DrivenStore, id: string, child: Partial<AddJob> = {}): void {
  kit.run({ op: 'configure', queue: 'parts', settings: { attempts: 1 } })
  kit.run({ op: 'work', queue: 'parts', session: 's', slots: 1 })
  kit.add(id)
  const parent = { queue: 'q', id, token: kit.job(id).runs.token, step: 'ship', position: 0 }
  const childId = kit.add(undefined, { queue: 'parts', parent, ...child })
  const token = kit.index
  kit.finish(id, 'blocked')
  kit.transact([{ op: 'finish', queue: 'parts', id: childId, token, outcome: 'failed' }])
}

test('failed children of done or cancelled parents cause no warning, and hide no other failure', () => {
  const kit = working(1)
  for (let n = 0; n < 50; n++) {
    failChild(kit, `a${n}`)
    if (n % 2 === 0) kit.finish(`a${n}`)
    else kit.run({ op: 'remove-job', queue: 'q', id: `a${n}` })
    kit.pass(minuteMs)
  }
  assert.equal(said(kit), 'null')
  assert.match(storeMetrics(storeOf(kit)), /^raft_sidecar_queue_ignored_failed_jobs\{queue="parts"\} 50$/m)
  failChild(kit, 'open')
  assert.match(said(kit), /parts has 1 failed job, and 50 more whose parent has ended\..*until its parent in q is done/)
})

test('the status advises no retry if onFailure has added a job for each failure, also after the setting is removed', () => {
  const kit = working(1, { attempts: 1, onFailure: { queue: 'refunds' } })
  failChild(kit, 'a')
  kit.finish('a', 'failed')
  kit.configure({ onFailure: null })
  for (const name of ['q', 'parts']) assertNoRetry(kit, name, /No job of \w+ can be retried safely/)
  fail(kit, 'b')
  assert.match(String(problemOf(kit, 'q').next), /`raft-sidecar retry q --all`/)
  assert.doesNotMatch(String(problemOf(kit, 'q').next), / ID`/)
})

function fail(kit: DrivenStore, id: string, job: Partial<AddJob> = {}): void {
  kit.pass(minuteMs)
  kit.add(id, job)
  kit.finish(id, 'failed')
  kit.pass(minuteMs)
}

test('the status says when it has not read all failures, and then advises only a retry that checks each job', () => {
  const kit = working(1, { attempts: 1 })
  const refunded = { settings: { onFailure: { queue: 'refunds' } } }
  for (let n = 0; n < 40; n++) fail(kit, `a${n}`, refunded)
  assertNoRetry(kit, 'q', /No job of \w+ can be retried safely/)
  fail(kit, 'one more', refunded)
  assertNoRetry(kit, 'q', /cannot tell.*`raft-sidecar jobs q --state failed --no-retry-risk`/)

  const hidden = working(1, { attempts: 1 })
  for (let n = 0; n <= 40; n++) fail(hidden, `a${n}`, n === 20 ? refunded : {})
  assert.match(String(problemOf(hidden, 'q').next), /`raft-sidecar retry q --all`/)
})

test('the status advises no retry of a job whose unique key is in use', () => {
  const kit = working(1, { attempts: 1 })
  fail(kit, 'a', { unique: 'key' })
  kit.add('b', { unique: 'key', delayMs: hourMs })
  assertNoRetry(kit, 'q', /unique key is in use/)
})

test('the failed child of a job that the failure of its own parent has cancelled causes no warning', () => {
  const kit = working(1, { attempts: 1, onFailure: { queue: 'refunds' } })
  const childOf = (queue: string, id: string, token: number) => ({ queue, id, token, step: 'ship', position: 0 })
  for (const queue of ['boxes', 'parts']) {
    kit.run({ op: 'configure', queue, settings: { attempts: 1 } })
    kit.run({ op: 'work', queue, session: 's', slots: 1 })
  }
  kit.add('a')
  const box = kit.add(undefined, { queue: 'boxes', parent: childOf('q', 'a', kit.index) })
  const part = kit.add(undefined, { queue: 'parts', parent: childOf('boxes', box, kit.index) })
  kit.transact([{ op: 'finish', queue: 'parts', id: part, token: kit.index, outcome: 'failed' }])
  assert.match(said(kit), /parts has 1 failed job/)
  kit.finish('a', 'failed')
  assert.equal(kit.store.queues.get('boxes')?.jobs.get(box)?.state, 'cancelled')
  assert.match(said(kit), /q has 1 failed job.*No job of \w+ can be retried safely/)
  assert.doesNotMatch(said(kit), /parts/)
})

test('the status advises no retry of a parent if onFailure has added a job for its child', () => {
  const kit = working(1, { attempts: 1 })
  failChild(kit, 'a', { settings: { onFailure: { queue: 'refunds' } } })
  kit.finish('a', 'failed')
  for (const name of ['q', 'parts']) assertNoRetry(kit, name, /No job of \w+ can be retried safely/)
  assert.deepEqual(
    storeOf(kit).queues.flatMap(({ failureJobs }) => failureJobs ?? []),
    ['of-children', 'of-children'],
  )
})

test('a queue is full exactly when it refuses a job like its others, and a schedule that it holds back says so', () => {
  for (const [limit, value] of Object.entries({ maxWaiting: 3, maxBytes: 5000 })) {
    const kit = working(1, { [limit]: value })
    const job = { op: 'add', queue: 'q', json: `"${'x'.repeat(1000)}"`, delayMs: hourMs } as const
    for (let isFull = false; !isFull;) {
      isFull = said(kit).includes(`queue-full: The queue q is at its ${limit}`)
      assert.equal('code' in kit.transact([job]), isFull)
    }
    assert.match(storeMetrics(storeOf(kit)), new RegExp(`queue_full\\{queue="q",limit="${limit}"\\} 1\n`))
    const timing = { kind: 'every', everyMs: minuteMs } as const
    kit.run({ op: 'schedule', name: 'n', timing, missed: 'run-once', job: { queue: 'q' }, json: '1' })
    kit.pass(3 * minuteMs)
    assert.match(said(kit), new RegExp(`overdue, because the queue q is at its ${limit}\\.`))
  }
})

test('a queue that is being deleted has no problem', () => {
  const kit = working(1)
  for (let n = 0; n < 2500; n++) kit.add()
  kit.pass(hourMs)
  kit.run({ op: 'delete-queue', queue: 'q' })
  assert.equal(said(kit), 'being-deleted')
})

test('the bytes of a queue add up to the size of the store, with the kept data', () => {
  const kit = working(5)
  for (const id of ['done', 'failed', 'snoozed', 'blocked', 'running', 'ü'])
    kit.add(id, { name: 'größe', unique: id, meta: [['progress', '1']] })
  kit.finish('done')
  kit.finish('failed', 'failed', { retryInMs: null, error: 'no', stack: 'here' })
  kit.finish('snoozed', 'snoozed', { retryInMs: hourMs })
  kit.finish('blocked', 'blocked')
  const samples = [...storeMetrics(storeOf(kit)).matchAll(/queue_bytes\{.*state="(.*)"\} (\d+)/g)]
  assert.ok(samples.some(([, state, bytes]) => state === 'kept-data' && Number(bytes) > 0))
  assert.equal(
    samples.reduce((sum, [, , bytes]) => sum + Number(bytes), 0),
    kit.store.sizeBytes,
  )
})

test('jobs that wait for days are no problem, also for their group, their unique key and a queue without workers', () => {
  const kit = working(9)
  for (const kind of ['message', 'sleep'] as const) {
    kit.add(kind, { group: 'secret', unique: `secret-${kind}` })
    for (let attempt = 0; attempt < 3; attempt++) kit.finish(kind, 'failed', { retryInMs: 0 })
    kit.finish(kind, 'snoozed', { waits: [{ kind, name: 'secret', durationMs: 90 * hourMs }] })
  }
  kit.work('s', 0)
  kit.pass(72 * hourMs)
  assert.equal(said(kit), 'null')
  kit.work('s', 1)
  kit.add('successor', { unique: 'secret-message' })
  kit.pass(hourMs)
  assert.equal(said(kit), 'unique-key')
})

test('a step that has failed three times is a problem among many waiting jobs, until it has passed', () => {
  const kit = working(1)
  for (let n = 0; n < 30; n++)
    kit.finish(kit.add(`waits${n}`), 'snoozed', { waits: [{ kind: 'message', name: 'paid', durationMs: 9 * hourMs }] })
  kit.add('a')
  const fail = (attempts: number, durationMs: number) =>
    kit.finish('a', 'snoozed', {
      meta: [['step#secret', JSON.stringify({ attempts, error: { message: 'secret' } })]],
      waits: [{ kind: 'backoff', name: 'secret', durationMs }],
    })
  fail(2, minuteMs)
  assert.equal(said(kit), 'null')
  kit.pass(minuteMs)
  fail(3, 10 * hourMs)
  assert.match(said(kit), /^null jobs-failing: .*one of its steps.*run-now q ID/)
  kit.transact([{ op: 'update-job', queue: 'q', id: 'a', delayMs: 0 }])
  assert.equal(kit.job('a').state, 'running')
  assert.match(said(kit), /^null jobs-failing/)
  kit.finish('a', 'snoozed', { meta: [['step#secret', null]], waits: [{ kind: 'sleep', name: 's', durationMs: 1 }] })
  assert.equal(said(kit), 'null')
})

test('a held job is a problem also during its short runs, and no longer during a long one', () => {
  const kit = working(1)
  kit.add('secret')
  kit.finish('secret', 'snoozed', { retryInMs: minuteMs, held: { reason: 'secret', step: 'ship' } })
  for (const state of ['delayed', 'running']) {
    assert.equal(kit.job('secret').state, state)
    assert.match(
      said(kit),
      /^null jobs-held: The queue q has 1 held job.* held at "ship".*corrected handler.* 30 seconds.*jobs q --held`/,
    )
    assert.match(storeMetrics(storeOf(kit)), /^raft_sidecar_queue_held_jobs\{queue="q"\} 1$/m)
    kit.pass(minuteMs)
  }
  assert.equal(said(kit), 'null')
})

test('a job that is given back for a newer worker is a problem only when that goes on for five minutes', () => {
  const kit = working(1)
  kit.add('a')
  for (let minutes = 0; minutes <= 5; minutes++) {
    assert.equal(said(kit), 'null')
    kit.finish('a', 'snoozed', { retryInMs: minuteMs, held: { reason: '', forNewerWorker: true } })
    kit.pass(minuteMs)
  }
  assert.match(said(kit), /^null jobs-held: .*higher version/)
})

test('unread messages have their own warning, which ends with a worker, a pause or their jobs', () => {
  const queue = 'raft-sidecar.unread'
  const ends: readonly ((kit: DrivenStore) => unknown)[] = [
    (kit) => kit.run({ op: 'work', queue, session: 's', slots: 1 }),
    (kit) => kit.run({ op: 'configure', queue, settings: { paused: true } }),
    (kit) => kit.run({ op: 'remove-jobs', queue, state: 'waiting', count: 1 }),
  ]
  for (const end of ends) {
    const kit = working(1)
    kit.transact([{ op: 'send', queue: 'q', id: kit.add('secret'), name: 'paid', json: '"secret"' }])
    kit.finish('secret')
    kit.pass(hourMs)
    assert.match(said(kit), /^no-workers messages-unread: The queue raft-sidecar\.unread keeps 1 message that/)
    assert.doesNotMatch(said(kit), /queue-without-workers|raft-sidecar (work|cancel|delete)/)
    assert.deepEqual(problemOf(kit, queue).remedies, [{ action: 'show-jobs', queue, state: 'waiting' }])
    assert.doesNotMatch(storeMetrics(storeOf(kit)), /reason="no-workers"/)
    end(kit)
    assert.match(said(kit), /^(null|no-workers)$/)
  }
})

test('one status reads a bounded amount of meta, and the next one continues', () => {
  const kit = newest('s')
  for (const queue of ['a', 'b', 'c']) {
    kit.run({ op: 'work', queue, session: 's', slots: 1 })
    kit.add('a', { queue })
    const json = JSON.stringify({ attempts: 3, error: { message: 'x'.repeat(900_000) } })
    for (let step = 0; step < 10; step++)
      kit.transact([{ op: 'update-job', queue, id: 'a', meta: [[`step#${step}`, json]] }])
  }
  const failing = () => storeOf(kit).queues.filter(({ isFailing }) => isFailing).length
  assert.deepEqual([failing(), failing(), failing()], [2, 3, 3])
})
