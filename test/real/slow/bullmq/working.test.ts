// How jobs reach the workers of BullMQ, and when they go back.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, type TestContext, test } from 'node:test'
import { type Processor, Queue, Worker, type WorkerOptions } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { Transactions } from '../../../../src/js/client/transactions.ts'

const options = { connection: {} }
const shortLocks = { lockDuration: 200, stalledInterval: 20 }
let cluster: ClusterProcesses
let client: Client
let queues = 0

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
  const url = cluster.sidecars[0]?.apiUrl as string
  useSidecar({ url })
  client = createClient({ url })
})
after(async () => {
  await client.close()
  await cluster.close()
})

function setUp(t: TestContext, name = `working-${++queues}`) {
  const queue = new Queue(name, options)
  t.after(() => queue.close())
  function work(processor: Processor | null, more?: Partial<WorkerOptions>) {
    const worker = new Worker(name, processor, { ...options, ...more })
    t.after(() => worker.close(true))
    return worker
  }
  const untilCount = (state: 'completed' | 'failed', count: number) =>
    until(`${count} jobs are ${state}`, async () => (await queue.getJobCountByTypes(state)) === count)
  return { queue, work, untilCount, stored: client.queue(`bull:${name}`) }
}

function drained(worker: Worker): Promise<void> {
  return new Promise((resolve) => worker.once('drained', resolve))
}

test('a job that BullMQ abandons because of an unknown back-off goes back, and counts as stalled', async (t) => {
  const { queue, work, untilCount } = setUp(t)
  const stalled: string[] = []
  const worker = work(async ({ attemptsStarted }) => assert.equal(attemptsStarted, 2), shortLocks)
  worker.on('error', () => {}).on('stalled', (id) => stalled.push(id))
  await queue.add('n', {}, { attempts: 2, backoff: { type: 'unknown' } })
  await untilCount('completed', 1)
  await until('the stall is reported', () => stalled.length > 0)
  assert.deepEqual(stalled, ['1'])
  assert.equal((await queue.getJob('1'))?.stalledCounter, 1)
})

test('the signal of an attempt that times out aborts, and its job starts again when the processor has ended', async (t) => {
  const { queue, work, untilCount, stored } = setUp(t)
  const reasons: unknown[] = []
  await queue.add('n', {})
  await stored.configure({ maxRun: '1s' })
  const worker = work(
    async ({ attemptsStarted }, _token, signal) => {
      if (attemptsStarted === 1) {
        await once(signal as AbortSignal, 'abort')
        await stored.configure({ maxRun: '1h' })
      }
      reasons.push(signal?.reason)
    },
    { lockDuration: 3_600_000 },
  )
  worker.on('error', () => {})
  await untilCount('completed', 1)
  assert.deepEqual(reasons, ['The worker has lost the lock of its job', undefined])
})

test('after a forced close of the last worker, its job starts elsewhere only after its lock and its signal', async (t) => {
  const { queue, work, untilCount } = setUp(t)
  const events: string[] = []
  await queue.add('n', {})
  // This worker gets a connection of its own.
  useSidecar({ url: cluster.sidecars[0]?.apiUrl as string })
  const sinceMs = performance.now()
  const first = work(
    (_job, _token, signal) => {
      events.push('started')
      return new Promise(() => signal?.addEventListener('abort', () => events.push('aborted')))
    },
    { lockDuration: 2000 },
  )
  await until('the start', () => events.length > 0)
  await first.close(true)
  work(async () => void events.push(performance.now() - sinceMs < 2000 ? 'started early' : 'started elsewhere'))
  await untilCount('completed', 1)
  assert.deepEqual(events, ['started', 'aborted', 'started elsewhere'])
})

test('a lock that a program extends also holds in the cluster', async (t) => {
  const { queue, work, stored } = setUp(t)
  await queue.add('n', {})
  const worker = work(null, { lockDuration: 1000 })
  const job = await worker.getNextJob('token')
  const { mock } = t.mock.method(Transactions.prototype, 'send')
  assert.equal(await job?.extendLock('token', 3_600_000), 1)
  assert.ok(mock.calls.some((call) => call.arguments[0].includes('"lock":"3600000ms"')))
  await job?.moveToCompleted('result', 'token', false)
  assert.equal((await stored.get('1'))?.state, 'done')
})

