// `expires` and `onFailure` in requests and answers. The rules themselves are tested in test/alone/store/jobs/.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { startStoreApi } from '../../../../tools/api/store-api.ts'

const reason = 'The job expired before its first start'

test('an expired child shows the reason in its record and to its parent, and its queue counts it', async (t) => {
  const { ok, open, pass } = await startStoreApi(t)
  const worker = await open()
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  await ok('POST /v1/jobs/q?id=p', '1')
  const parent = { job: 'p', queue: 'q', token: (await worker.next('job')).token, step: 's', position: 0 }
  const { results } = await ok('POST /v1/transactions', { then: [{ addJob: 'c', data: 1, expires: '1ms', parent }] })
  await pass(2000)
  const child = await ok(`GET /v1/jobs/c/${results[0].id}`)
  assert.deepEqual(
    [child.state, child.expired, child.error, child.settings],
    ['cancelled', true, reason, { expires: '1ms' }],
  )
  const [{ state, error }] = (await ok('GET /v1/jobs/q/p/children')).children
  assert.deepEqual([state, error], ['cancelled', reason])
  const { queues } = (await ok('GET /v1/status')).store
  assert.equal(queues.find(({ name }: { name: string }) => name === 'c').totals.expired, 1)
})

test('a query names the queue and the job of `onFailure` with a slash, and the added job has none', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  await ok('POST /v1/jobs/q?id=a&onFailure=dead/mail/failed', '1')
  assert.deepEqual((await ok('GET /v1/jobs/q/a')).settings, { onFailure: { queue: 'dead', name: 'mail/failed' } })
  await ok('POST /v1/jobs/finish', { id: 'a', token: (await worker.next('job')).token, error: 'no', retryIn: 'never' })
  const [{ name, settings, data }] = (await ok('GET /v1/jobs/dead?state=waiting')).jobs
  assert.deepEqual(
    [name, settings, data],
    ['mail/failed', { onFailure: null }, { queue: 'q', id: 'a', name: null, error: 'no', data: 1 }],
  )
})

test('a queue and a schedule show both as they were given, and null removes them from a queue', async (t) => {
  const { ok } = await startStoreApi(t)
  const both = { expires: '5m', onFailure: { queue: 'dead', name: 'n' } }
  for (const given of [both, { expires: null, onFailure: null }]) {
    const { expires, onFailure } = (await ok('PUT /v1/queues/q', given)).settings
    assert.deepEqual({ expires, onFailure }, given)
  }
  await ok('PUT /v1/schedules/s', { every: '1h', job: { queue: 'q', ...both } })
  assert.deepEqual((await ok('GET /v1/schedules/s')).job, { queue: 'q', data: null, ...both })
})

test('a wrong `expires` or `onFailure` is refused with its cause, and changes nothing', async (t) => {
  const { refuses, kit } = await startStoreApi(t)
  const { lastIndex } = kit
  const adding = (option: object) => ({ then: [{ addJob: 'q', data: 1, ...option }] })
  for (const [request, body, cause] of [
    ['POST /v1/jobs/q?expires=0s', '1', /`expires` is "0s"/],
    ['POST /v1/jobs/q?onFailure=', '1', /`onFailure.queue` is ""/],
    ['POST /v1/jobs/q?onFailure=dead/', '1', /`onFailure.name` is ""/],
    ['POST /v1/transactions', adding({ onFailure: 'dead' }), /onFailure/],
    ['POST /v1/transactions', adding({ onFailure: null }), /onFailure/],
    ['POST /v1/transactions', adding({ onFailure: { queue: 'dead', delay: '1s' } }), /delay/],
    ['PUT /v1/queues/q', { expires: '0s' }, /`expires` is "0s"/],
    ['PUT /v1/queues/q', { onFailure: { queue: 'finish' } }, /`onFailure.queue` is "finish"/],
    ['PUT /v1/queues/q', { onFailure: { name: 'n' } }, /onFailure/],
  ] as const)
    await refuses(cause, request, body)
  assert.equal(kit.lastIndex, lastIndex)
})

/** The job `before` fails without `onFailure`, and the job `after` with it. */
async function withTwoFailures(t: TestContext) {
  const { ok, open } = await startStoreApi(t)
  const worker = await open()
  await ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  for (const id of ['before', 'after']) {
    await ok(`POST /v1/jobs/q?id=${id}`, '1')
    await ok('POST /v1/jobs/finish', { id, token: (await worker.next('job')).token, error: 'no', retryIn: 'never' })
    await ok('PUT /v1/queues/q', { onFailure: { queue: 'dead' } })
  }
  return ok
}

test('a retry counts the jobs with an `onFailure` job, even when that job and the setting are gone', async (t) => {
  const ok = await withTwoFailures(t)
  await ok('PUT /v1/queues/q', { onFailure: null })
  await ok('DELETE /v1/jobs/dead?state=waiting')
  assert.deepEqual(await ok('DELETE /v1/jobs/dead?state=cancelled'), { count: 1 })
  assert.deepEqual(await ok('POST /v1/jobs/q/retry?retryRisk=any'), { count: 2, withFailureJob: 1 })
})

test('a retry can leave out those jobs, and still takes one that failed before the setting', async (t) => {
  const ok = await withTwoFailures(t)
  assert.equal((await ok('GET /v1/jobs/q?state=failed&hasFailureJob=true&count=true')).count, 1)
  assert.deepEqual(await ok('POST /v1/jobs/q/retry?hasFailureJob=false'), { count: 1 })
  const { state, hasFailureJob } = await ok('GET /v1/jobs/q/after')
  assert.deepEqual([state, hasFailureJob], ['failed', true])
})
