// Waiting for the ends of jobs.

import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { JobEnds } from '../../../../src/server/api/jobs/job-ends.ts'
import type { Node } from '../../../../src/server/node/contract.ts'
import type { Job } from '../../../../src/server/store/jobs/job.ts'
import { openEvents } from '../../../tools/api/event-source.ts'
import { startStoreApi } from '../../../tools/api/store-api.ts'

async function start(t: TestContext) {
  const api = await startStoreApi(t)
  const source = await openEvents(t, api.port, '/v1/job-waits', {}, 'POST')
  const { id } = JSON.parse(String((await until(() => source.events.find(({ name }) => name === 'opened'))).data))
  const ends = () =>
    source.events
      .filter(({ name }) => name === 'ended' || name === 'missing')
      .map(({ id, data }) => `${id} ${JSON.parse(String(data)).state ?? 'missing'}`)
  return { ...api, source, ends, change: `POST /v1/job-waits/${id}` }
}

test('a stream answers each wait once, and none that was removed', async (t) => {
  const { ok, change, ends } = await start(t)
  for (const id of ['a', 'b', 'c']) await ok(`POST /v1/jobs/q?id=${id}`, 1)
  await ok('DELETE /v1/jobs/q/c')
  const add = ['a', 'b', 'c', 'none', 'a'].map((id, number) => ({ number, queue: 'q', id }))
  await ok(change, { add })
  await ok(change, { add: add.slice(0, 1), remove: [1] })
  for (const id of ['b', 'a']) await ok(`DELETE /v1/jobs/q/${id}`)
  await until(() => ends().length >= 4)
  assert.deepEqual(ends(), ['2 cancelled', '3 missing', '4 cancelled', '0 cancelled'])
})

test('a change of waits is refused when it is malformed, or its stream has closed', async (t) => {
  const { refuses, call, change, source } = await start(t)
  await refuses(/^400 invalid-parameter.*does not have the form/, change, { add: [{ id: 'a' }] })
  await refuses(/^400 invalid-parameter.*at most 1000/, change, { remove: Array(1001).fill(1) })
  source.response.destroy()
  await until(async () => (await call(change, {})).status === 404)
})

test('a wait for a job whose id has outlasted its result is an error', async (t) => {
  const { ok, open, call, pass, refuses } = await startStoreApi(t)
  await ok('PUT /v1/queues/q', { keepResults: '1s' })
  const worker = await open('/v1/jobs/q/work')
  await ok('POST /v1/jobs/q?id=a', 1)
  await ok('POST /v1/jobs/finish', { id: 'a', token: (await worker.next('job')).token })
  await until(() => pass(500).then(async () => (await call('GET /v1/jobs/q/a')).status === 404))
  await refuses(/^404 job-not-found.*has ended as done/, 'POST /v1/jobs/q?id=a&wait=finished', 1)
})

/** A node whose store holds these jobs of the queue `q`. */
function nodeWith(jobs: Map<string, Job>) {
  const watchers = new Set<(job: Job) => void>()
  const store = { appliedIndex: 1, queues: new Map([['q', { jobs }]]) }
  const watchJobs = (_: string, watcher: (job: Job) => void) => {
    watchers.add(watcher)
    return () => watchers.delete(watcher)
  }
  return { store, watchers, ends: new JobEnds({ store, watchJobs } as unknown as Node) }
}

const [running, done] = ['running', 'done'].map((state) => ({ id: 'a', state }) as Job) as [Job, Job]

test('a waiting request gets a result that the store drops in the same turn', async () => {
  const jobs = new Map([['a', running]])
  const { ends, watchers } = nodeWith(jobs)
  const waited = ends.wait('q', 'a', 60_000, new AbortController().signal)
  for (const watcher of watchers) watcher(done)
  jobs.clear()
  assert.deepEqual([await waited, watchers.size], [done, 0])
})

test('a waiting request gets a result that arrives in a snapshot', async () => {
  const jobs = new Map([['a', running]])
  const { ends, store } = nodeWith(jobs)
  const waited = ends.wait('q', 'a', 60_000, new AbortController().signal)
  jobs.set('a', done)
  store.appliedIndex++
  assert.equal(await waited, done)
})

test('a request that leaves stops watching the queue', async () => {
  const { ends, watchers } = nodeWith(new Map([['a', running]]))
  const left = new AbortController()
  const waited = ends.wait('q', 'a', 60_000, left.signal)
  left.abort()
  assert.deepEqual([await waited, watchers.size], [running, 0])
})

test('a wait that fails to begin leaves nothing that could throw later', async () => {
  const node = { store: { queues: { get: () => assert.fail('a defect') } } } as unknown as Node
  const { signal } = new AbortController()
  await assert.rejects(new JobEnds(node).wait('q', 'a', 1, signal), /a defect/)
  assert.deepEqual(getEventListeners(signal, 'abort'), [])
})