test('a processor that blocks the event loop for longer than its lock keeps its job', async (t) => {
  const { queue, work, untilCount } = setUp(t)
  let runs = 0
  async function block() {
    runs++
    for (let round = 0; round < 3; round++) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * shortLocks.lockDuration)
      await queue.getActiveCount()
    }
  }
  work(block, shortLocks)
  work(block, shortLocks)
  await queue.add('n', {})
  await untilCount('completed', 1)
  assert.equal(runs, 1)
})

test('adds that are not awaited keep their order, over many requests and among bulks and deduplicated adds', async (t) => {
  const { queue } = setUp(t)
  const padding = 'x'.repeat(1000)
  const adds = Array.from({ length: 900 }, (_, at) => {
    if (at % 7 === 0) return queue.addBulk([{ name: 'n', data: { at } }])
    return queue.add('n', { at, padding }, at % 400 === 1 ? { deduplication: { id: `${at}` } } : {})
  })
  await Promise.all(adds)
  const waiting = await queue.getJobs('waiting', 0, -1, true)
  assert.deepEqual(
    waiting.map(({ data }) => data.at),
    [...adds.keys()],
  )
})

test('beside a worker, a refused add and a repeated id do not harm the adds that are made with them', async (t) => {
  const { queue, work } = setUp(t)
  await drained(work(async () => {}))
  const ids = ['a', 'a', 'x'.repeat(300), 'b']
  const added = await Promise.allSettled(ids.map((jobId) => queue.add('n', {}, { jobId })))
  assert.deepEqual(
    added.map((one) => (one.status === 'fulfilled' ? one.value.id : null)),
    ['a', 'a', null, 'b'],
  )
})

test('jobs that were fetched for slots that no longer exist go back in their order', async (t) => {
  const { queue, work } = setUp(t)
  await queue.addBulk([1, 2, 3, 4, 5, 6].map((data) => ({ name: 'n', data })))
  const worker = work(() => new Promise(() => {}), { concurrency: 5, autorun: false })
  worker.concurrency = 2
  void worker.run()
  await new Promise((resolve) => worker.once('active', resolve))
  await until('only two jobs are active', async () => (await queue.getActiveCount()) === 2)
  assert.deepEqual(
    (await queue.getJobs('waiting', 0, -1, true)).map(({ data }) => data),
    [3, 4, 5, 6],
  )
})

test('an idle worker that pauses gets no job, and its neighbour in the process still does', async (t) => {
  const { queue, work, untilCount, stored } = setUp(t)
  const [first, second] = [work(async () => 'first'), work(async () => 'second')]
  await Promise.all([drained(first), drained(second)])
  await first.pause()
  await queue.add('n', {})
  await untilCount('completed', 1)
  assert.equal((await queue.getJob('1'))?.returnvalue, 'second')
  await second.pause()
  await queue.add('n', {})
  const { state, history } = (await stored.get('2')) ?? {}
  assert.deepEqual({ state, history }, { state: 'waiting', history: [] })
})

test('an idle worker goes on after its queue was obliterated', async (t) => {
  const { queue, work, untilCount, stored } = setUp(t)
  await drained(work(async () => {}))
  await queue.obliterate()
  await queue.add('n', {})
  await untilCount('completed', 1)
  const { attempts, maxFailed } = (await stored.info()).settings
  assert.deepEqual([attempts, maxFailed], [10_000_000, null])
})

test('a worker without a limiter removes the rate only when no worker with one has been seen lately', async (t) => {
  const { work, stored } = setUp(t)
  const limited = work(async () => {}, { limiter: { max: 5, duration: 60_000 } })
  await drained(limited)
  await drained(work(async () => {}))
  assert.equal((await stored.info()).settings.rate, '5/1m')
  await limited.close()
  await client.kv.delete(`bullmq/${stored.name}/limiter`)
  await drained(work(async () => {}))
  assert.equal((await stored.info()).settings.rate, null)
})

