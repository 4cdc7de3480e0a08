// A process of an application that carries out the orders of its test, so that several processes can race.

import { Job, type JobsOptions, Queue, type RepeatOptions, Worker } from 'bullmq'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'

useSidecar({ url: process.argv[2] })
const options = { connection: {} }
const queues = new Map<string, Queue>()

function queueOf(name: string): Queue {
  const queue = queues.get(name) ?? new Queue(name, options)
  queues.set(name, queue)
  return queue
}

async function jobOf(name: string, id: string): Promise<Job> {
  const job = new Job(queueOf(name), '', {}, {}, id)
  await queueOf(name).waitUntilReady()
  return job
}

const orders = {
  async add(name: string, count: number, data: unknown, opts: JobsOptions) {
    const jobs = await Promise.all(Array.from({ length: count }, () => queueOf(name).add('job', data, opts)))
    return jobs.map(({ id }) => id)
  },
  async log(name: string, id: string, lines: string[]) {
    const job = await jobOf(name, id)
    const counts = []
    for (const line of lines) counts.push(await job.log(line))
    return counts
  },
  async act(name: string, id: string, method: 'retry' | 'promote') {
    const job = await jobOf(name, id)
    return await job[method]().then(
      () => 'done',
      (error) => error.code,
    )
  },
  async upsert(name: string, timing: RepeatOptions) {
    return (await queueOf(name).upsertJobScheduler('beat', timing, { opts: { removeOnComplete: true } }))?.id
  },
  /** Takes a job, and never gets to the scheduler's next run. */
  async take(name: string) {
    const worker = new Worker(name, null, options)
    await worker.waitUntilReady()
    return (await worker.getBackend().moveToActive('lock'))[1]
  },
  async work(name: string) {
    const worker = new Worker(name, async () => {}, { ...options, concurrency: 2 })
    worker.on('error', () => {})
    worker.on('completed', ({ id }) => process.send?.({ completed: id }))
    await worker.waitUntilReady()
  },
}
export type Orders = typeof orders

process.on('message', async ({ number, order, given }: { number: number; order: keyof Orders; given: never }) => {
  const outcome = await (orders[order] as (...all: never) => Promise<unknown>)(...given).then(
    (value) => ({ value }),
    (error) => ({ error: String(error?.stack) }),
  )
  process.send?.({ number, ...outcome })
})
process.on('disconnect', () => process.exit())
