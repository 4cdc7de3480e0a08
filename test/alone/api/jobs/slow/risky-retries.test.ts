// A retry of many jobs takes a risky job only if the request asks for that.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { startStoreApi } from '../../../../tools/api/store-api.ts'

const retry = 'POST /v1/jobs/q/retry'
const onFailure = { queue: 'refunds' }

async function working(t: TestContext) {
  const api = await startStoreApi(t)
  const { ok } = api
  const worker = await api.open()
  for (const queue of ['q', 'parts']) await ok(`POST /v1/jobs/${queue}/work?session=${worker.id}`)
  /** Adds a job, and resolves with its attempt. */
  async function start(job: object) {
    await ok('POST /v1/transactions', { then: [{ addJob: 'q', data: 1, ...job }] })
    const { id, token } = await worker.next('job')
    return { id, token }
  }
  const end = (attempt: object, retryIn = 'never') => ok('POST /v1/jobs/finish', { ...attempt, error: 'down', retryIn })
  return {
    ...api,
    worker,
    start,
    end,
    fail: async (job: object, retryIn?: string) => await end(await start(job), retryIn),
    stateOf: async (id: string) => (await ok(`GET /v1/jobs/q/${id}`)).state,
  }
}

test('a retry changes nothing if a match is risky, whatever other filter it has', async (t) => {
  const { ok, refuses, fail } = await working(t)
  await fail({ id: 'plain' })
  await fail({ id: 'refunded', name: 'order', onFailure })
  await fail({ id: 'pausing' }, '1h')
  const before = await ok('GET /v1/jobs/q')
  await refuses(/^409 retry-risk.*1 of 3 jobs.*`retryRisk`/, retry)
  for (const filter of ['state=failed', 'search=down', 'name=order', 'hasFailureJob=true'])
    await refuses(/^409 retry-risk/, `${retry}?${filter}`)
  assert.deepEqual(await ok('GET /v1/jobs/q'), before)
  assert.deepEqual(await ok(`${retry}?state=delayed`), { count: 1 })
})

for (const [retryRisk, answer] of [
  ['false', { count: 1 }],
  ['true', { count: 1, withFailureJob: 1 }],
  ['any', { count: 2, withFailureJob: 1 }],
] as const)
  test(`a retry with retryRisk=${retryRisk} is not refused`, async (t) => {
    const { ok, fail } = await working(t)
    await fail({})
    await fail({ onFailure })
    assert.deepEqual(await ok(`${retry}?retryRisk=${retryRisk}`), answer)
  })

test('a retry is refused if only the child of a match has an onFailure job', async (t) => {
  const { refuses, start, end, fail } = await working(t)
  const attempt = await start({ id: 'a' })
  const parent = { job: 'a', queue: 'q', token: attempt.token, step: 'ship', position: 0 }
  await fail({ addJob: 'parts', parent, onFailure })
  await end({ ...attempt, failedStep: 'ship' })
  await refuses(/^409 retry-risk/, retry)
})

test('a retry skips a job that becomes risky while the request runs', async (t) => {
  const { ok, kit, worker, end, fail, stateOf } = await working(t)
  await fail({ id: 'a', onFailure }, '1h')
  const propose = kit.node.proposeBatch.bind(kit.node)
  let isFirst = true
  t.mock.method(kit.node, 'proposeBatch', async (...proposal: Parameters<typeof propose>) => {
    if (!isFirst) return await propose(...proposal)
    isFirst = false
    await ok('POST /v1/jobs/q/a/retry')
    await end({ id: 'a', token: (await worker.next('job')).token })
    return await propose(...proposal)
  })
  assert.deepEqual([await ok(retry), await stateOf('a')], [{ count: 0, skipped: 1 }, 'failed'])
})

test('retryRisk=any does not count as the filter that a cancellation needs', async (t) => {
  const { refuses } = await working(t)
  await refuses(/^400 /, 'POST /v1/jobs/q/cancel?retryRisk=any')
})
