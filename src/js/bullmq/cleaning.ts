// Calls that change many jobs: drain, clean, obliterate, retry and promote. Each job has a transaction of its own, on
// the condition that it is still as it was listed. So a job that starts meanwhile is left alone.

import { pushAll } from '../../common/lists.ts'
import { pause } from '../client/calls/waiting.ts'
import { planRemovalOfDeduplicated, removeOrphanedClaims } from './deduplication.ts'
import { unsupported } from './errors.ts'
import { deleteChildren } from './flows/flow-removal.ts'
import { planRetryInFlow, readParent } from './flows/flows.ts'
import { removeKeylessFlows, settleFlows } from './flows/partial-flows.ts'
import { type Plan, timeTextOf } from './plan.ts'
import { metadataWritten } from './queue-metadata.ts'
import { metricsSaved } from './reading/metrics.ts'
import { pagesOf, type Section, sectionsOf } from './reading/sections.ts'
import { countsAfterRetry, type JobRecord, jobJsonOf } from './records.ts'
import { isNextOfScheduler } from './schedulers.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

const deletionPollMs = 20

export const cleaning = {
  async drain(queue, withDelayed) {
    const sections = [{ state: 'waiting' }, ...(withDelayed ? sectionsOf('delayed') : [])]
    for await (const records of pagesOf(queue, sections)) await removeAll(queue, await unscheduled(queue, records))
  },

  async cleanJobsByState(queue, type, latestMs, limit = 0) {
    const hasEnded = type === 'completed' || type === 'failed'
    // Clean no active job. BullMQ on Redis cleans an active job only if it has no lock, and here each one has a worker.
    const sections = type === 'active' ? [] : sectionsOf(type).map((one) => (hasEnded ? until(one, latestMs) : one))
    const most = limit > 0 ? limit : Number.POSITIVE_INFINITY
    const ids: string[] = []
    for await (const records of pagesOf(queue, sections, Math.max(most, 100))) {
      const old = hasEnded ? [...records] : await unscheduled(queue, records.filter(usedUntil(latestMs)))
      while (old.length > 0 && ids.length < most) pushAll(ids, await removeAll(queue, old.splice(0, most - ids.length)))
      if (ids.length >= most) break
    }
    await queue.change(queue.event('cleaned', { count: String(ids.length) }))
    return ids
  },

  async obliterate(queue, { force }) {
    const { connection, storeName, callOptions } = queue
    const info = await queue.info()
    if (!info.settings.paused) throw new Error('Cannot obliterate non-paused queue')
    if (info.running > 0 && !force) throw new Error('Cannot obliterate queue with active jobs')
    await Promise.all([settleFlows(queue, 'now'), metricsSaved(queue)])
    // Remove the jobs whose parent is in another queue first. That parent would otherwise wait indefinitely.
    const states = (['running', 'delayed', 'waiting', 'blocked', 'failed'] as const).filter((state) => info[state])
    const sections = states.map((state) => ({ state }))
    const hasParentElsewhere = ({ meta }: JobRecord) => meta?.parent && meta.parent.queueKey !== queue.qualifiedName
    for await (const records of pagesOf(queue, sections)) await removeAll(queue, records.filter(hasParentElsewhere))
    await queue.write(`DELETE /v1/queues/${storeName}`)
    connection.limits.forget(storeName)
    await metadataWritten(queue)
    await connection.kv.deletePrefix(queue.key(''), callOptions)
    while ((await queue.info()).isBeingDeleted) await pause(deletionPollMs)
    // Deleting the queue has reset its settings. Raise its limits again for the BullMQ workers that still run.
    if (info.workers > 0) await connection.limits.lift(storeName, callOptions)
    return 0
  },

  /**
   * Removes partly added flows, and deduplication keys whose job is gone. Jobs themselves are never orphaned, because
   * the store keeps each job in a state.
   */
  async removeOrphanedJobs(queue) {
    await settleFlows(queue, 'after its lease')
    await removeKeylessFlows(queue)
    await removeOrphanedClaims(queue)
    return 0
  },

  async retryFinishedJobs(queue, type = 'failed', _count, latestMs = Date.now()) {
    let withoutData = 0
    let parents: Parents = new Map()
    for await (const records of pagesOf(queue, [until({ state: type === 'failed' ? type : 'done' }, latestMs)])) {
      const whole = records.filter(({ data }) => data !== undefined)
      withoutData += records.length - whole.length
      // Read all parents first. A job that waited for the read of its parent would lose its place among the retried
      // jobs.
      parents = await readParents(queue, whole, parents)
      await Promise.all(whole.map((record) => retry(queue, record, parents.get(parentKeyOf(record)) ?? null)))
    }
    if (withoutData > 0)
      throw unsupported(`retryJobs for ${withoutData} jobs whose data is no longer kept`, 'add those again')
    return 0
  },

  async promoteJobs(queue) {
    for await (const records of pagesOf(queue, sectionsOf('delayed')))
      await Promise.all(records.map((record) => promote(queue, record)))
    return 0
  },
} satisfies Methods

