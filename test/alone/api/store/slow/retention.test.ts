// How the API shows the limits of retention, and what an operator can do with a store that ended jobs have filled.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { since } from '../../../../../src/common/cluster-version.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { startStoreApi } from '../../../../tools/api/store-api.ts'
import { settings } from '../../../../tools/statuses.ts'

const jobs = 12

/** Ends all jobs of the queue `q` in the same way, and so fills the store. */
async function filled(t: TestContext, { query = '', queue = {} }, outcome: object) {
  const started = await startStoreApi(t, { limits: { maxStoreBytes: 20_000 } })
  const { ok, open, pass, refuses } = started
  await ok('PUT /v1/queues/q', queue)
  const worker = await open(`/v1/jobs/q/work?slots=${jobs}`)
  for (let at = 0; at < jobs; at++) await ok(`POST /v1/jobs/q?id=j${at}${query}`, 1)
  for (let at = 0; at < jobs; at++) {
    const { id, token } = await worker.next('job')
    await ok('POST /v1/transactions', { then: [{ finishJob: id, token, ...outcome }] })
  }
  await ok('PUT /v1/queues/q', { paused: true })
  await pass(5000)
  await refuses(/^507 store-full: .*raft-sidecar status/, 'POST /v1/jobs/q', 1)
  const fullness = () => findProblems(started.kit.node.status(), settings).find(({ name }) => name === 'store-full')
  return { ...started, fullness }
}

test('the API shows the limits that hold, and takes null for no limit', async (t) => {
  const { ok } = await startStoreApi(t)
  const limitsAfter = async (given?: object) => {
    const { settings } = await ok(`${given ? 'PUT' : 'GET'} /v1/queues/q`, given)
    return [settings.maxFailed, settings.maxResults]
  }
  assert.deepEqual(await limitsAfter(), [null, 100_000])
  assert.deepEqual(await limitsAfter({ keepResults: '7d' }), [null, null])
  assert.deepEqual(await limitsAfter({ maxFailed: 10_000, maxResults: 100_000 }), [10_000, 100_000])
  assert.deepEqual(await limitsAfter({ keepResults: '1h', maxFailed: null, maxResults: null }), [null, null])
})

test('before the upgrade, the API shows the earlier limits, and refuses to lift them', async (t) => {
  const { ok, refuses } = await startStoreApi(t, { version: since.keptFailures - 1 })
  assert.equal((await ok('GET /v1/queues/q')).settings.maxFailed, 10_000)
  assert.equal((await ok('PUT /v1/queues/q', { keepResults: '7d' })).settings.maxResults, 100_000)
  for (const given of [{ maxFailed: null }, { maxResults: null }])
    await refuses(/upgrade-pending: .*start this release on every member/, 'PUT /v1/queues/q', given)
})

test('the status names failed jobs that fill the store, and an operator can list, retry, delete and limit them', async (t) => {
  const { ok, pass, fullness } = await filled(t, { query: '&attempts=1' }, { error: 'e'.repeat(1100) })
  assert.match(fullness()?.what ?? '', /failed jobs of q \(100 %\)\. Failed jobs stay until you retry or delete them\./)
  assert.match(fullness()?.next ?? '', /^To try the failed jobs again.* their data is lost\..* raise MAX_STORE_BYTES/)
  assert.equal((await ok('GET /v1/jobs/q?state=failed')).jobs.length, jobs)
  await ok('POST /v1/jobs/q/j0/retry')
  assert.equal((await ok('POST /v1/jobs/q/retry?search=j1')).count, 1)
  assert.notEqual(fullness(), undefined)
  await ok('PUT /v1/queues/q', { maxFailed: 5 })
  await pass(5000)
  assert.equal((await ok('DELETE /v1/jobs/q?state=failed')).count, 5)
  assert.deepEqual([fullness(), (await ok('GET /v1/queues/q')).waiting], [undefined, 2])
})

test('the status names a keepResults that fills the store, and its advice makes room', async (t) => {
  const { ok, pass, fullness } = await filled(t, { queue: { keepResults: '7d' } }, { result: 'r'.repeat(1100) })
  assert.match(fullness()?.what ?? '', /done jobs of q .* The results of q stay as long as its keepResults says\./)
  assert.match(fullness()?.next ?? '', /^`raft-sidecar queue q --keep-results 1h` .* the oldest are lost\./)
  await ok('PUT /v1/queues/q', { keepResults: '1h' })
  await pass(5000)
  await ok('POST /v1/jobs/q', 1)
})

test('the status names the keep of jobs that fill the store', async (t) => {
  const { fullness } = await filled(t, { query: '&keep=1m' }, { result: 'r'.repeat(1100) })
  assert.match(fullness()?.what ?? '', /The results of q stay as long as the option keep of their jobs says\./)
  assert.match(fullness()?.next ?? '', /^Give new jobs a shorter keep\./)
})
