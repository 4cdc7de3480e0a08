// Flows that need several transactions, children that race, and processes that die while they add a flow.

import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { type FlowJob, FlowProducer, type Job, type Processor, Queue, WaitingChildrenError, Worker } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { Transactions } from '../../../../src/js/client/transactions.ts'

const options = { connection: {} }
let cluster: ClusterProcesses
let client: Client
let queues = 0

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
  useSidecar({ url: cluster.sidecars[0]?.apiUrl })
  client = createClient({ url: cluster.sidecars[0]?.apiUrl })
})
after(async () => {
  await client.close()
  await cluster.close()
})

/** A new queue. `started` are the names of the jobs that its workers have got. */
function setUp(t: TestContext) {
  const queueName = `flows-${++queues}`
  const [queue, producer] = [new Queue(queueName, options), new FlowProducer(options)]
  const started: string[] = []
  const workers: Worker[] = []
  t.after(() => Promise.all([queue, producer, ...workers].map((each) => each.close())))
  function work(processor: Processor = async ({ name }) => name): void {
    const noting: Processor = (job, token) => {
      started.push(job.name)
      return processor(job, token)
    }
    workers.push(new Worker(queueName, noting, { ...options, concurrency: 50 }))
  }
  const node = (name: string, more: Partial<FlowJob> = {}) =>
    ({ name, queueName, data: {}, ...more, opts: { jobId: name, ...more.opts } }) as FlowJob
  const leaves = (count: number) => Array.from({ length: count }, (_, at) => node(`leaf-${at}`))
  const reaches = (id: string, state: string) =>
    until(`${id} is ${state}`, async () => (await queue.getJobState(id)) === state)
  const count = async () => Object.values(await queue.getJobCounts()).reduce((a, b) => a + b)
  return { queue, producer, started, work, node, leaves, reaches, count }
}

const { send } = Transactions.prototype

test('a parent of hundreds of children starts once and last, and each child ends with one transaction', async (t) => {
  const { producer, started, work, node, leaves, reaches } = setUp(t)
  const sends = t.mock.method(Transactions.prototype, 'sendForAttempt')
  let results: Record<string, unknown> = {}
  work(async (job) => {
    if (job.name === 'middle') results = await job.getChildrenValues()
    return job.name
  })
  await producer.add(node('root', { children: [node('middle', { children: leaves(400) })] }))
  await reaches('root', 'completed')
  assert.deepEqual([started.length, ...started.slice(-2)], [402, 'middle', 'root'])
  assert.deepEqual(new Set(Object.values(results)), new Set(leaves(400).map(({ name }) => name)))
  const lines = sends.mock.calls.map((call) => call.arguments[0]).filter((line) => line.includes('"finishJob":"leaf'))
  assert.equal(lines.length, 400)
  assert.ok(lines.every((line) => line.includes('"updateJob":"middle"')))
})

test('a large flow whose last job is refused runs nothing, and leaves nothing', async (t) => {
  const { queue, producer, started, work, node, leaves, reaches, count } = setUp(t)
  work()
  const children = [...leaves(200), node('huge', { data: 'x'.repeat(17 * 1024 * 1024) })]
  await assert.rejects(producer.add(node('root', { children })), /MAX_COMMAND_BYTES|bytes/)
  await queue.add('later', {}, { jobId: 'later' })
  await reaches('later', 'completed')
  assert.deepEqual([started, await count()], [['later'], 1])
})

/** Adds the flow, but sends nothing from the third transaction with this text on. */
async function cutOff(t: TestContext, add: () => Promise<unknown>, text = '"addJob"'): Promise<void> {
  let count = 0
  const dying = t.mock.method(
    Transactions.prototype,
    'send',
    function (this: Transactions, ...all: Parameters<typeof send>) {
      if (all[0].includes(text)) count++
      return count > 2 ? Promise.reject(new Error('The process has died')) : send.apply(this, all)
    },
  )
  await assert.rejects(add(), /has died/)
  dying.mock.restore()
}

async function flowKeysOf({ qualifiedName }: Queue): Promise<string[]> {
  const keys = []
  for await (const { key } of client.kv.list({ prefix: `bullmq/${qualifiedName}/flow/` })) keys.push(key)
  return keys
}

/** Saves the wait of 15 s. */
async function expireLease(queue: Queue): Promise<void> {
  const lease = (await flowKeysOf(queue)).find((key) => key.endsWith('/lease')) ?? assert.fail()
  await client.kv.delete(lease)
}

/** BullMQ gives these random ids. */
function unnamed({ name: queueName }: Queue, count: number): FlowJob[] {
  return Array.from({ length: count }, (_, at) => ({ name: `leaf-${at}`, queueName }))
}

test('a large flow that was cut off runs once when it is added again', async (t) => {
  const { queue, producer, started, work, node, reaches, count } = setUp(t)
  const flow = node('root', { children: unnamed(queue, 260) })
  await cutOff(t, () => producer.add(flow))
  assert.ok((await count()) > 200)
  await expireLease(queue)
  await producer.add(flow)
  work()
  await reaches('root', 'completed')
  assert.deepEqual([started.length, new Set(started).size, started.at(-1)], [261, 261, 'root'])
  assert.deepEqual([await count(), await flowKeysOf(queue)], [261, []])
})