/** Narrows a listing of jobs to those that entered their state at or before `latestMs`. */
function until(section: Section, latestMs: number): Section {
  return { ...section, to: timeTextOf(Math.floor(latestMs) + 1) }
}

/** Returns a filter for the jobs that last started by `latestMs`, or were created by then if they never started. */
function usedUntil(latestMs: number): (record: JobRecord) => boolean {
  return (record) => {
    const { processedOn, timestamp } = jobJsonOf(record)
    return (processedOn ?? timestamp) <= latestMs
  }
}

/**
 * Returns the records except those that are the next job of a scheduler. Without that job, the scheduler would stop.
 */
async function unscheduled(queue: SidecarQueue, records: readonly JobRecord[]): Promise<JobRecord[]> {
  const areNext = await Promise.all(records.map((record) => isNextOfScheduler(queue, record)))
  return records.filter((_, at) => !areNext[at])
}

/** The records of parent jobs, by the `parentKeyOf` of their children. */
type Parents = ReadonlyMap<string, JobRecord | null>

/** Returns BullMQ's key of the job's parent, or an empty string if the job has no parent. */
function parentKeyOf({ meta }: JobRecord): string {
  return meta?.parent === undefined ? '' : `${meta.parent.queueKey}:${meta.parent.id}`
}

/**
 * Reads the parents of these children. It reuses `known`, the parents of the previous page, because one parent's
 * children may fill many pages.
 */
async function readParents(queue: SidecarQueue, children: readonly JobRecord[], known: Parents): Promise<Parents> {
  const oneOfEach = new Map(children.map((child) => [parentKeyOf(child), child]))
  const read = async ([key, child]: [string, JobRecord]) =>
    [key, known.get(key) ?? (await readParent(queue, child))] as const
  return new Map(await Promise.all([...oneOfEach].map(read)))
}

/** Retries a listed job that has ended. Resolves with `[id]`, or with `[]` if the job has left its state. */
function retry(queue: SidecarQueue, listed: JobRecord, parent: JobRecord | null): Promise<string[]> {
  return changeListed(queue, listed, async (record, plan, round) => {
    plan.changes.push({
      updateJob: record.id,
      queue: queue.storeName,
      retry: true,
      toBack: true,
      meta: countsAfterRetry(record),
      deleteMeta: record.state === 'failed' ? ['failedReason'] : undefined,
    })
    planRetryInFlow(queue, record, round === 0 ? parent : await readParent(queue, record), plan)
  })
}

/** Makes a listed delayed job due now. Resolves with `[id]`, or with `[]` if the job has left its state. */
function promote(queue: SidecarQueue, listed: JobRecord): Promise<string[]> {
  return changeListed(queue, listed, ({ id }, plan) =>
    plan.changes.push({ updateJob: id, queue: queue.storeName, delay: '0s', toBack: true, meta: { delay: 0 } }),
  )
}

/** Resolves with the ids of the jobs that were removed. */
async function removeAll(queue: SidecarQueue, records: readonly JobRecord[]): Promise<string[]> {
  const isChild = ({ meta }: JobRecord) => meta?.parent !== undefined
  const [children, others] = [records.filter(isChild), records.filter((record) => !isChild(record))]
  const removals = [deleteChildren(queue, children), ...others.map((record) => remove(queue, record))]
  const removed = new Set((await Promise.all(removals)).flat())
  return records.map(({ id }) => id).filter((id) => removed.has(id))
}

/** Deletes a listed job without a parent. Resolves with `[id]`, or with `[]` if the job has left its state. */
function remove(queue: SidecarQueue, listed: JobRecord): Promise<string[]> {
  return changeListed(queue, listed, async (record, plan) => {
    plan.changes.push({ deleteJob: record.id, queue: queue.storeName })
    await planRemovalOfDeduplicated(queue, record, plan)
  })
}

/**
 * Applies the changes that `decide` plans for a listed job, and rereads a job that was edited since the listing.
 * Resolves with `[id]`, or with `[]` if the job has left the state in which it was listed.
 */
async function changeListed(
  queue: SidecarQueue,
  listed: JobRecord,
  decide: (record: JobRecord, plan: Plan, round: number) => unknown,
): Promise<string[]> {
  const { value } = await queue.optimistically(async (plan, round) => {
    const record = round === 0 ? listed : await queue.job(listed.id)
    if (record?.state !== listed.state || record.addedAt !== listed.addedAt) return []
    plan.if.push({ job: record.id, queue: queue.storeName, version: record.version })
    await decide(record, plan, round)
    return [record.id]
  })
  return value
}
