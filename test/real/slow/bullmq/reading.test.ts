// What a program reads of a queue: its events, its lists and its workers. And the calls that change many jobs.

import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { type Processor, Queue, QueueEvents, Worker, type WorkerOptions } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { Caller } from '../../../../src/js/client/calls/caller.ts'

const options = { connection: {} }
let cluster: ClusterProcesses
let queues = 0

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
  useSidecar({ url: cluster.sidecars[0]?.apiUrl as string })
})
after(() => cluster.close())

function setUp(t: TestContext) {
  const name = `reading-${++queues}`
  function closing<Each extends { close(): Promise<void> }>(each: Each): Each {
    t.after(() => each.close())
    return each
  }
  async function listen(...names: readonly string[]) {
    const events = closing(new QueueEvents(name, options))
    const heard: string[] = []
    for (const event of names)
      events.on(event as 'active', ({ jobId, prev }) => heard.push([event, jobId, prev].join(' ').trim()))
    await events.waitUntilReady()
    return { events, heard }
  }
  const work = (processor: Processor | null, more?: Partial<WorkerOptions>) =>
    closing(new Worker(name, processor, { ...options, ...more }))
  return { queue: closing(new Queue(name, options)), listen, work }
}

function jobs(count: number, optsOf: (at: number) => object = () => ({})) {
  return Array.from({ length: count }, (_, at) => ({ name: 'n', data: at, opts: optsOf(at) }))
}

test('the events of a job that is delayed, fails once and completes come in the order of Redis', async (t) => {
  const { queue, listen, work } = setUp(t)
  const { heard } = await listen('added', 'delayed', 'waiting', 'active', 'progress', 'completed', 'failed', 'drained')
  const job = await queue.add('n', {}, { delay: 3_600_000, attempts: 2 })
  await job.updateData({ changed: true })
  await job.changeDelay(7_200_000)
  await job.promote()
  work(async (running) => {
    if (running.attemptsMade === 0) throw new Error('once')
    await running.updateProgress(50)
  })
  await until('the queue is drained', () => heard.includes('drained'))
  assert.equal(
    heard.join(', '),
    'added 1, delayed 1, delayed 1, waiting 1 delayed, active 1 waiting, waiting 1 active, active 1 waiting, progress 1, completed 1 active, drained',
  )
})

test('a large result and a long error arrive whole, also when the job is removed at its end', async (t) => {
  const { queue, listen, work } = setUp(t)
  const { events } = await listen()
  const results: unknown[] = []
  events.on('completed', ({ returnvalue }) => results.push(returnvalue))
  events.on('failed', ({ failedReason }) => results.push(failedReason))
  const text = 'x'.repeat(70_000)
  await queue.addBulk(jobs(3, (at) => ({ removeOnComplete: at === 1 })))
  work(async ({ data }) => (data === 2 ? Promise.reject(new Error(text)) : text))
  await until('all jobs have ended', () => results.length === 3)
  assert.ok(results.every((result) => result === text))
})

test('waitUntilFinished learns the ends that fall into a restart of the sidecar', async (t) => {
  const { queue, listen, work } = setUp(t)
  const { events, heard } = await listen('completed', 'failed')
  const added = await queue.addBulk(jobs(3, (at) => ({ removeOnComplete: at === 2 })))
  const looks = t.mock.method(queue.getBackend(), 'isFinished')
  const ends = Promise.allSettled(added.map((job) => job.waitUntilFinished(events)))
  await until('each call has looked at its job', () => looks.mock.callCount() === 3)
  await Promise.all(looks.mock.calls.map(({ result }) => result))

  // The listener connects again only after the jobs have ended.
  const { stream } = Caller.prototype
  let haveEnded = false
  t.mock.method(Caller.prototype, 'stream', async function* (this: Caller, ...all: Parameters<typeof stream>) {
    if (all[0].path.endsWith('/events')) await until('the jobs have ended', () => haveEnded)
    yield* stream.apply(this, all)
  })
  await cluster.kill('n1')
  cluster.start('n1')
  work(async ({ data }) => (data === 1 ? Promise.reject(new Error('no')) : 'yes'))
  await until('no job is left', async () => (await queue.getJobCountByTypes('waiting', 'active')) === 0)
  haveEnded = true

  const told = (await ends).map((end) => (end.status === 'fulfilled' ? end.value : end.reason.message))
  assert.match(told.join(), /^yes,no,Cannot tell how job 3 has ended/)
  assert.deepEqual(heard, ['completed 1 active', 'failed 2 active'])
  assert.equal(await (await queue.add('n', 0)).waitUntilFinished(events), 'yes')
})

test('a page of jobs takes two requests, and has them in the order of their start', async (t) => {
  const { queue } = setUp(t)
  await queue.addBulk(jobs(1200, (at) => (at < 4 ? { priority: 4 - at } : { lifo: at === 1199 })))
  const calls = t.mock.method(Caller.prototype, 'callRequest')
  const dataOf = async (...all: Parameters<Queue['getJobs']>) => (await queue.getJobs(...all)).map(({ data }) => data)
  assert.equal((await dataOf('waiting', 500, 599, true)).length, 100)
  assert.equal(calls.mock.calls.filter((call) => call.arguments[0].path.startsWith('/v1/jobs/')).length, 2)
  assert.deepEqual(await dataOf('waiting', 0, 2, true), [1199, 4, 5])
  assert.deepEqual(await dataOf('waiting', -2, -1), [4, 1199])
  assert.deepEqual(await dataOf('prioritized', 1, -1, true), [2, 1, 0])
  assert.equal((await dataOf('waiting')).length, 1196)
  assert.deepEqual(await queue.getCountsPerPriority([0, 1, 9]), { 0: 1196, 1: 1, 9: 0 })
})

test('promoteJobs, clean and drain reach jobs beyond one page, and keep the next job of a scheduler', async (t) => {
  const { queue } = setUp(t)
  await queue.addBulk(jobs(1100, () => ({ delay: 3_600_000 })))
  await queue.promoteJobs()
  await queue.upsertJobScheduler('yearly', { pattern: '0 0 1 1 *' })
  assert.deepEqual(await queue.getJobCounts('waiting', 'delayed'), { waiting: 1100, delayed: 1 })
  assert.deepEqual(await queue.clean(3_600_000, 0, 'wait'), [])
  assert.deepEqual(await queue.clean(-60_000, 2, 'wait'), ['1', '2'])
  await queue.drain(true)
  assert.deepEqual(await queue.getJobCounts('waiting', 'delayed'), { waiting: 0, delayed: 1 })
  await queue.obliterate()
  assert.deepEqual([await queue.count(), await queue.getJobSchedulersCount(), await queue.isPaused()], [0, 0, false])
})

test('workers are listed until they close, and their metrics add up', async (t) => {
  const { queue, work } = setUp(t)
  const workers = ['a', 'b'].map((name) =>
    work(async () => {}, { name, concurrency: 5, metrics: { maxDataPoints: 9 } }),
  )
  await until('both workers are listed', async () => (await queue.getWorkersCount()) === 2)
  await queue.addBulk(jobs(50))
  await until('all jobs are completed', async () => (await queue.getCompletedCount()) === 50)
  await Promise.all(workers.map((worker) => worker.close()))
  await until('no worker is listed', async () => (await queue.getWorkersCount()) === 0)
  assert.equal((await queue.getMetrics('completed')).meta.count, 50)
})
