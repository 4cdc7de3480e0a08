// What a BullMQ application does while its calls are refused.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, test } from 'node:test'
import { Queue, Worker } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { failedWith } from '../../../../src/js/client/error.ts'

const options = { connection: {} }
let cluster: ClusterProcesses
let url: string

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1, env: () => ({ MAX_STORE_BYTES: '1MiB' }) })
  url = (await cluster.leader()).apiUrl
  useSidecar({ url })
})
after(() => cluster.close())

test('a worker that is refused again and again leaves the event loop to its application', async (t) => {
  const limiter = { max: 1, duration: 1000, groupKey: 'customer' }
  const worker = new Worker('refused', async () => {}, { ...options, limiter })
  t.after(() => worker.close())
  const [first] = await once(worker, 'error')
  assert.match(first.message, /Cannot use the option limiter\.groupKey/)
  let errors = 0
  // A blocked event loop would never end this test.
  worker.on('error', () => ++errors === 100 && void worker.close())
  await until('the worker has tried again', () => errors > 0)
  assert.ok(errors < 100)
})

test('a worker with a limiter starts on a full store, and empties it under its limit', async (t) => {
  const client = createClient({ url })
  const queue = new Queue('backlog', options)
  t.after(() => Promise.all([queue.close(), client.close()]))
  let added = 0
  for (const length of [200_000, 20_000, 2000, 0]) {
    await assert.rejects(
      async () => {
        for (; ; added++) await queue.add('n', 'x'.repeat(length), { removeOnComplete: true })
      },
      (error) => failedWith(error, 'store-full'),
    )
  }
  const worker = new Worker('backlog', async () => {}, { ...options, limiter: { max: 500, duration: 60_000 } })
  t.after(() => worker.close())
  const errors: Error[] = []
  let completed = 0
  worker.on('error', (error) => errors.push(error)).on('completed', () => completed++)
  await until('the backlog is gone', () => completed === added || errors.length > 0)
  assert.deepEqual(errors, [])
  assert.equal((await client.queue('bull:backlog').info()).settings.rate, '500/1m')
})
