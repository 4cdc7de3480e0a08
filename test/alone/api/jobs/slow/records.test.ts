// What the API adds to the store's rules of records, steps and children: reading requests, and showing jobs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion } from '../../../../../src/common/cluster-version.ts'
import { jobSettingRows } from '../../../../../src/common/job-options.ts'
import { startStoreApi } from '../../../../tools/api/store-api.ts'
import { examples } from '../../../store/jobs/option-examples.ts'

const transact = 'POST /v1/transactions'
const big = '12345678901234567890'

function then(...changes: readonly object[]): string {
  return JSON.stringify({ then: changes })
}

test('a done job shows its name, data, settings, meta and attempts, and its worker gets what it needs', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok('POST /v1/jobs/q?id=a&name=paid&unique=u&attempts=3&maxRun=90s&keep=2d', '{"n":1}')
  await ok(transact, '{"then":[{"updateJob":"a","queue":"q","meta":{"step:x":{"result":null},"data":1,"old":2}}]}')
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  const { token, name, meta, addedAt } = await worker.next('job')
  assert.deepEqual([name, meta], ['paid', { 'step:x': { result: null }, data: 1, old: 2 }])
  await ok(
    'POST /v1/jobs/finish',
    JSON.stringify({ id: 'a', token, result: 7, meta: { progress: null }, deleteMeta: ['old'] }),
  )
  const job = await ok('GET /v1/jobs/q/a')
  assert.deepEqual(
    [job.name, job.unique, job.addedAt, job.data, job.result, job.progress, job.settings, Object.keys(job.meta)],
    [
      'paid',
      'u',
      addedAt,
      { n: 1 },
      7,
      null,
      { attempts: 3, maxRun: '90s', keep: '2d' },
      ['step:x', 'data', 'progress'],
    ],
  )
  assert.equal(typeof job.history[0].startedAt, 'string')
})

test('numbers in meta keep their digits', async (t) => {
  const { ok, kit } = await startStoreApi(t)
  await ok(transact, `{"then":[{"addJob":"q","id":"a","data":1,"meta":{ "__proto__" : [${big}] }}]}`)
  assert.deepEqual(
    [...(kit.node.store.queues.get('q')?.jobs.get('a')?.details.meta?.entries ?? [])],
    [['__proto__', `[${big}]`]],
  )
})

test('a parent reads its children in pages, with results and errors', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  for (const queue of ['q', 'c']) await ok(`POST /v1/jobs/${queue}/work?slots=3&session=${worker.id}`)
  await ok('POST /v1/jobs/q?id=p', '1')
  const { token } = await worker.next('job')
  const child = (step: string, position: number) => ({
    addJob: 'c',
    data: position,
    parent: { job: 'p', queue: 'q', token, step, position },
  })
  const { results } = await ok(
    transact,
    then({ finishJob: 'p', token, waitForChildren: true }, child('a.b', 0), child('a.b', 1), child('z', 0)),
  )
  const blocked = await ok('GET /v1/jobs/q/p')
  assert.deepEqual([blocked.state, blocked.openChildren, (await ok('GET /v1/queues/q')).blocked], ['blocked', 3, 1])
  for (const outcome of [{ result: 'one' }, { error: 'no', retryIn: 'never' }]) {
    const { id, token, parent } = await worker.next('job')
    assert.deepEqual([parent.id, parent.step], ['p', 'a.b'])
    await ok('POST /v1/jobs/finish', JSON.stringify({ id, token, ...outcome }))
  }
  await ok(transact, then({ deleteJob: results[3].id, queue: 'c' }))
  const first = await ok('GET /v1/jobs/q/p/children?limit=1')
  const rest = await ok(`GET /v1/jobs/q/p/children?after=${first.next}`)
  assert.deepEqual(
    [...first.children, ...rest.children].map(({ state, result, error }) => [state, result ?? error]),
    [
      ['done', 'one'],
      ['failed', 'no'],
      ['deleted', undefined],
    ],
  )
  assert.equal((await ok('GET /v1/jobs/q/p/children?step=a.b')).children.length, 2)
  assert.equal((await ok('GET /v1/jobs/q/p')).state, 'running')
})

test('the settings of a queue and of a scheduled job are shown as they were given, and a queue can be deleted', async (t) => {
  const { ok } = await startStoreApi(t)
  const given = { fair: true, keepData: 0, groupConcurrency: 4, groupRate: '100/1m', maxWaiting: 9, maxBytes: '200MiB' }
  const { settings } = await ok('PUT /v1/queues/q', JSON.stringify(given))
  assert.deepEqual(settings, { ...settings, ...given })
  const job = { queue: 'q', name: 'n', unique: 'u', attempts: 2, keep: '0s', data: 1 }
  await ok('PUT /v1/schedules/s', JSON.stringify({ every: '1h', job }))
  assert.deepEqual((await ok('GET /v1/schedules/s')).job, job)
  await ok('POST /v1/jobs/q', '1')
  assert.deepEqual([await ok('DELETE /v1/queues/q'), await ok('GET /v1/queues')], [{ existed: true }, { queues: [] }])
})

test('bad input is refused with its cause, and changes nothing', async (t) => {
  const { refuses, kit } = await startStoreApi(t)
  const parent = { job: 'p', queue: 'q', token: 1, step: 's', position: 0 }
  const { lastIndex } = kit
  for (const [request, body, cause] of [
    ['POST /v1/jobs/q?replace=true', '1', /`replace` needs `unique`/],
    ['POST /v1/jobs/q?unique=u&maxDelay=1m', '1', /`maxDelay` needs `replace`/],
    ['POST /v1/jobs/q?attempts=0', '1', /`attempts` is "0"/],
    ['PUT /v1/queues/q', '{"maxBytes":"200MB"}', /such as 200MiB/],
    [transact, then({ addJob: 'q', data: 1, id: 'a', parent }), /A child has no `id`/],
    [transact, then({ addJob: 'q', data: 1, meta: [1] }), /`meta` is not a JSON object/],
    [transact, then({ finishJob: 'a', token: 1, result: 1, snooze: '1s' }), /more than one of/],
    [transact, then({ finishJob: 'a', token: 1 }, { updateJob: 'a', queue: 'q' }), /changes the job "a" twice/],
  ] as const)
    await refuses(cause, request, body)
  assert.equal(kit.lastIndex, lastIndex)
})

for (const version of new Set(jobSettingRows.map((row) => row.since).filter((since) => since > floorVersion))) {
  test(`the settings of a job that came with cluster version ${version} are refused before it`, async (t) => {
    const { refuses } = await startStoreApi(t, { version: version - 1 })
    const pending = new RegExp(`^503 upgrade-pending: .*needs cluster version ${version}`)
    for (const { publicName, kind } of jobSettingRows.filter((row) => row.since === version)) {
      const option = { [publicName]: examples[kind].given }
      await refuses(pending, transact, then({ addJob: 'q', data: 1, ...option }))
      await refuses(pending, 'PUT /v1/schedules/s', { every: '1h', job: { queue: 'q', ...option } })
    }
  })
}
