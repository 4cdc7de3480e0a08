// `lastAttempt`, `resetAttempts` and `workDone` in requests and answers. The rules themselves are tested in
// test/alone/store/jobs/.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { startStoreApi } from '../../../tools/api/store-api.ts'

/** Starts a node with a worker of the queue `q`, and adds the job `a`. */
async function withJob(t: TestContext, attempts: number) {
  const api = await startStoreApi(t)
  const worker = await api.open()
  await api.ok(`POST /v1/jobs/q/work?session=${worker.id}`)
  await api.ok('POST /v1/transactions', { then: [{ addJob: 'q', id: 'a', data: 1, attempts }] })
  const routes = {
    finish: (fields: object) => api.ok('POST /v1/jobs/finish', { id: 'a', ...fields }),
    transaction: (fields: object) => api.ok('POST /v1/transactions', { then: [{ finishJob: 'a', ...fields }] }),
  }
  return { ...api, worker, routes }
}

for (const route of ['finish', 'transaction'] as const) {
  test(`a job without meta learns of its last attempt, and a ${route} can give it all attempts again`, async (t) => {
    const { pass, worker, routes } = await withJob(t, 2)
    const first = await worker.next('job')
    await routes[route]({ token: first.token, error: 'no', retryIn: '0s' })
    await pass(1000)
    const last = await worker.next('job')
    await routes[route]({ token: last.token, snooze: '0s', resetAttempts: true })
    const again = await worker.next('job')
    assert.deepEqual(
      [first, last, again].map(({ attempt, lastAttempt }) => [attempt, lastAttempt]),
      [
        [1, undefined],
        [2, true],
        [1, undefined],
      ],
    )
    assert.ok(again.token > last.token)
  })

  test(`a ${route} with \`workDone\` fails the job for good, and makes it risky until its retry`, async (t) => {
    const { ok, worker, routes } = await withJob(t, 5)
    const risky = async () => (await ok('GET /v1/jobs/q?state=failed&retryRisk=true&count=true')).count
    await routes[route]({ token: (await worker.next('job')).token, error: 'too large', workDone: true })
    const failed = await ok('GET /v1/jobs/q/a')
    assert.deepEqual([failed.state, failed.isWorkDone, await risky()], ['failed', true, 1])
    await ok('POST /v1/jobs/q/a/retry')
    await routes[route]({ token: (await worker.next('job')).token, error: 'no', retryIn: 'never' })
    const again = await ok('GET /v1/jobs/q/a')
    assert.deepEqual([again.state, again.isWorkDone, await risky()], ['failed', undefined, 0])
  })
}

test('`resetAttempts` and `workDone` are refused beside an outcome that they do not fit', async (t) => {
  const { worker, routes } = await withJob(t, 5)
  const { token } = await worker.next('job')
  for (const [fields, message] of [
    [{ resetAttempts: true }, /give it with `snooze`/],
    [{ resetAttempts: true, snooze: '1s', held: { reason: 'no' } }, /without `held`/],
    [{ workDone: true }, /`workDone` without `error`/],
    [{ workDone: true, error: 'no', retryIn: '1s' }, /leave out `retryIn`/],
  ] as const)
    await assert.rejects(routes.finish({ token, ...fields }), message)
})
