// The BullMQ workers of actor-process.ts. A result names the start that made it, so a second completion would show.

import { setTimeout as pause } from 'node:timers/promises'
import { type Job, Worker } from 'bullmq'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import type { Happening, Part } from './actor-messages.ts'

export interface Result {
  /** The job's own number, and those of its children. */
  readonly sum: number
  readonly token: number
}

export async function runBullMqWorkers(
  url: string,
  { queues, concurrency, waits }: Extract<Part, { type: 'bullmq' }>,
  finished: Promise<unknown>,
  report: (happening: Happening) => void,
): Promise<void> {
  useSidecar({ url })
  const attemptOf = (job: Job) => ({ id: `${job.queueName} ${job.id}`, token: job.attemptsStarted })
  async function process(job: Job<number>): Promise<Result> {
    report({ type: 'started', ...attemptOf(job) })
    await (waits ? finished : pause(job.data % 8))
    const children = job.name === 'parent' ? Object.values(await job.getChildrenValues<Result>()) : []
    return { sum: children.reduce((sum, child) => sum + child.sum, job.data), token: job.attemptsStarted }
  }
  for (const queue of queues) {
    // By default, BullMQ fails a job whose worker dies for the second time.
    const worker = new Worker(queue, process, { connection: {}, concurrency, maxStalledCount: 1000 })
    worker.on('completed', (job) => report({ type: 'completed', ...attemptOf(job) }))
    worker.on('failed', (job, { message }) => report({ type: 'trouble', message: `${job?.id} failed: ${message}` }))
    worker.on('error', ({ message }) => report({ type: 'trouble', message }))
    await worker.waitUntilReady()
  }
  report({ type: 'ready' })
}
