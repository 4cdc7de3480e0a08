// What the API adds to the store's rules of takes: reading requests, answers, and events.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startStoreApi, startTime } from '../../../tools/api/store-api.ts'

const transact = 'POST /v1/transactions'

test('a take names its jobs and their token, its repeat takes no more, and its stream gets the details', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  const add = { addJob: 'q', data: 1, numbered: true, priority: 3 }
  await ok(transact, { then: [add, { ...add, toFront: true }] })
  const take = { takeJobs: 'q', session: worker.id, count: 1 }
  const first = await ok(transact, { then: [take] }, { 'idempotency-key': 'k' })
  const repeat = await ok(transact, { then: [take] }, { 'idempotency-key': 'k' })
  const token = first.index
  assert.deepEqual([first.results, repeat.results], [[{ ids: ['2'], token }], first.results])
  const details = { priority: 3, addedAt: startTime, startedAt: startTime, lost: 0 }
  assert.deepEqual(await worker.next('job'), {
    queue: 'q',
    id: '2',
    token,
    attempt: 1,
    group: null,
    data: 1,
    ...details,
  })
  const again = await ok(transact, { then: [{ finishJob: '2', token, release: true, lost: true }, take] })
  assert.deepEqual(again.results, [{ id: '2' }, { ids: ['2'], token: again.index }])
  const { attempt, lost } = await worker.next('job')
  const { waiting, workers, takers, slots } = await ok('GET /v1/queues/q')
  assert.deepEqual([attempt, lost, waiting, workers, takers, slots], [2, 1, 1, 1, 1, 0])
})

test('a request that waits for a job gets its result, although the finish deletes it', async (t) => {
  const { ok, open, refuses } = await startStoreApi(t)
  const worker = await open()
  await ok(transact, { then: [{ takeJobs: 'q', session: worker.id, count: 1, wait: true }] })
  const waiting = ok('POST /v1/jobs/q?id=a&wait=finished', '1')
  const { token } = await worker.next('job')
  await ok('POST /v1/jobs/finish', { id: 'a', token, result: 7, delete: true, trim: { count: 5, age: '1h' } })
  assert.equal((await waiting).result, 7)
  await refuses(/^404 job-not-found/, 'GET /v1/jobs/q/a')
})

test('a timed pause shows in the queue, in a take and in the diagnosis, until it is ended', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok('POST /v1/jobs/q?id=a', '1')
  assert.ok((await ok('PUT /v1/queues/q', { pauseFor: '3000d' })).limitedForMs > 0)
  const { results } = await ok(transact, { then: [{ takeJobs: 'q', session: worker.id, count: 1, wait: true }] })
  assert.deepEqual(results, [{ ids: [], nextInMs: 3000 * 86_400_000, limited: true }])
  assert.equal((await ok('GET /v1/jobs/q/a/diagnosis')).reason, 'timed-pause')
  assert.equal((await ok('GET /v1/queues/q/diagnosis')).workers[0].takes, true)
  const { limitedForMs, running } = await ok('PUT /v1/queues/q', { pauseFor: '0s' })
  assert.deepEqual([limitedForMs, running], [0, 1])
})

test('options that contradict each other are refused', async (t) => {
  const { refuses } = await startStoreApi(t)
  const add = { addJob: 'q', data: 1 }
  await refuses(/`numbered` and `id`/, transact, { then: [{ ...add, numbered: true, id: 'a' }] })
  await refuses(/`toFront` and `toBack` exclude/, transact, { then: [{ ...add, toFront: true, toBack: true }] })
  await refuses(/keep their order/, transact, { then: [{ ...add, toFront: true, group: 'g' }] })
  await refuses(/`lost` without `release`/, transact, { then: [{ finishJob: 'a', token: 1, lost: true }] })
  await refuses(/session-ended/, transact, { then: [{ takeJobs: 'q', session: 'none', count: 1 }] })
})
