// Handlers by name, `around`, and the options and changes of jobs, with one real sidecar.

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { after, before, type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import type { Job, NamedQueue } from '../../../../../src/js/client/client.ts'
import { connect, failure } from '../../../../tools/client/client-kit.ts'
import { startTracing } from '../../../../tools/client/jobs/telemetry-kit.ts'

let cluster: ClusterProcesses

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
})
after(() => cluster.close())

function start(t: TestContext) {
  return connect(t, { url: cluster.get('n1').apiUrl, onError: () => {} })
}

test('a worker chooses the handler by name, with the type of its data', async (t) => {
  const hooks: NamedQueue<{ paid: { cents: number }; refunded: string }> = start(t).queue('names')
  hooks.work({ paid: ({ data }) => data.cents + 1, refunded: ({ data }) => data.toUpperCase() })
  const paid = await hooks.add({ cents: 1 }, { name: 'paid' })
  const [refunded] = await hooks.addMany(['a'], { name: 'refunded' })
  assert.deepEqual([await hooks.result(paid.id), await hooks.result(refunded?.id ?? '')], [2, 'A'])
  // @ts-expect-error The data belongs to another name.
  await hooks.add('a', { name: 'paid', delay: '1h' })
  // @ts-expect-error A handler is missing.
  assert.throws(() => hooks.work({}), /without a handler/)
  // @ts-expect-error It is not a function.
  assert.throws(() => hooks.work({ paid: 1 }), /handler for "paid"/)
})

test('the handlers of a queue without types for its names may state their own', async (t) => {
  const queue = start(t).queue('stated')
  queue.work({ paid: ({ data }: Job<number>) => data + 1 })
  assert.equal(await queue.result((await queue.add(1, { name: 'paid' })).id), 2)
  // @ts-expect-error It is neither a function nor an object.
  assert.throws(() => queue.work(1), /without a handler/)
  const typed = start(t).queue<number, number>('typed')
  // @ts-expect-error The data is a number.
  typed.work((job: Job<string>) => job.attempt)
  // @ts-expect-error The result is a number.
  typed.work(() => 'text')
})

test('an unknown name is snoozed for 30 s, and spends attempts from an hour after its add', async (t) => {
  const queue = start(t).queue<number>('unknown-names')
  queue.work({ paid: ({ data }) => data + 1 })
  const { id } = await queue.add(1, { name: 'toString', attempts: 1 })
  const { at, history, attempts } = await until(async () => {
    const job = await queue.get(id)
    return job?.state === 'delayed' ? job : null
  })
  assert.deepEqual([Date.parse(at) - Date.parse(history[0]?.endedAt ?? ''), attempts], [30_000, 0])
  const now = Date.now
  t.mock.method(Date, 'now', () => now() + 3_600_000)
  await queue.update(id, { delay: 0 })
  assert.match((await failure(queue.result(id))).message, /no handler for the name "toString": it has paid/)
  const nameless = await queue.add(1, { attempts: 1 })
  assert.match((await failure(queue.result(nameless.id))).message, /no handler for a job without a name/)
})

test('a worker reports each unknown name once', async (t) => {
  const queue = start(t).queue<number>('reported-names')
  const errors: string[] = []
  queue.work({ paid: () => {} }, { onError: (error) => void errors.push(String(error)) })
  for (const name of ['payed', 'payed', 'refunded']) await queue.add(1, { name })
  await queue.result((await queue.add(1, { name: 'paid' })).id)
  const names = errors.map((text) => /no handler for the name "(\w+)": it has paid\. It snoozes/.exec(text)?.[1])
  assert.deepEqual(names, ['payed', 'refunded'])
})

test('a worker reports a handler that keeps its slot after maxRun, and none that has returned', async (t) => {
  const queue = start(t).queue<string>('hanging')
  const errors: string[] = []
  const started = new Set<string>()
  queue.work(
    ({ data }, { signal }) => {
      started.add(data)
      return new Promise((resolve) => data === 'listens' && signal.addEventListener('abort', resolve))
    },
    { graceMs: 0, onError: (error, job) => void errors.push(`${job?.data}: ${error}`) },
  )
  for (const id of ['listens', 'hangs']) {
    await queue.configure({ maxRun: '1h' })
    await queue.add(id, { id, attempts: 1 })
    // With a short limit from the start, the job could time out before its handler is called.
    await until(() => started.has(id))
    await queue.configure({ maxRun: 1 })
    await until(async () => (await queue.get(id))?.state === 'failed')
  }
  const first = await until(async () => errors[0] ?? null)
  assert.match(first, /^hangs: .*longer than maxRun allows, but its handler has not returned, and keeps its slot/)
})

