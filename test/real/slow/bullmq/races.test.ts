// Edits, deduplication and job schedulers while several processes race, or die.

import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { after, before, type TestContext, test } from 'node:test'
import { type Job, Queue, Worker } from 'bullmq'
import { compiledPath } from '../../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { Transactions } from '../../../../src/js/client/transactions.ts'
import type { Orders } from '../../../tools/bullmq/programs/rival.ts'
import { soakTest } from '../../../tools/variants.ts'

const hourMs = 3_600_000
const options = { connection: {} }

class Rival {
  readonly completed: string[] = []
  readonly #answers: { value?: unknown; error?: string }[] = []
  readonly #child
  #orders = 0

  constructor(url: string) {
    this.#child = fork(compiledPath('test/tools/bullmq/programs/rival.ts'), [url], { execArgv: [] })
    this.#child.on('message', (message: { number: number; completed?: string; error?: string }) => {
      if (message.completed === undefined) this.#answers[message.number] = message
      else this.completed.push(message.completed)
    })
  }

  async order<Name extends keyof Orders>(order: Name, ...given: Parameters<Orders[Name]>) {
    const number = this.#orders++
    this.#child.send({ number, order, given })
    const { value, error } = await until(`the answer to ${order}`, () => this.#answers[number])
    assert.equal(error, undefined)
    return value as Awaited<ReturnType<Orders[Name]>>
  }

  async kill(): Promise<void> {
    if (this.#child.kill('SIGKILL')) await once(this.#child, 'close')
  }
}

let cluster: ClusterProcesses
let client: Client
let rivals: Rival[]
let urls: string[]

before(async () => {
  cluster = await ClusterProcesses.start({ size: 3 })
  await cluster.serve()
  urls = cluster.sidecars.map(({ apiUrl }) => apiUrl)
  useSidecar({ url: urls[0] })
  client = createClient({ url: urls[0], onError: () => {} })
  rivals = urls.map((url) => new Rival(url))
})
after(async () => {
  await Promise.all([client.close(), ...rivals.map((rival) => rival.kill())])
  await cluster.close()
})

let queueCount = 0

function open(t: TestContext) {
  const name = `races-${++queueCount}`
  const queue = new Queue(name, options)
  const worker = new Worker(name, null, options)
  t.after(() => Promise.all([worker.close(true), queue.close()]))
  const take = () => until('a job', () => worker.getNextJob('lock', { block: false }))
  const complete = (job: Job) => job.moveToCompleted(null, 'lock', false)
  const keys = async () => {
    const all = []
    for await (const { key } of client.kv.list({ prefix: `bullmq/bull:${name}/dedup` })) all.push(key)
    return all
  }
  return { name, queue, take, complete, keys, storeName: `bull:${name}` }
}

function race<Result>(act: (rival: Rival, at: number) => Promise<Result>): Promise<Result[]> {
  return Promise.all(rivals.map(act))
}

test('adds of several processes with one deduplication id make one job, whose end frees the id', async (t) => {
  const { name, queue, take, complete, keys } = open(t)
  const ids = await race((rival) => rival.order('add', name, 10, {}, { deduplication: { id: 'same' } }))
  const job = await take()
  assert.deepEqual([...new Set(ids.flat())], [job.id])
  assert.equal(await queue.count(), 0)
  await complete(job)
  assert.deepEqual(await keys(), [])
})

test('adds of several processes that replace each other leave one job, which the key names', async (t) => {
  const { name, queue } = open(t)
  const opts = { delay: hourMs, deduplication: { id: 'same', ttl: hourMs, extend: true, replace: true } }
  const ids = await race((rival) => rival.order('add', name, 8, {}, opts))
  assert.equal(new Set(ids.flat()).size, 24)
  const left = (await queue.getDelayed()).map(({ id }) => id)
  assert.deepEqual(left, [await queue.getDeduplicationJobId('same')])
})

test('adds that race with the end of the active job lead to exactly one further job', async (t) => {
  const { name, queue, take, complete, keys } = open(t)
  const opts = { deduplication: { id: 'same', keepLastIfActive: true } }
  await queue.add('job', 0, opts)
  for (let round = 1; round <= 8; round++) {
    const job = await take()
    assert.equal(job.data, round - 1)
    await Promise.all([race((rival) => rival.order('add', name, 2, round, opts)), complete(job)])
    assert.equal(await queue.count(), 1)
  }
  await complete(await take())
  assert.deepEqual([await queue.count(), await keys()], [0, []])
})

test('a bulk keeps its order, and its adds see each other', async (t) => {
  const { queue, take } = open(t)
  const add = (data: string, id?: string, more = {}) => ({
    name: 'job',
    data,
    opts: { ...(id && { deduplication: { id } }), ...more },
  })
  const replacing = { delay: hourMs, deduplication: { id: 'r', replace: true } }
  const jobs = await queue.addBulk([
    ...[add('a', 'a'), add('b', 'b', { jobId: 'own' }), add('a again', 'a'), add('same id', 'c', { jobId: 'own' })],
    ...[add('old', 'r', replacing), add('new', 'r', replacing), add('plain'), add('c', 'c')],
  ])
  assert.deepEqual(
    jobs.map(({ id }) => id),
    ['1', 'own', '1', 'own', '3', '4', '5', '6'],
  )
  assert.deepEqual(
    (await queue.getDelayed()).map(({ data }) => data),
    ['new'],
  )
  for (const data of ['a', 'b', 'plain', 'c']) assert.equal((await take()).data, data)
})

test('the first bulk of a new queue keeps the order of adds with deduplication', async (t) => {
  const { queue } = open(t)
  const numbers = Array.from({ length: 100 }, (_, at) => at)
  await queue.addBulk(numbers.map((data) => ({ name: 'job', data, opts: { deduplication: { id: `key-${data}` } } })))
  assert.deepEqual(
    (await queue.getJobs('waiting', 0, -1, true)).map(({ data }) => data),
    numbers,
  )
})

test('the last job that was kept runs even if the handler removes the deduplication key', async (t) => {
  const { queue, take, complete } = open(t)
  const opts = { deduplication: { id: 'same', keepLastIfActive: true } }
  await queue.add('job', 'first', opts)
  const job = await take()
  await queue.add('job', 'kept', opts)
  assert.equal(await job.removeDeduplicationKey(), true)
  await complete(job)
  assert.equal((await take()).data, 'kept')
})

test('a kept job counts as a duplicate if another job has taken its id, and keeps no later job out', async (t) => {
  const { queue, take, complete } = open(t)
  const deduplication = { id: 'same', keepLastIfActive: true }
  await queue.add('job', 'first', { deduplication })
  const job = await take()
  await queue.add('job', 'kept', { deduplication, jobId: 'own' })
  await queue.add('job', 'other', { jobId: 'own' })
  await complete(job)
  await queue.add('job', 'later', { deduplication })
  assert.deepEqual([(await take()).data, (await take()).data, await queue.count()], ['other', 'later', 0])
})

test('a job that is deleted or cancelled outside of BullMQ keeps no other job out', async (t) => {
  const { queue, storeName } = open(t)
  for (const mode of [{}, { ttl: hourMs }, { replace: true }, { keepLastIfActive: true }]) {
    for (const change of ['deleteJob', 'cancelJob']) {
      const deduplication = { id: change + JSON.stringify(mode), ...mode }
      const { id = '' } = await queue.add('job', 'old', { deduplication })
      await client.transaction({ then: [{ [change]: id, queue: storeName } as never] })
      assert.equal(await queue.getDeduplicationJobId(deduplication.id), null)
      const added = await queue.add('job', 'new', { deduplication })
      assert.equal((await queue.getJob(added.id ?? ''))?.data, 'new')
    }
  }
})

test('removeOrphanedJobs deletes the keys of jobs that were deleted or cancelled outside of BullMQ', async (t) => {
  const { name, queue, keys, storeName } = open(t)
  for (const id of ['deleteJob', 'cancelJob', 'stays']) await queue.add('job', {}, { jobId: id, deduplication: { id } })
  await client.transaction({ then: ['deleteJob', 'cancelJob'].map((id) => ({ [id]: id, queue: storeName }) as never) })
  await queue.removeOrphanedJobs()
  assert.deepEqual(await keys(), [`bullmq/bull:${name}/deduplication/stays`])
})

test('a ttl keeps jobs out after its job has completed and is gone', async (t) => {
  const { queue, take, complete } = open(t)
  const opts = { deduplication: { id: 'same', ttl: hourMs }, removeOnComplete: true }
  const { id } = await queue.add('job', {}, opts)
  await complete(await take())
  assert.deepEqual([(await queue.add('job', {}, opts)).id, await queue.count()], [id, 0])
})

test('a replacement without extend does not prolong the ttl', async (t) => {
  const { queue } = open(t)
  const opts = { delay: hourMs, deduplication: { id: 'same', ttl: 300, replace: true } }
  await until('a second job', async () => {
    await queue.add('job', {}, opts)
    return (await queue.getDelayedCount()) === 2
  })
})

test('reschedule gives the job the new delay, and leaves its data', async (t) => {
  const { queue, take } = open(t)
  const deduplication = { id: 'same', reschedule: true }
  const { id } = await queue.add('job', 'old', { deduplication, delay: hourMs })
  assert.equal((await queue.add('job', 'new', { deduplication, delay: 1 })).id, id)
  assert.equal((await take()).data, 'old')
})

test('log lines of several processes are all kept, each in its order and with its own count', async (t) => {
  const { name, queue } = open(t)
  const { id = '' } = await queue.add('job', {})
  const linesOf = (at: number) => Array.from({ length: 10 }, (_, line) => `${at} ${line}`)
  const counts = await race((rival, at) => rival.order('log', name, id, linesOf(at)))
  const { logs, count } = await queue.getJobLogs(id)
  assert.equal(count, 30)
  for (const [at, own] of counts.entries())
    assert.deepEqual(
      own.map((place) => logs[place - 1]),
      linesOf(at),
    )
})

test('edits that a handler does not await take effect before its job ends', async (t) => {
  const { queue, take, complete } = open(t)
  await queue.addBulk([false, true].map((removeOnComplete) => ({ name: 'job', data: {}, opts: { removeOnComplete } })))
  const lines = Array.from({ length: 250 }, (_, at) => `line ${at}`)
  for (const job of [await take(), await take()]) {
    const edits = lines.flatMap((line, at) => [job.log(line), at % 10 === 9 && job.updateProgress(at)])
    await Promise.all([...edits, job.updateData('last'), complete(job)])
  }
  const { data, progress } = (await queue.getJob('1')) ?? assert.fail()
  assert.deepEqual([data, progress, (await queue.getJobLogs('1')).logs], ['last', 249, lines])
})

test('a long log can be cut, and one that is too large keeps its newest lines', async (t) => {
  const { queue, take } = open(t)
  await queue.add('job', {})
  const job = await take()
  await Promise.all(Array.from({ length: 2500 }, (_, at) => job.log(`${at}`)))
  await job.clearLogs(2)
  assert.deepEqual(await queue.getJobLogs('1'), { logs: ['2498', '2499'], count: 2 })
  for (let at = 0; at < 12; at++) await job.log(`${at}`.padEnd(500_000))
  const { logs } = await queue.getJobLogs('1')
  assert.deepEqual(logs.map(Number), [4, 5, 6, 7, 8, 9, 10, 11])
})

test('a job takes new data while it runs elsewhere, and after it has completed', async (t) => {
  const { name, queue, take, complete } = open(t)
  await queue.add('job', 'first')
  const [rival] = rivals
  const other = new Rival(urls[1] as string)
  t.after(() => other.kill())
  await until(() => other.order('take', name).then((id) => id === '1'))
  await (await queue.getJob('1'))?.updateData('second')
  await other.kill()
  const job = await take()
  assert.equal(job.data, 'second')
  await complete(job)
  await job.updateData('third')
  await job.retry('completed')
  assert.equal(await rival?.order('act', name, '1', 'retry'), -3)
  assert.equal((await take()).data, 'third')
})

test('of several processes that promote or retry a job, one succeeds', async (t) => {
  const { name, queue, take } = open(t)
  await queue.add('job', {}, { delay: hourMs })
  assert.deepEqual((await race((rival) => rival.order('act', name, '1', 'promote'))).sort(), [-3, -3, 'done'])
  await (await take()).moveToFailed(new Error('broken'), 'lock', false)
  assert.deepEqual((await race((rival) => rival.order('act', name, '1', 'retry'))).sort(), [-3, -3, 'done'])
  assert.equal((await take()).attemptsMade, 1)
})

test('promoteJobs reaches a job that is edited between the list and the change', async (t) => {
  const { queue } = open(t)
  const job = await queue.add('n', 'old', { delay: hourMs })
  const mocked = t.mock.method(Transactions.prototype, 'send', async function (this: Transactions, line: string) {
    mocked.mock.restore()
    await job.updateData('new')
    return await this.send(line)
  })
  await queue.promoteJobs()
  const waiting = await queue.getWaiting()
  assert.deepEqual(
    waiting.map(({ data }) => data),
    ['new'],
  )
})

test('retryJobs and promoteJobs keep the priorities of the jobs', async (t) => {
  const { queue, take } = open(t)
  await queue.addBulk([{ priority: 1 }, { priority: 2, delay: hourMs }].map((opts) => ({ name: 'n', data: {}, opts })))
  await (await take()).moveToFailed(new Error('broken'), 'lock', false)
  await queue.retryJobs({ timestamp: Date.now() + hourMs })
  await queue.promoteJobs()
  assert.deepEqual(await queue.getCountsPerPriority([0, 1, 2]), { 0: 0, 1: 1, 2: 1 })
})

test('upserts of several processes leave one scheduler with one next run', async (t) => {
  const { name, queue } = open(t)
  for (const timingOf of [() => ({ every: hourMs }), (at: number) => ({ pattern: `0 0 ${at + 1} 1 *` })]) {
    await race((rival, at) => rival.order('upsert', name, timingOf(at)))
    const next = (await queue.getJobSchedulers()).map(({ next }) => `repeat:beat:${next}`)
    assert.deepEqual(
      (await queue.getJobs(['waiting', 'delayed'])).map(({ id }) => id),
      next,
    )
  }
})

test('an upsert does not bring back a time that has had its run', async (t) => {
  const { queue, take, complete, storeName } = open(t)
  const upsert = () => queue.upsertJobScheduler('beat', { pattern: '0 0 29 2 *' }, { opts: { removeOnComplete: true } })
  const first = await upsert()
  await client.transaction({ then: [{ updateJob: first.id ?? '', queue: storeName, delay: 0 }] })
  await complete(await take())
  const [next] = await queue.getDelayed()
  assert.notEqual(next?.id, first.id)
  assert.deepEqual([(await upsert()).id, await queue.count()], [next?.id, 1])
})

test('an upsert restores a next run that was deleted or cancelled outside of BullMQ', async (t) => {
  const { queue, storeName } = open(t)
  const upsert = () => queue.upsertJobScheduler('beat', { pattern: '0 0 29 2 *' })
  const { id } = await upsert()
  for (const change of ['deleteJob', 'cancelJob']) {
    await client.transaction({ then: [{ [change]: id, queue: storeName } as never] })
    assert.deepEqual([(await upsert()).id, await queue.getDelayedCount()], [id, 1])
  }
})

test('a scheduler goes on when an earlier job has the id of its next run', async (t) => {
  const { queue, take, complete } = open(t)
  const startDate = Date.now() + hourMs
  const upsert = (at: number) => queue.upsertJobScheduler('beat', { every: hourMs, startDate: at })
  await (await upsert(startDate + hourMs)).promote()
  await complete(await take())
  await queue.removeJobScheduler('beat')
  await (await upsert(startDate)).promote()
  await complete(await take())
  assert.deepEqual(
    (await queue.getDelayed()).map(({ id }) => id),
    [`repeat:beat:${startDate + 2 * hourMs}`],
  )
})

test('a scheduler goes on when its worker dies before it has added the next run', async (t) => {
  const { name, queue, take } = open(t)
  const { id } = await queue.upsertJobScheduler('beat', { every: hourMs })
  const doomed = new Rival(urls[1] as string)
  t.after(() => doomed.kill())
  await until(async () => (await doomed.order('take', name)) === id)
  await doomed.kill()
  assert.equal((await take()).id, id)
  assert.deepEqual([await queue.getDelayedCount(), (await queue.getJobScheduler('beat'))?.iterationCount], [1, 2])
})

test('an unchanged upsert ends although a worker moves the scheduler on before each of its writes', async (t) => {
  const { queue, take, complete } = open(t)
  const upsert = () => queue.upsertJobScheduler('beat', { every: 1 })
  await upsert()
  const { send } = Transactions.prototype
  let writes = 0
  t.mock.method(Transactions.prototype, 'send', async function (this: Transactions, ...all: Parameters<typeof send>) {
    if (all[0].includes('scheduler/beat') && ++writes < 5) await complete(await take())
    return await send.apply(this, all)
  })
  const { id } = await upsert()
  assert.deepEqual([writes, id], [1, `repeat:beat:${(await queue.getJobScheduler('beat'))?.next}`])
})

soakTest(
  'a scheduler keeps one chain while processes upsert it, and while workers and sidecars are killed',
  async (t) => {
    const { name, queue } = open(t)
    const timing = { every: 50 }
    const workers: Rival[] = []
    t.after(() => Promise.all(workers.map((worker) => worker.kill())))
    const completed = () => workers.flatMap((worker) => worker.completed)
    async function seeRuns(): Promise<void> {
      const wanted = completed().length + 5
      await until('further runs', () => completed().length >= wanted)
    }
    const startWorker = (url: string) => workers[workers.push(new Rival(url)) - 1]?.order('work', name)
    await Promise.all(urls.slice(1).map(startWorker))
    await rivals[0]?.order('upsert', name, timing)
    for (let round = 0; round < 2; round++) {
      await race((rival) => rival.order('upsert', name, timing))
      await seeRuns()
      const { id } = await cluster.leader()
      await Promise.all([workers[round]?.kill(), cluster.kill(id)])
      cluster.start(id)
      await startWorker(urls[round] as string)
      await seeRuns()
    }
    await queue.pause()
    await until('the running jobs to end', async () => (await queue.getActiveCount()) === 0)
    assert.deepEqual(completed().sort(), [...new Set(completed())].sort())
    const next = `repeat:beat:${(await queue.getJobScheduler('beat'))?.next}`
    await until('the next run to be due', async () => (await queue.getDelayedCount()) === 0)
    const unstarted = await queue.getWaiting()
    assert.equal(await queue.getJobState(next), 'waiting')
    assert.deepEqual(
      unstarted.filter(({ id = '' }) => id > next),
      [],
    )
  },
)
