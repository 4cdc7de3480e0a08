// Measures a transaction that may use the reserve: the room above the store's limit in which begun jobs can finish.
// jobs/room.ts decides from these measures whether to accept the transaction.

import type { FinishJob } from './commands/job-changes.ts'
import { hasToken, type Transaction, type TransactionChange } from './commands/transaction.ts'
import { detailsBytes, type Job, jobOverheadBytes, jsonMemoryOf } from './jobs/job.ts'
import type { Queue } from './jobs/queue.ts'
import type { Queues } from './jobs/queues.ts'
import { hasLastingResult } from './jobs/retention.ts'
import type { QueuedJob, ReserveWrite } from './jobs/room.ts'
import { memoryOf } from './size.ts'

interface Growths {
  /** The bytes that the whole transaction adds to the store. */
  readonly growthBytes: number
  /** Returns what to add to `growthBytes` to get the growth that remains once the finished job has been deleted. */
  lastingBytesOf(attempt: Finishing): number
}

/** A running job, with the finish that ends its attempt. */
export interface Finishing {
  readonly queue: Queue
  readonly job: Job
  readonly finish: FinishJob
}

/**
 * Returns the bytes that a successful finish adds to the store. Its result counts as added, and the job's data as
 * freed. So does the job's overhead, if a full store soon deletes the done job.
 */
export function growthOfSuccess(success: Finishing, growthOfMeta: number): number {
  const { job, finish } = success
  const { json = '', deletes } = finish
  const addedBytes = deletes && !job.details.parent?.isPinned ? 0 : growthOfMeta + memoryOf(json)
  return addedBytes - jsonMemoryOf(job) - (isRetained(success) ? 0 : jobOverheadBytes)
}

/**
 * Returns what to add to `growth` to get the lasting effect of a job's success on the store's size. A retained job
 * stays whole, and a child that its parent may still read keeps its fixed overhead. Any other done job is soon deleted.
 */
export function lastingBytesOfSuccess(success: Finishing, growth: number): number {
  if (isRetained(success)) return 0
  return success.job.details.parent?.isPinned ? jobOverheadBytes : -growth - bytesOf(success.job)
}

/** Whether the done job stays because its `keep` or its queue's `keepResults` asks for that. */
function isRetained({ queue, job, finish }: Finishing): boolean {
  return !finish.deletes && hasLastingResult(job, queue.settings, queue.store.version)
}

/**
 * Describes a transaction for jobs/room.ts, which decides whether it may use the reserve above the store's limit. Call
 * it after all other checks have passed.
 */
export function writeOf(
  queues: Queues,
  { conditions = [], changes }: Transaction,
  { growthBytes, lastingBytesOf }: Growths,
): ReserveWrite {
  const find = ({ queue, id }: { readonly queue: string; readonly id: string }): readonly QueuedJob[] => {
    const job = queues.get(queue)?.jobs.get(id)
    return job === undefined ? [] : [{ queue, job }]
  }
  const writers = conditions.filter(hasToken).flatMap(find)
  const receivers: QueuedJob[] = []
  let lastingBytes = growthBytes
  for (const change of changes) {
    if (change.op === 'add' && change.parent !== undefined) for (const one of find(change.parent)) writers.push(one)
    if (change.op === 'send') for (const one of find(change)) receivers.push(one)
    if (change.op !== 'finish') continue
    const { queue, job } = queues.findRunning(change) as { queue: Queue; job: Job }
    writers.push({ queue: queue.name, job })
    if (change.outcome === 'done') lastingBytes += lastingBytesOf({ queue, job, finish: change })
  }
  // List each job once, because a transaction that adds many children names their parent for each one.
  const distinct = [...new Map(writers.map((writer) => [writer.job, writer])).values()]
  return { growthBytes, lastingBytes, writers: distinct, receivers, isKept: !changes.every(isProgress) }
}

/** Returns the approximate memory of a job with its data and details. */
function bytesOf(job: Job): number {
  return jobOverheadBytes + jsonMemoryOf(job) + detailsBytes(job.details)
}

/** Whether the change only updates a job's `progress`. */
function isProgress(change: TransactionChange): boolean {
  return (
    change.op === 'update-job' &&
    change.json === undefined &&
    change.meta?.length === 1 &&
    change.meta[0]?.[0] === 'progress'
  )
}