test('`around` wraps each attempt, sees no error for a sleep, and cannot lose an outcome', async (t) => {
  const queue = start(t).queue('around')
  const storage = new AsyncLocalStorage<string>()
  const seen: unknown[] = []
  queue.work(
    async ({ attempt }, { sleep }) => {
      await sleep('a', 0)
      if (attempt === 1) throw new Error('once')
      return storage.getStore()
    },
    { around: async ({ id }, run) => void seen.push(await storage.run(id, run).catch(String)) },
  )
  await queue.add(null, { id: 'a', minBackoff: 0 })
  assert.deepEqual([await queue.result('a'), seen], ['a', [undefined, 'Error: once', 'a']])
})

test('an `around` that does not call `run` fails the attempt', async (t) => {
  const queue = start(t).queue('no-run')
  queue.work(() => {}, { around: () => {} })
  const { id } = await queue.add(null, { attempts: 1 })
  assert.match((await failure(queue.result(id))).message, /`around` has not called `run`/)
})

test('a job gets all its options, and can be replaced, changed and deleted with its queue', async (t) => {
  const queue = start(t).queue('options')
  const { settings } = await queue.configure({ fair: true, groupRate: '5/1s', maxBytes: '1MiB', keepResults: 5000 })
  assert.deepEqual([settings.fair, settings.groupRate, settings.keepResults], [true, '5/1s', '5s'])
  assert.equal((await queue.configure({ maxBytes: Number.POSITIVE_INFINITY })).settings.maxBytes, null)
  for (const name of ['maxFailed', 'maxResults'] as const) {
    assert.equal((await queue.configure({ [name]: 5 })).settings[name], 5)
    assert.equal((await queue.configure({ [name]: Number.POSITIVE_INFINITY })).settings[name], null)
  }
  const own = { attempts: 2, minBackoff: 1000, maxBackoff: 2000, maxRun: '1m', keep: 0 }
  const debounce = { unique: 'u', replace: true, delay: 60_000, maxDelay: 120_000 }
  const { id } = await queue.add(1, { name: 'n', meta: { big: 2n ** 60n, old: 1 }, ...own, ...debounce })
  assert.deepEqual(await queue.add(2, debounce), { id, existed: true })
  await queue.update(id, { meta: { more: null }, deleteMeta: ['old'], priority: 3 })
  const job = (await queue.get(id)) ?? assert.fail()
  assert.deepEqual([job.name, job.data, job.priority, job.meta], ['n', 2, 3, { big: 2n ** 60n, more: null }])
  assert.deepEqual(job.settings, { attempts: 2, minBackoff: '1s', maxBackoff: '2s', maxRun: '1m', keep: '0s' })
  assert.equal((await failure(queue.update('missing', { priority: 1 }))).code, 'job-not-found')
  await assert.rejects(queue.update(id, { name: 'x' } as never), /update with the option `name`/)
  assert.deepEqual([await queue.delete(), await queue.get(id)], [{ existed: true }, null])
})

test('`addMany` takes options for each job, and data that look like options stay data', async (t) => {
  const queue = start(t).queue<{ id: string; data?: number }>('many')
  const list = [{ id: 'a', data: 1 }, { id: 'b' }, { id: 'a' }]
  const added = await queue.addMany(list, { group: 'g', priority: 9, each: ({ id }, priority) => ({ id, priority }) })
  assert.deepEqual(
    added.map(({ id, existed }) => `${id} ${existed}`),
    ['a false', 'b false', 'a true'],
  )
  const b = await queue.get('b')
  assert.deepEqual([b?.group, b?.priority], ['g', 1])
  const [plain] = await queue.addMany(list)
  assert.deepEqual([plain?.existed, (await queue.get(plain?.id ?? ''))?.data], [false, list[0]])
  for (const each of [async () => ({}), (_: unknown, at: number) => (at === 2 ? { gruop: 'g' } : {})])
    await assert.rejects(queue.addMany(list, { each: each as never }), TypeError)
  assert.equal((await queue.info()).waiting, 5)
})

test('transactions and finishes test and change jobs, and an impossible change fails its job at once', async (t) => {
  const raft = start(t)
  const [queue, others] = [raft.queue<string>('changing'), raft.queue('changed')]
  await others.addMany(['a', 'b', 'c'], { each: (id) => ({ id: String(id) }) })
  const isAsRead = { job: 'a', queue: 'changed', version: (await others.get('a'))?.version ?? '' }
  const change = () => raft.transaction({ if: [isAsRead], then: [{ updateJob: 'a', queue: 'changed', delay: 60_000 }] })
  assert.deepEqual([(await change()).succeeded, (await change()).succeeded], [true, false])
  queue.work(({ data }, { onFinish }) => {
    onFinish({ cancelJob: 'b', queue: 'changed' }, { deleteJob: 'c', queue: 'changed' })
    onFinish({ updateJob: data, queue: 'changed', data: 'new' })
  })
  assert.match((await failure(queue.result((await queue.add('missing')).id))).message, /no job with this id/)
  await queue.result((await queue.add('a')).id)
  const [a, b, c] = await Promise.all(['a', 'b', 'c'].map((id) => others.get(id)))
  assert.deepEqual([a?.data, a?.state, b?.state, c], ['new', 'delayed', 'cancelled', null])
})

