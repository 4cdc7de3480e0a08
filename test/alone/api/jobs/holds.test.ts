// Holds and versions in requests and answers. The rules themselves are tested in test/alone/store/jobs/.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startStoreApi } from '../../../tools/api/store-api.ts'

test('a job and its queue show a hold and a version, and a worker learns of the last attempt', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  await ok('POST /v1/transactions', { then: [{ addJob: 'q', id: 'a', data: 1, meta: { 'path!': { version: 2 } } }] })
  const { token, lastAttempt } = await worker.next('job')
  assert.equal(lastAttempt, undefined)
  await ok('POST /v1/jobs/finish', { id: 'a', token, snooze: '1h', held: { reason: 'x'.repeat(600), step: 'ship' } })
  const { held, workflowVersion, history, timeline } = await ok('GET /v1/jobs/q/a')
  assert.deepEqual(
    [held, workflowVersion, history[0].outcome, timeline],
    [{ reason: 'x'.repeat(500), step: 'ship' }, 2, 'snoozed', undefined],
  )
  const queue = await ok('PUT /v1/queues/q', { attempts: 1 })
  assert.deepEqual([queue.held, queue.oldestVersion], [1, 2])
  await ok('POST /v1/transactions', { then: [{ updateJob: 'a', queue: 'q', delay: '0s' }] })
  assert.equal((await worker.next('job')).lastAttempt, true)
})

test('the filter `held` selects held jobs among others that wait, for lists, counts and changes', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  for (const [id, held] of [['plain'], ['held', { reason: 'no' }]] as const) {
    await ok('POST /v1/transactions', { then: [{ addJob: 'q', id, data: 1 }] })
    await ok('POST /v1/jobs/finish', { id, token: (await worker.next('job')).token, snooze: '1h', held })
  }
  const found = async (query: string) => {
    const { jobs, count } = await ok(`GET /v1/jobs/q?count=true&${query}`)
    return [count, ...jobs.map(({ id, state }) => `${id} ${state}`)]
  }
  assert.deepEqual(await found('held=true'), [1, 'held delayed'])
  assert.deepEqual(await found('held=false&state=delayed'), [1, 'plain delayed'])
  assert.deepEqual(await found('held=true&state=delayed&offset=1'), [1])
  assert.deepEqual(await ok('POST /v1/jobs/q/run?held=true'), { count: 1 })
  const { token } = await worker.next('job')
  assert.deepEqual(await found('held=true'), [1, 'held running'])
  await ok('POST /v1/jobs/finish', { id: 'held', token, result: 1 })
  assert.deepEqual(await found('held=true'), [0])
})

test('a hold needs a plain snooze and a valid step', async (t) => {
  const { refuses } = await startStoreApi(t)
  for (const [cause, fields] of [
    [/`held`: give it with `snooze`/, { snooze: undefined }],
    [/without `leaveGroup`/, { leaveGroup: true }],
    [/`held.step` is ""/, { held: { reason: 'no', step: '' } }],
  ] as const)
    await refuses(cause, 'POST /v1/jobs/finish', {
      id: 'a',
      token: 1,
      snooze: '30s',
      held: { reason: 'no' },
      ...fields,
    })
})

test('a child that a retry of its parent would continue shows its data, and a deletion reports it', async (t) => {
  const { ok, open, call } = await startStoreApi(t)
  const worker = await open()
  await ok('PUT /v1/queues/q', { attempts: 1, onFailure: { queue: 'refunds' } })
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  await ok('POST /v1/transactions', { then: [{ addJob: 'q', id: 'p', data: 1 }] })
  const { token } = await worker.next('job')
  const parent = { queue: 'q', job: 'p', token, step: 'parts', position: 0 }
  await ok('POST /v1/transactions', { then: [{ addJob: 'c', data: 'ann@example.com', parent }] })
  await ok('POST /v1/jobs/finish', { id: 'p', token, error: 'no' })
  const [child] = (await ok('GET /v1/jobs/c?search=ann@example.com')).jobs
  assert.deepEqual([child?.state, child?.data], ['cancelled', 'ann@example.com'])
  for (const filter of ['state=cancelled', 'search=ann@example.com'])
    assert.deepEqual(await ok(`DELETE /v1/jobs/c?${filter}`), { count: 0, skipped: 1 })
  assert.match(JSON.stringify(await call(`POST /v1/jobs/c/${child.id}/retry`)), /retry the parent, which continues it/)
  await ok(`DELETE /v1/jobs/c/${child.id}`)
  assert.deepEqual((await ok('GET /v1/jobs/c')).jobs, [])
})
