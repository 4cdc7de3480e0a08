// The objects of BullMQ with which a random program works on one backend, and all that they show.

import {
  type BackendFactory,
  type ConnectionOptions,
  FlowProducer,
  type Job,
  type JobType,
  Queue,
  Worker,
} from 'bullmq'
import { hourMs } from '../scenarios/scene.ts'

export const lock = 'lock'
/** Only these lists have an order that does not depend on the clock. */
const orderedTypes = ['waiting', 'prioritized']

/** A worker that runs at most one job. With more, the backend would fetch jobs ahead. */
export interface Slot {
  readonly worker: Worker
  job: Job | undefined
}

export class Side {
  readonly queues: readonly Queue[]
  readonly slots: readonly Slot[]
  readonly flows: FlowProducer

  /** Without `backend`, the objects get the default one. */
  constructor(names: readonly string[], connection: ConnectionOptions, backend?: BackendFactory) {
    const options = { connection, autorun: false, lockDuration: hourMs }
    this.queues = names.map((name) => new Queue(name, { connection }, backend))
    this.slots = [...names, ...names].map((name) => ({
      worker: new Worker(name, null, options, backend),
      job: undefined,
    }))
    this.flows = new FlowProducer({ connection }, backend)
  }

  view(): Promise<unknown> {
    return Promise.all(this.queues.map(viewOfQueue))
  }

  async closeWorkers(): Promise<void> {
    await Promise.all(this.slots.map(({ worker }) => worker.close(true)))
  }

  async close(): Promise<void> {
    await Promise.all([this.closeWorkers(), this.flows.close(), ...this.queues.map((queue) => queue.close())])
  }
}

async function viewOfQueue(queue: Queue) {
  const counts = Object.entries(await queue.getJobCounts()).filter(([, count]) => count > 0)
  const lists = counts.map(async ([type, count]) => {
    const jobs = await queue.getJobs(type as JobType, 0, -1, true)
    if (!orderedTypes.includes(type)) jobs.sort((a, b) => (String(a.id) < String(b.id) ? -1 : 1))
    return [type, { count, jobs: jobs.map(lineOf) }]
  })
  return Object.fromEntries(await Promise.all(lists))
}

export function lineOf(job: Job): string {
  const { id, name, data, progress, priority, returnvalue, failedReason, attemptsMade, attemptsStarted } = job
  const { parentKey, deduplicationId } = job
  const outcome = { returnvalue: returnvalue ?? undefined, failedReason, attempts: [attemptsStarted, attemptsMade] }
  return JSON.stringify({ id, name, data, progress, priority, parentKey, deduplicationId, ...outcome })
}
