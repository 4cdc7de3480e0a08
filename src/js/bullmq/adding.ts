// BullMQ's methods that add jobs. A job without a parent and without deduplication is added without reading first.

import type { IQueueBackend, JobJson } from 'bullmq'
import { pushAll } from '../../common/lists.ts'
import { partsOf } from '../client/changes.ts'
import { addDeduplicated } from './deduplicated-adds.ts'
import { addChild } from './flows/flow-adding.ts'
import { awaitFlowOf, restOfFlow } from './flows/partial-flows.ts'
import { readAll } from './reading/reading-together.ts'
import { addChangeOf } from './records.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

type Entry = Parameters<IQueueBackend['addJobs']>[0][number]

export const adding = {
  async addJob(queue, job, jobId) {
    if (!isSimple(job)) return await addAfterReading(queue, job, jobId)
    return (await addTogether(queue, [JSON.stringify(addChangeOf(queue.storeName, job, jobId))]))[0] as string
  },

  async addJobs(queue, entries, onAdded?: (index: number, id: string) => void) {
    const parts = [...partsOfBulk(queue, entries)].map((add) => add())
    const ids: string[] = []
    let failure: PromiseRejectedResult | undefined
    // As on Redis, the jobs after a refused one are still added.
    for (const [at, outcome] of (await Promise.allSettled(parts.map(({ added }) => added))).entries()) {
      if (outcome.status === 'rejected') failure ??= outcome
      else {
        for (const [offset, id] of outcome.value.entries()) onAdded?.((parts[at]?.first ?? 0) + offset, id)
        pushAll(ids, outcome.value)
      }
    }
    if (failure !== undefined) throw failure.reason
    return ids
  },
} satisfies Methods

/** Whether the job can be added without reading first: it has no parent and no deduplication. */
function isSimple({ parentKey, deduplicationId }: JobJson): boolean {
  return !parentKey && !deduplicationId
}

/**
 * Splits a bulk add into parts, and yields a function that sends each part. The caller converts all entries first, so
 * an invalid entry adds no job.
 */
function* partsOfBulk(queue: SidecarQueue, entries: readonly Entry[]) {
  const run: { readonly text: string; readonly id: string | undefined; readonly at: number }[] = []
  function* endRun() {
    for (const part of partsOf(run.splice(0))) {
      const texts = part.map(({ text }) => text)
      yield () => ({ first: part[0]?.at ?? 0, added: addTogether(queue, texts) })
    }
  }
  for (const [at, { job, jobId }] of entries.entries()) {
    if (isSimple(job))
      run.push({ text: JSON.stringify(addChangeOf(queue.storeName, job, jobId)), id: jobId || undefined, at })
    else {
      yield* endRun()
      yield () => ({ first: at, added: addAfterReading(queue, job, jobId).then((id) => [id]) })
    }
  }
  yield* endRun()
}

/** Adds a job that needs a read first, because it has a parent or a deduplication id. Resolves with the job's id. */
function addAfterReading(queue: SidecarQueue, job: JobJson, id: string | undefined): Promise<string> {
  if (!job.parentKey) return addDeduplicated(queue, job, id || undefined)
  return queue.connection.orderOf(queue.storeName).alone(() => addChild(queue, job, id || undefined))
}

/**
 * Adds jobs in one transaction and resolves with their ids. A job whose id exists gets a `duplicated` event instead. If
 * the existing job is in a partly added flow, the add is repeated once that flow is complete or removed.
 */
async function addTogether(queue: SidecarQueue, changes: readonly string[]): Promise<string[]> {
  const { connection, storeName, callOptions } = queue
  const { results } = await connection
    .orderOf(storeName)
    .send(changes, callOptions, (left) => connection.limits.lift(storeName, left))
  const ids = results.map(({ id }) => id as string)
  const repeats = ids.flatMap((id, at) => (results[at]?.existed ? { id, change: changes[at] as string } : []))
  if (repeats.length === 0 || (await tellDuplicates(queue, repeats, true))) return ids
  const records = await readAll(
    queue,
    repeats.map(({ id }) => id),
  )
  let hasWaited = false
  for (const record of records) hasWaited ||= await awaitFlowOf(queue, record)
  if (hasWaited)
    await addTogether(
      queue,
      repeats.map(({ change }) => change),
    )
  else await tellDuplicates(queue, repeats, false)
  return ids
}

/**
 * Publishes a `duplicated` event for each job. With `checksJobs`, it publishes nothing and resolves with false if a job
 * is gone, or waits for the rest of its flow.
 */
async function tellDuplicates(queue: SidecarQueue, jobs: readonly { readonly id: string }[], checksJobs: boolean) {
  const conditions = checksJobs
    ? jobs.map(({ id }) => ({ job: id, queue: queue.storeName, lacksMeta: restOfFlow }))
    : []
  const changes = jobs.map(({ id }) => queue.event('duplicated', { jobId: id }))
  // Ignore an error, because the add has succeeded even if its `duplicated` event is lost.
  const { succeeded } = await queue.transact({ if: conditions, changes }).catch(() => ({ succeeded: true }))
  return succeeded
}