test('a worker leaves a rate that an operator has set', async (t) => {
  const { work, stored } = setUp(t)
  await stored.configure({ rate: '7/1m' })
  await drained(work(async () => {}))
  assert.equal((await stored.info()).settings.rate, '7/1m')
})

test('a result that the sidecar refuses fails the job with the cause, and without another run', async (t) => {
  const { queue, work, untilCount } = setUp(t)
  work(async () => 'x'.repeat(3 * 1024 * 1024)).on('error', () => {})
  await queue.add('n', {}, { attempts: 3 })
  await untilCount('failed', 1)
  const job = await queue.getJob('1')
  assert.match(job?.failedReason ?? '', /The sidecar refused the outcome of job 1/)
  assert.equal(job?.attemptsStarted, 1)
})

test('the record of a job has its name, its progress and its error, and a plain job has no meta', async (t) => {
  const { queue, work, untilCount, stored } = setUp(t)
  await queue.addBulk(['resize', 'plain'].map((name) => ({ name, data: {} })))
  work(async (job) => {
    if (job.name === 'plain') return
    await job.updateProgress(40)
    throw new Error('too wide')
  })
  await untilCount('completed', 1)
  const { name, progress, error, history } = (await stored.get('1')) ?? {}
  assert.deepEqual({ name, progress, error }, { name: 'resize', progress: 40, error: 'too wide' })
  assert.match(history?.[0]?.stack ?? '', /working\.test/)
  assert.equal((await stored.get('2'))?.meta, undefined)
})

test("an operator's edit replaces the data that a job has got after its end", async (t) => {
  const { queue, work, stored } = setUp(t)
  await queue.add('n', 'first')
  const job = (await work(null).getNextJob('lock')) ?? assert.fail()
  await job.moveToCompleted(null, 'lock', false)
  await job.updateData('second')
  await job.retry('completed')
  assert.equal((await queue.getJob('1'))?.data, 'second')
  await stored.update('1', { data: 'edited' })
  assert.equal((await queue.getJob('1'))?.data, 'edited')
})

test("the backend resets an operator's attempts with a warning, and keeps the other settings", async (t) => {
  const { queue, stored } = setUp(t)
  await queue.add('n', {})
  await stored.configure({ attempts: 2, maxRun: '10m' })
  const { mock } = t.mock.method(process, 'emitWarning', () => {})
  useSidecar({ url: cluster.sidecars[0]?.apiUrl })
  await setUp(t, queue.name).queue.add('n', {})
  const { attempts, maxRun } = (await stored.info()).settings
  assert.deepEqual([attempts, maxRun], [10_000_000, '10m'])
  assert.match(String(mock.calls[0]?.arguments[0]), /attempts of bull:working-\d+ has no effect/)
})

test('queues and jobs keep names that the store would refuse, and similar names stay apart', async (t) => {
  const [one, other] = [setUp(t, `{größe} ${'x'.repeat(200)}a`), setUp(t, `{größe} ${'x'.repeat(200)}b`)]
  for (const name of ['', 'y'.repeat(300)]) {
    const { id = '' } = await one.queue.add(name, { large: 2 ** 60 })
    const job = await one.work(null).getNextJob('token')
    assert.deepEqual([job?.id, job?.name, job?.data], [id, name, { large: 2 ** 60 }])
    assert.equal(await other.queue.getJob(id), undefined)
  }
})

test('an option that the backend would have to interpret, and does not know, is refused', async (t) => {
  const { queue } = setUp(t)
  const removeOnComplete = { count: 1, bytes: 1000 }
  await assert.rejects(queue.add('n', {}, { removeOnComplete }), /Cannot use the option removeOnComplete\.bytes/)
  await assert.rejects(queue.add('n', {}, { group: { id: 'a' } } as object), /groups of BullMQ Pro/)
})
