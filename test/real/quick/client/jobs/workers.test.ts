// How outcomes reach the cluster, with a fake sidecar that decides what becomes of each finish.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../src/js/client/calls/waiting.ts'
import { nowMs } from '../../../../../src/js/client/clock.ts'
import type { FakeAnswer } from '../../../../tools/cli/fake-sidecar.ts'
import { ok, problem, scene } from '../../../../tools/client/client-kit.ts'

const job = { queue: 'q', id: 'a', token: 5, attempt: 1, group: null, data: 1 }
const finish = { finishJob: 'a', queue: 'q', token: 5 }
const release = { ...finish, release: true }
const accepted = ok({ succeeded: true, index: 9, results: [] })
const passedOn = problem(409, 'job-passed-on', { outcome: 'committed' })

async function start(t: TestContext, answer: (count: number) => FakeAnswer) {
  const streams: ServerResponse[] = []
  const finishes: Record<string, unknown>[] = []
  const errors: unknown[] = []
  const send = (type: string, data: unknown) =>
    streams.at(-1)?.write(`event: ${type}\ndata: ${JSON.stringify(data)}\n\n`)
  const { client } = await scene(
    t,
    ({ path, body }) => {
      if (path === '/v1/transactions') return answer(finishes.push(JSON.parse(body).then[0]))
      if (path !== '/v1/sessions') return ok({})
      return (response) => {
        streams.push(response.writeHead(200, { 'content-type': 'text/event-stream' }))
        send('session', { id: 's', pings: true, nowMs: nowMs() })
        send('synced', { locks: [], jobs: [] })
      }
    },
    { onError: (error) => errors.push(Object(error).code ?? Object(error).message) },
  )
  /** Resolves after the requests that the client would send at once. */
  const settle = async () => {
    await client.status()
    await client.status()
  }
  return { client, queue: client.queue('q'), streams, send, finishes, errors, settle }
}

for (const [status, code] of [
  [507, 'store-full'],
  [507, 'storage-full'],
  [401, 'unauthorized'],
  [500, 'internal-error'],
] as const) {
  test(`a result that meets ${code} is kept, reported once, and stored before the worker stops`, async (t) => {
    const refusal = problem(status, code, { outcome: 'not_applied' })
    const { queue, send, finishes, errors } = await start(t, (count) => (count < 3 ? refusal : accepted))
    const worker = queue.work(() => 'sent')
    await worker.ready
    send('job', job)
    await until(() => finishes[0])
    await worker.stop({ graceMs: 3_600_000 })
    assert.deepEqual([finishes, errors], [Array(3).fill({ ...finish, result: 'sent' }), [code]])
  })
}

test('a failure that meets a full store keeps its error', async (t) => {
  const full = problem(507, 'store-full', { outcome: 'committed' })
  const { client, queue, send, finishes } = await start(t, (count) => (count < 2 ? full : accepted))
  await queue.work(() => Promise.reject('no luck')).ready
  send('job', job)
  await until(() => finishes[1])
  assert.deepEqual(finishes, Array(2).fill({ ...finish, error: 'no luck' }))
  await client.close()
})

test('a failure that is too large loses its stack first, and then the end of its error', async (t) => {
  const tooLarge = problem(413, 'command-too-large', { outcome: 'not_applied' })
  const { client, queue, send, finishes } = await start(t, (count) => (count < 3 ? tooLarge : accepted))
  await queue.work(() => Promise.reject(new Error('x'.repeat(500)))).ready
  send('job', job)
  await until(() => finishes[2])
  const sizes = finishes.map((one) => `${String(one.error).length} ${'stack' in one}`)
  assert.deepEqual(sizes, ['500 true', '500 false', '100 false'])
  await client.close()
})

test('a failure has its stack', async (t) => {
  const { client, queue, send, finishes } = await start(t, () => accepted)
  await queue.work(function renderAddress() {
    throw new Error('no street')
  }).ready
  send('job', job)
  const { error, stack } = await until(() => finishes[0])
  assert.equal(error, 'no street')
  assert.match(String(stack), /^Error: no street\n +at renderAddress /)
  await client.close()
})

for (const how of ['cancelled', 'timed-out', 'missing in a new stream'] as const) {
  test(`the place of a job that is ${how} is freed when its handler has returned, without a report`, async (t) => {
    const { client, queue, streams, send, finishes, errors, settle } = await start(t, () => passedOn)
    const [working, end] = [deferred<AbortSignal>(), deferred()]
    await queue.work((_, { signal }) => {
      working.resolve(signal)
      return end.promise
    }).ready
    send('job', job)
    const signal = await working.promise
    if (how === 'missing in a new stream') streams[0]?.end()
    else send('cancelled', { ...job, reason: how })
    await once(signal, 'abort')
    await settle()
    assert.deepEqual(finishes, [])
    end.resolve()
    await until(() => finishes[0])
    await client.close()
    assert.deepEqual([finishes, errors], [[release], []])
  })
}

test('the place of a cancelled job that never arrived is freed', async (t) => {
  const { client, queue, send, finishes } = await start(t, () => passedOn)
  await queue.work(() => {}).ready
  send('cancelled', { ...job, reason: 'cancelled' })
  assert.deepEqual(await until(() => finishes[0]), release)
  await client.close()
})

test('the place of a job that is cancelled while its outcome is kept is freed', async (t) => {
  const full = problem(507, 'storage-full', { outcome: 'not_applied' })
  const { client, queue, send, finishes } = await start(t, () => full)
  await queue.work(() => 1).ready
  send('job', job)
  await until(() => finishes[0])
  send('cancelled', { ...job, reason: 'cancelled' })
  await until(() => finishes.at(-1)?.release)
  await client.close()
})

test('after the grace, a job is released only when its handler has tidied up', async (t) => {
  const { queue, send, finishes, settle } = await start(t, () => accepted)
  const working = deferred()
  let finishesBeforeEnd: number | undefined
  const worker = queue.work(async (_, { signal }) => {
    working.resolve()
    await once(signal, 'abort')
    await settle()
    await settle()
    finishesBeforeEnd = finishes.length
  })
  await worker.ready
  send('job', job)
  await working.promise
  await worker.stop({ graceMs: 0 })
  assert.deepEqual([finishesBeforeEnd, finishes], [0, [release]])
})

test('`result` reads the job itself when the sidecar has no stream of waits', async (t) => {
  const { client, sidecar } = await scene(t, ({ method }) =>
    method === 'GET' ? ok({ id: 'a', state: 'done', result: 7 }) : problem(404, 'not-found'),
  )
  for (const _ of [1, 2]) assert.equal(await client.queue('q').result('a'), 7)
  assert.deepEqual(
    sidecar.requests.map(({ path }) => path),
    ['/v1/job-waits', '/v1/jobs/q/a', '/v1/jobs/q/a'],
  )
})
