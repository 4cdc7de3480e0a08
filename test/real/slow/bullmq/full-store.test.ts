// What running jobs can still do when the store is full. random-programs.test.ts has the crowded store.

import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { Queue, Worker } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { Resends } from '../../../../src/js/client/jobs/resends.ts'

const options = { connection: {} }
let cluster: ClusterProcesses
let client: Client

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1, env: () => ({ MAX_STORE_BYTES: '1MiB' }) })
  const { apiUrl: url } = await cluster.leader()
  useSidecar({ url })
  client = createClient({ url })
})
after(async () => {
  await client.close()
  await cluster.close()
})

function open(t: TestContext) {
  const queue = new Queue('chores', options)
  const worker = new Worker('chores', null, { ...options, metrics: { maxDataPoints: 10 } })
  t.after(async () => {
    await client.kv.deletePrefix('filler/')
    await queue.obliterate({ force: true })
    await Promise.all([worker.close(true), queue.close()])
  })
  return { queue, take: () => until('a job', () => worker.getNextJob('lock', { block: false })) }
}

async function fill(): Promise<void> {
  let count = 0
  const isAccepted = (size: number) => client.kv.set(`filler/${count++}`, 'x'.repeat(size)).catch(() => false)
  for (const size of [100_000, 10_000, 1000, 1]) while (await isAccepted(size));
}

test('on a full store, the run of a scheduler starts, adds the next run, and saves its notes', async (t) => {
  const { queue, take } = open(t)
  const { id = '' } = await queue.upsertJobScheduler('clean', { every: 3_600_000 })
  await fill()
  const text = 'x'.repeat(2000)
  await assert.rejects(queue.add('job', text), { code: 'store-full' })
  const job = await take()
  await Promise.all([job.log(text), job.updateData(text), job.updateProgress({ text })])
  const { data, progress } = (await queue.getJob(id)) ?? assert.fail()
  assert.deepEqual([data, progress, (await queue.getJobLogs(id)).logs], [text, { text }, [text]])
  assert.equal(await queue.getDelayedCount(), 1)
})

test('on a full store, a program that starts can upsert its scheduler, unless that has changed', async (t) => {
  const { queue } = open(t)
  const upsert = (every: number, data = 'same') => queue.upsertJobScheduler('clean', { every }, { data })
  const { id } = await upsert(3_600_000)
  await fill()
  assert.equal((await upsert(3_600_000)).id, id)
  await assert.rejects(upsert(7_200_000), { code: 'store-full' })
  await assert.rejects(upsert(3_600_000, 'other'), { code: 'store-full' })
})

test('beyond the reserve, a log line waits for room, and progress is left out', async (t) => {
  const { queue, take } = open(t)
  await queue.add('job', {}, { jobId: 'a' })
  const job = await take()
  await fill()
  await job.log('x'.repeat(150_000))

  const pauses = t.mock.method(Resends.prototype, 'pauseAfter')
  await job.log('x'.repeat(150_000))
  await job.updateProgress('y'.repeat(2000))
  const logged = job.log('last')
  await until(() => pauses.mock.callCount() > 0)
  await client.kv.deletePrefix('filler/')
  assert.deepEqual([await logged, (await queue.getJob('a'))?.progress], [3, 0])
})

test('obliterate also deletes the metrics that a worker of this process has not saved yet', async (t) => {
  const { queue, take } = open(t)
  await queue.add('job', {})
  await (await take()).moveToCompleted(null, 'lock', false)
  await queue.obliterate()
  assert.equal((await queue.getMetrics('completed')).meta.count, 0)
})