test('a job of a flow that was cut off keeps no other job out', async (t) => {
  const { queue, producer, node } = setUp(t)
  const deduplication = { id: 'd' }
  // Each of these children fills a transaction.
  const large = ['a', 'b'].map((name) => node(name, { data: 'x'.repeat(300_000) }))
  const flows = [node('unique', { opts: { deduplication } }), node('root', { children: large })]
  for (const add of [
    () => queue.add('later', {}, { jobId: 'root' }),
    () => queue.add('later', {}, { deduplication }),
    () => queue.add('later', {}, { jobId: 'root', deduplication: { id: 'other' } }),
    () => producer.add(node('later', { opts: { deduplication } })),
  ]) {
    await cutOff(t, () => producer.addBulk(flows))
    await expireLease(queue)
    await add()
    assert.deepEqual(
      (await queue.getJobs()).map(({ name }) => name),
      ['later'],
    )
    await queue.drain()
  }
})

test('a worker removes a flow that was cut off, but not while its lease lasts', async (t) => {
  const { queue, producer, started, work, node, leaves, count } = setUp(t)
  const other = setUp(t)
  await cutOff(t, () => producer.add(node('root', { children: [...leaves(10), ...unnamed(other.queue, 260)] })))
  await queue.removeOrphanedJobs()
  assert.equal(await count(), 11)
  await expireLease(queue)
  work()
  await until(async () => (await flowKeysOf(queue)).length === 0)
  assert.deepEqual([started, await count(), await other.count()], [[], 0, 0])
})

test('a worker completes a flow whose producer died after the last part', async (t) => {
  const { queue, producer, started, work, node, reaches } = setUp(t)
  await cutOff(t, () => producer.add(node('root', { children: unnamed(queue, 260) })), '"deleteMeta":["awaits:the')
  assert.ok((await queue.getWaitingChildrenCount()) > 1)
  work()
  await reaches('root', 'completed')
  assert.deepEqual([started.length, await flowKeysOf(queue)], [261, []])
})

test('a producer that was taken for dead adds nothing more, and says so', async (t) => {
  for (const text of ['"addJob":"', '"state":"added"']) {
    const { queue, producer, node, leaves, count } = setUp(t)
    const slow = t.mock.method(Transactions.prototype, 'send', async function (this: Transactions, line: string) {
      if (line.includes(text) && (await count()) > 0) {
        slow.mock.restore()
        await expireLease(queue)
        await queue.removeOrphanedJobs()
      }
      return await send.call(this, line)
    })
    await assert.rejects(producer.add(node('root', { children: leaves(130) })), /it was removed.*Add it again/)
    assert.deepEqual([await count(), await flowKeysOf(queue)], [0, []])
  }
})

test('two producers of the same large flow both succeed, and each job runs once', async (t) => {
  const { producer, started, work, node, leaves, reaches } = setUp(t)
  await Promise.all([1, 2].map(() => producer.add(node('root', { children: leaves(130) }))))
  work()
  await reaches('root', 'completed')
  assert.deepEqual([started.length, started.at(-1)], [131, 'root'])
})

test('obliterate removes the jobs of a flow that was cut off from other queues too', async (t) => {
  const [{ queue, producer, node }, other] = [setUp(t), setUp(t)]
  await cutOff(t, () => producer.add(node('root', { children: unnamed(other.queue, 260) })))
  await queue.obliterate()
  assert.deepEqual([await other.count(), await flowKeysOf(queue)], [0, []])
})

test('a flow that release 0.5 has left is replaced by a repeat, or removed after ten minutes', async (t) => {
  const { queue, producer, started, work, node, reaches, count } = setUp(t)
  const { qualifiedName: queueKey } = queue
  const held = { 'awaits:the rest of its flow': true }
  for (const id of ['repeated', 'forgotten']) {
    const root = { id, meta: { ...held, [`awaits:child ${queueKey}:of-${id}`]: {} } }
    const child = { id: `of-${id}`, meta: { ...held, parent: { id, queueKey } } }
    await client.transaction({ then: [root, child].map((job) => ({ addJob: queueKey, data: {}, ...job }) as never) })
  }
  await producer.add(node('repeated', { children: unnamed(queue, 1) }))
  await queue.removeOrphanedJobs()
  assert.equal(await count(), 4)
  const laterMs = Date.now() + 11 * 60_000
  const clock = t.mock.method(Date, 'now', () => laterMs)
  work()
  await until(async () => (await count()) === 2)
  clock.mock.restore()
  await reaches('repeated', 'completed')
  assert.deepEqual(started, ['leaf-0', 'repeated'])
})