test('`setSchedules` deletes the other schedules of its prefix, but none after a mistake', async (t) => {
  const raft = start(t)
  const one = { every: '1h', job: { queue: 'nightly', name: 'n', unique: 'u', maxRun: 60_000 } }
  await raft.schedule('other', one)
  assert.deepEqual(await raft.setSchedules('app.', { a: one, b: one }), { removed: [] })
  assert.match((await failure(raft.setSchedules('app.', { c: { ...one, every: 'x' } }))).message, /schedule app\.c/)
  await assert.rejects(raft.setSchedules('app.', new Map([['a', one]]) as never), TypeError)
  assert.deepEqual(await raft.setSchedules('app.', { b: one }), { removed: ['app.a'] })
  const left: unknown[] = []
  for await (const { name, job } of raft.schedules()) left.push(`${name} ${job?.unique} ${job?.maxRun}`)
  assert.deepEqual(left, ['app.b u 1m', 'other u 1m'])
})

test('a trace continues from the add to each attempt, to children and to follow-up jobs', async (t) => {
  const { ended, inSpan } = startTracing(t)
  const raft = start(t)
  const orders = raft.queue('orders')
  for (const name of ['parts', 'mails', 'audits']) raft.queue(name).work(() => {})
  orders.work(async ({ attempt }, { children, onFinish }) => {
    if (attempt === 1) throw new Error('once')
    await children('parts', [{ queue: 'parts' }])
    await inSpan('own', async () => onFinish({ addJob: 'mails', data: null }))
  })
  const keyed = () => raft.transaction({ then: [{ addJob: 'keyed', data: 1 }] }, { idempotencyKey: 'traced' })
  await inSpan('request', async () => {
    await orders.add(null, { id: 'a', minBackoff: 0, meta: { own: 1 } })
    await raft.queue('audits').addMany([1])
    await raft.transaction({ then: [{ addJob: 'audits', data: 2 }] })
    await keyed()
  })
  assert.equal((await keyed()).duplicate, true)
  await until(() => ended.length === 9)
  const nameOf = (id?: string) => ended.find(({ spanId }) => spanId === id)?.name
  assert.deepEqual(ended.map(({ name, parentId, error = 'ok' }) => `${nameOf(parentId)} > ${name}: ${error}`).sort(), [
    'own > process mails: ok',
    'process orders > own: ok',
    'process orders > process parts: ok',
    'request > process audits: ok',
    'request > process audits: ok',
    'request > process orders: ok',
    'request > process orders: ok',
    'request > process orders: once',
    'undefined > request: ok',
  ])
  assert.equal(new Set(ended.map(({ traceId }) => traceId)).size, 1)
  assert.deepEqual(Object.keys((await orders.get('a'))?.meta ?? {}), [
    'own',
    'traceparent',
    'path!',
    'kids#parts',
    'kids!parts',
  ])
})

test('a job without a trace begins its own, and the span of a failed attempt has the type of the error', async (t) => {
  const { ended, inSpan } = startTracing(t)
  const queue = start(t).queue<string>('untraced')
  let isHanging = false
  await inSpan('startup', async () => {
    queue.work(async ({ data }, { signal }) => {
      if (data === 'throws') throw new RangeError('too far')
      if (data === 'coded') throw Object.assign(new Error('reset'), { code: 'ECONNRESET' })
      isHanging = data === 'hangs'
      if (isHanging) await once(signal, 'abort')
      return data === 'unstorable' ? { toJSON: assert.fail } : null
    })
  })
  for (const id of ['done', 'throws', 'coded', 'unstorable', 'hangs']) await queue.add(id, { id, attempts: 1 })
  await until(() => isHanging)
  await queue.configure({ maxRun: 1 })
  await until(() => ended.length === 6)
  const spans = ended.slice(1)
  assert.deepEqual(
    spans.map(({ parentId, attributes }) => [parentId, attributes['error.type']]),
    [undefined, 'RangeError', 'ECONNRESET', 'TypeError', 'job-timed-out'].map((type) => [undefined, type]),
  )
  assert.deepEqual(spans[0]?.attributes, {
    'messaging.system': 'raft-sidecar',
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    'messaging.destination.name': 'untraced',
    'messaging.message.id': 'done',
    'raft_sidecar.job.attempt': 1,
  })
})
