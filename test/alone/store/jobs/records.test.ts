// The record of a job, its own settings, transactions that test and change it, and the room of a queue.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { addedMsOf, jobVersion, noDetails } from '../../../../src/server/store/jobs/job.ts'
import { DrivenStore, hourMs, newest, refused, set } from '../../../tools/store/driven-store.ts'

const a = { queue: 'q', id: 'a' }

function working(): DrivenStore {
  const kit = newest('s')
  kit.work('s', 9)
  return kit
}

function codeOf(kit: DrivenStore, ...changes: readonly TransactionChange[]): string {
  const result = kit.transact(changes)
  return 'code' in result ? result.code : 'accepted'
}

function metaOf(kit: DrivenStore, id: string) {
  return Object.fromEntries(kit.job(id).details.meta?.entries ?? [])
}

test('every job knows when it was added, and a plain waiting one needs no details for that', () => {
  const kit = newest()
  kit.run({ op: 'open-session', session: 's', member: 'n1', run: 1, beginning: 0, label: 'web-1' })
  const { timestampMs } = kit
  const ids = [kit.add(), kit.add('1-2'), kit.add(undefined, { delayMs: 5 }), kit.add('later', { delayMs: 5 })]
  assert.deepEqual(
    ids.map((id) => kit.job(id).details === noDetails),
    [true, true, true, false],
  )
  kit.pass(100)
  kit.work('s', 9)
  kit.pass(100)
  for (const id of ids) kit.finish(id)
  assert.deepEqual(new Set(ids.map((id) => addedMsOf(kit.job(id)))), new Set([timestampMs]))
  const { startedMs, endedMs, label } = kit.job('later').runs.history[0] ?? assert.fail()
  assert.deepEqual([startedMs, endedMs, label], [timestampMs + 100, timestampMs + 200, 'web-1'])
})

test('the newest done jobs keep their data, which gives way before any result', () => {
  const kit = working()
  const dataOf = (id: string) => kit.store.queues.get('q')?.jobs.keptData.of(kit.job(id))
  kit.configure({ keepData: 2 })
  for (const id of ['a', 'b', 'c']) kit.finish(kit.add(id, { json: `"${id.repeat(5000)}"` }))
  assert.deepEqual(
    ['a', 'b', 'c'].map((id) => dataOf(id)?.[1]),
    [undefined, 'b', 'c'],
  )
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  kit.pass(5000)
  assert.deepEqual([['b', 'c'].map((id) => dataOf(id)?.[1]), kit.ids('done').length], [[undefined, 'c'], 3])
})

test('a step and its changes are saved once, and only under the token of the attempt', () => {
  const kit = working()
  const { token } = kit.job(kit.add('a')).runs
  const save = (withToken: number) =>
    kit.transact(
      [
        { op: 'update-job', ...a, meta: [['step:pay', 'null']] },
        { op: 'add', queue: 'r', json: '1' },
      ],
      [
        { op: 'job', ...a, token: withToken },
        { op: 'job', ...a, lacksMeta: 'step:pay' },
      ],
    )
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  assert.deepEqual(save(token + 1), { code: 'condition-failed', at: 0 })
  assert.ok(Array.isArray(save(token)))
  assert.deepEqual(save(token), { code: 'condition-failed', at: 1 })
  assert.deepEqual([metaOf(kit, 'a'), kit.store.queues.get('r')?.jobs.size], [{ 'step:pay': 'null' }, 1])
})

test('new data clears the steps, and is refused while a handler has the old data', () => {
  const kit = working()
  kit.add('a', { meta: [['traceparent', '"t"']] })
  assert.equal(codeOf(kit, { op: 'update-job', ...a, json: '2' }), 'job-running')
  kit.finish('a', 'failed', {
    retryInMs: null,
    meta: [
      ['step:one', '1'],
      ['progress', '50'],
    ],
  })
  assert.equal(
    codeOf(kit, { op: 'update-job', ...a, json: '2', meta: [['progress', null]], retry: true, clearsSteps: true }),
    'accepted',
  )
  assert.deepEqual([kit.job('a').state, kit.job('a').json, metaOf(kit, 'a')], ['running', '2', { traceparent: '"t"' }])
  kit.finish('a')
  assert.equal(codeOf(kit, { op: 'update-job', ...a, json: '3' }), 'job-ended')
})

test('the version of a job changes with each change, and with a new job under its id', () => {
  const kit = newest('s')
  const versions = [
    () => kit.add('a', { delayMs: 1000 }),
    () => kit.transact([{ op: 'update-job', ...a, priority: 1 }]),
    () => kit.transact([{ op: 'update-job', ...a, delayMs: 0 }]),
    () => kit.work('s', 1),
    () => kit.finish('a', 'failed'),
    () => [kit.transact([{ op: 'delete-job', ...a }]), kit.add('a', { delayMs: 1000 })],
  ].map((change) => {
    change()
    return jobVersion(kit.job('a'))
  })
  assert.equal(new Set(versions).size, versions.length)
  const holds = (version?: string) => Array.isArray(kit.transact([], [{ op: 'job', ...a, state: 'delayed', version }]))
  assert.deepEqual([holds(versions[0]), holds(versions.at(-1))], [false, true])
})