test('a job that gets a parent while it runs tells that parent of its end', async (t) => {
  const { queue, producer, started, work, node, reaches } = setUp(t)
  let mayEnd = false
  work(async (job) => (job.name === 'child' ? until('the adoption', () => mayEnd) : job.getChildrenValues()))
  await queue.add('child', {}, { jobId: 'child' })
  await until('the start of the child', () => started.length === 1)
  await producer.add(node('root', { children: [node('child')] }))
  assert.equal(await queue.getJobState('root'), 'waiting-children')
  mayEnd = true
  await reaches('root', 'completed')
  assert.deepEqual(Object.keys((await queue.getJob('root'))?.returnvalue), [`${queue.qualifiedName}:child`])
})

test('parents that begin to wait while their children end all complete, after those children', async (t) => {
  const { queue, work, reaches } = setUp(t)
  work(async (job: Job, token = '') => {
    if (job.name === 'child') return 1
    const parent = { id: String(job.id), queue: job.queueQualifiedName }
    if (job.attemptsStarted === 1) for (const _ of [1, 2, 3]) await queue.add('child', {}, { parent })
    if (await job.moveToWaitingChildren(token)) throw new WaitingChildrenError()
    return Object.keys(await job.getChildrenValues()).length
  })
  const parents = await queue.addBulk(Array.from({ length: 20 }, () => ({ name: 'parent', data: {} })))
  for (const { id = '' } of parents) {
    await reaches(id, 'completed')
    assert.equal((await queue.getJob(id))?.returnvalue, 3)
  }
})

test('a child with a long id fails its parent, and its retry lets the parent complete', async (t) => {
  const { queue, producer, work, node, reaches } = setUp(t)
  const id = 'é'.repeat(190)
  const key = `${queue.qualifiedName}:${id}`
  work(async (job) => (job.name === 'child' && job.attemptsMade === 0 ? assert.fail() : 'fine'))
  const child = node('child', { opts: { jobId: id, failParentOnFailure: true } })
  const { job: root } = await producer.add(node('root', { children: [child] }))
  await reaches('root', 'failed')
  assert.equal((await queue.getJob('root'))?.failedReason, `child ${key} failed`)
  assert.deepEqual((await root.getDependencies()).failed, [key])
  await (await queue.getJob(id))?.retry()
  await reaches(id, 'completed')
  await root.retry()
  await reaches('root', 'completed')
  assert.deepEqual(await root.getChildrenValues(), { [key]: 'fine' })
})

const retries: Readonly<Record<string, (queue: Queue) => Promise<unknown>>> = {
  'an operator': (queue) => client.queue(queue.qualifiedName).retry('child'),
  retryJobs: (queue) => queue.retryJobs({ timestamp: Date.now() + 3_600_000 }),
}

for (const [caller, retry] of Object.entries(retries)) {
  test(`the result of a child that ${caller} has retried replaces its failure in the parent`, async (t) => {
    for (const opts of [{ failParentOnFailure: true }, { ignoreDependencyOnFailure: true }]) {
      const [parents, { queue, producer, work, node, reaches }] = [setUp(t), setUp(t)]
      work(async ({ attemptsMade }) => (attemptsMade === 0 ? assert.fail() : 'fine'))
      const { job: root } = await producer.add(parents.node('root', { children: [node('child', { opts })] }))
      await reaches('child', 'failed')
      await retry(queue)
      await reaches('child', 'completed')
      const processed = { [`${queue.qualifiedName}:child`]: 'fine' }
      assert.deepEqual(await root.getDependencies(), { processed, unprocessed: [], failed: [], ignored: {} })
    }
  })
}

test('after retryJobs, a parent waits again for its child, and a child without its parent is retried too', async (t) => {
  const { queue, producer, node } = setUp(t)
  const worker = new Worker(queue.name, null, options)
  t.after(() => worker.close())
  const parents = setUp(t)
  for (const name of ['removed', 'kept']) {
    await producer.add(parents.node(name, { children: [node(name)] }))
    await (await worker.getNextJob('lock'))?.moveToCompleted(1, 'lock', false)
  }
  await parents.queue.remove('removed', { removeChildren: false })
  await queue.retryJobs({ state: 'completed', timestamp: Date.now() + 3_600_000 })
  const { processed, unprocessed } = (await (await parents.queue.getJob('kept'))?.getDependencies()) ?? {}
  assert.deepEqual([processed, unprocessed, await queue.getWaitingCount()], [{}, [`${queue.qualifiedName}:kept`], 2])
  assert.equal((await worker.getNextJob('lock'))?.id, 'removed', 'the children keep their order')
})

test('the removal of a large subtree lets the parent above it continue, and no job within it', async (t) => {
  const { queue, producer, started, work, node, leaves, reaches, count } = setUp(t)
  const children = leaves(100).map((leaf) => node(leaf.name, { opts: { delay: 3_600_000 } }))
  await producer.add(node('root', { children: [node('middle', { children })] }))
  work()
  assert.equal(await queue.remove('middle'), 1)
  await reaches('root', 'completed')
  assert.deepEqual([started, await count()], [['root'], 1])
})

test('a drain deletes a parent with the last of its many children', async (t) => {
  const { queue, producer, node, leaves, count } = setUp(t)
  await producer.add(node('root', { children: [node('middle', { children: leaves(150) })] }))
  await queue.drain()
  assert.equal(await count(), 0)
})