test('meta has a limit, and a transaction beyond it changes nothing', () => {
  const kit = working()
  kit.add('a')
  const json = `"${'x'.repeat(limits.metaBytes / 2)}"`
  assert.equal(codeOf(kit, { op: 'update-job', ...a, meta: [['one', json]] }), 'accepted')
  assert.equal(codeOf(kit, set('k'), { op: 'update-job', ...a, meta: [['two', json]] }), 'meta-too-large')
  assert.deepEqual(kit.finish('a', 'done', { meta: [['two', json]] }), { code: 'meta-too-large', at: 0 })
  assert.deepEqual([kit.store.size, Object.keys(metaOf(kit, 'a'))], [0, ['one']])
})

test('the own settings of a job replace those of its queue', () => {
  const kit = working()
  kit.add('plain')
  kit.add('a', { settings: { attempts: 2, minBackoffMs: 20_000, maxBackoffMs: 20_000, maxRunMs: 500 } })
  for (const [ms, state] of [
    [499, 'running'],
    [1, 'delayed'],
    [19_999, 'delayed'],
    [1, 'running'],
    [500, 'failed'],
  ] as const) {
    kit.pass(ms)
    assert.deepEqual([kit.job('a').state, kit.job('plain').state], [state, 'running'])
  }
})

test('`keep` decides how long the result and a chosen id stay', () => {
  const kit = working()
  kit.finish(kit.add('a', { settings: { keepMs: 0 } }))
  assert.equal(kit.job(kit.add('a')).state, 'running')
  kit.finish(kit.add('long', { settings: { keepMs: 48 * hourMs } }))
  kit.pass(47 * hourMs)
  assert.equal(kit.job('long').state, 'done')
  kit.pass(hourMs + 1000)
  assert.equal(kit.store.queues.get('q')?.usesId('long'), false)
})

test('jobs that fail together return at different times, up to a quarter later', () => {
  const kit = working()
  const ids = Array.from({ length: 9 }, () => kit.add())
  for (const id of ids) kit.finish(id, 'failed')
  const pausesMs = ids.map((id) => kit.job(id).atMs - kit.timestampMs)
  assert.ok(new Set(pausesMs).size === 9 && pausesMs.every((ms) => ms >= 1000 && ms < 1250), String(pausesMs))
})

for (const settings of [{ maxWaiting: 2 }, { maxBytes: 1150 }]) {
  test(`${JSON.stringify(settings)} refuses adds from outside an attempt, and no others`, () => {
    const kit = newest('s')
    const add = { op: 'add', queue: 'q', json: '1' } as const
    kit.configure(settings)
    kit.work('s', 1)
    const { token } = kit.job(kit.add('a')).runs
    assert.deepEqual(kit.transact([add, add, add]), { code: 'queue-full', at: 2 })
    assert.deepEqual([codeOf(kit, add, add), codeOf(kit, add)], ['accepted', 'queue-full'])
    assert.equal(codeOf(kit, { ...add, id: 'a' }, { ...add, queue: 'r' }, set('k')), 'accepted')
    assert.equal(codeOf(kit, { op: 'finish', id: 'a', token, outcome: 'done' }, add, add), 'accepted')
  })
}

test('a deleted queue is empty at once, keeps its workers and the jobs that come later, and frees its memory', () => {
  const kit = working()
  kit.configure({ attempts: 3 })
  const { token } = kit.job(kit.add('a')).runs
  for (let at = 0; at < 25; at++)
    kit.transact(Array.from({ length: 100 }, () => ({ op: 'add', queue: 'q', json: '1' })))
  kit.add('last', { unique: 'key' })
  kit.run({ op: 'delete-queue', queue: 'q' })
  const queue = kit.store.queues.get('q') ?? assert.fail()
  assert.deepEqual([queue.jobs.get('last'), queue.jobs.size, queue.settings.attempts], [undefined, 1502, 10])
  assert.equal(codeOf(kit, { op: 'finish', id: 'a', token, outcome: 'done' }), 'job-passed-on')
  assert.equal(kit.add('new', { unique: 'key' }), 'new')
  while (kit.isDue) kit.pass(0)
  assert.deepEqual([kit.ids('running'), queue.jobs.size], [['new'], 1])
  kit.run({ op: 'delete-queue', queue: 'q' })
  kit.end('s')
  assert.deepEqual([kit.store.queues.all(), kit.store.sizeBytes], [[], 0])
})

test('before their cluster version, new changes are invalid and new fields are ignored, as in earlier releases', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.jobDetails - 1 })
  kit.configure({ fair: true })
  kit.add('a', { name: 'n', unique: 'key' })
  assert.deepEqual([kit.job('a').details, kit.store.queues.get('q')?.settings.fair], [noDetails, false])
  assert.deepEqual(
    kit.run({ op: 'transactions', list: [{ changes: [{ op: 'delete-job', ...a }] }] }),
    refused('invalid-command'),
  )
})
