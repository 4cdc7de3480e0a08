// Reading jobs, their states and their counts.

import type { JobType } from 'bullmq'
import { pushAll } from '../../../common/lists.ts'
import type { QueueResponse } from '../../../server/api/jobs/queues.ts'
import { timeTextOf } from '../plan.ts'
import { jobJsonOf, stateOf } from '../records.ts'
import { schedulers } from '../schedulers.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'
import { awaitEnd } from './events.ts'
import { readTogether } from './reading-together.ts'
import { maxPerPage, readPage, sectionsOf } from './sections.ts'

/** The status codes that `isFinished` returns. */
const [missing, open, completed, failed] = [-1, 0, 1, 2]
/** Limit on the priorities whose jobs one request counts, so that their list fits into the URL's query. */
const prioritiesPerRead = 500

export const getters = {
  async getJobData(queue, id) {
    const record = await readTogether(queue, String(id))
    return record === null ? undefined : jobJsonOf(record)
  },

  getState,

  async isJobInState(queue, state, id) {
    if (state !== 'paused' && sectionsOf(state).length === 0) throw new Error(`Unknown job state: ${state}`)
    return (await getState(queue, id)) === (state === 'wait' ? 'waiting' : state)
  },

  async isFinished(queue, id, withValue = false) {
    // Only `waitUntilFinished` passes `withValue`, and it then waits for an event. So register the job, to have its end
    // reported even if events are missed.
    const forget = withValue ? awaitEnd(queue, id) : undefined
    const [status, value] = await endOf(queue, id)
    if (status !== open) forget?.()
    return withValue ? ([status, value] as [number, string]) : status
  },

  async isMaxed(queue) {
    const { running, settings } = await queue.info()
    return typeof settings.concurrency === 'number' && running >= settings.concurrency
  },

  getCounts,

  async getCountsPerPriority(queue, priorities) {
    const counts: number[] = []
    for (let at = 0; at < priorities.length; at += prioritiesPerRead) {
      const negated = priorities.slice(at, at + prioritiesPerRead).map((priority) => 0 - priority)
      const { waitingByPriority = {} } = await readInfoWithPriorityCounts(queue, negated)
      pushAll(
        counts,
        negated.map((priority) => waitingByPriority[priority] ?? 0),
      )
    }
    return counts
  },

  async getRanges(queue, types, start = 0, end = 1, isAscending = false) {
    const counts = start < 0 || end < -1 ? await getCounts(queue, types) : []
    const ranges = types.map(async (type, at) => {
      const count = counts[at] ?? Number.POSITIVE_INFINITY
      const first = Math.max(start < 0 ? count + start : start, 0)
      const ids = await idsOf(queue, type, first, (end < 0 ? count + end : end) - first + 1, isAscending)
      // Redis keeps waiting and active jobs in lists. BullMQ reverses those for ascending order, so reverse them here
      // too.
      return isAscending && ['wait', 'waiting', 'active'].includes(type) ? ids.reverse() : ids
    })
    return (await Promise.all(ranges)) as [string][]
  },
} satisfies Methods

/** Reads the job's state under its BullMQ name, or `unknown` if the job does not exist. */
async function getState(queue: SidecarQueue, id: string) {
  const record = await readTogether(queue, String(id))
  return record === null ? 'unknown' : stateOf(record)
}

/** Returns the job's status code for `isFinished`, with its return value or the reason why it failed or is missing. */
async function endOf(queue: SidecarQueue, id: string): Promise<readonly [number, (string | undefined)?]> {
  const record = await readTogether(queue, String(id))
  if (record === null) return [missing, `Missing key for job ${queue.qualifiedName}:${id}. isFinished`]
  if (stateOf(record) === 'completed') return [completed, jobJsonOf(record).returnvalue]
  return stateOf(record) === 'failed' ? [failed, jobJsonOf(record).failedReason ?? 'The job was cancelled'] : [open]
}

/** Counts the queue's jobs for each BullMQ job type. With `dueBeforeMs`, only delayed jobs due before then count. */
async function getCounts(queue: SidecarQueue, types: JobType[], dueBeforeMs?: number): Promise<number[]> {
  const info = await readInfoWithPriorityCounts(queue, [0])
  const plain = info.waitingByPriority?.[0] ?? 0
  const counts: Partial<Record<JobType, number | undefined>> = {
    wait: plain,
    waiting: plain,
    prioritized: info.waiting - plain,
    delayed: dueBeforeMs === undefined ? info.delayed : await countDelayed(queue, dueBeforeMs),
    'waiting-children': info.blocked,
    active: info.running,
    completed: info.done,
    failed: info.failed + info.cancelled,
    repeat: types.includes('repeat') ? await (schedulers as Methods).getJobSchedulersCount?.(queue) : 0,
  }
  return types.map((type) => counts[type] ?? 0)
}

/** Counts the queue's delayed jobs that are due before this Unix time. */
async function countDelayed(queue: SidecarQueue, dueBeforeMs: number): Promise<number> {
  const query = { state: 'delayed', to: timeTextOf(dueBeforeMs), limit: '1', count: 'true' }
  return (await readPage(queue, query)).count ?? 0
}

function readInfoWithPriorityCounts(queue: SidecarQueue, priorities: readonly number[]): Promise<QueueResponse> {
  return queue.read(`GET /v1/queues/${queue.storeName}`, { priorities: priorities.join() })
}

/** Reads the ids of up to `count` jobs of a BullMQ job type, beginning at the offset `first`. */
async function idsOf(queue: SidecarQueue, type: JobType, first: number, count: number, isAscending: boolean) {
  const ids: string[] = []
  let offset = first
  for (const section of isAscending ? sectionsOf(type) : sectionsOf(type).toReversed()) {
    const orders = section.state === 'waiting' ? ['first-to-start', 'last-to-start'] : ['oldest', 'newest']
    const order = orders[isAscending ? 0 : 1] as string
    while (ids.length < count) {
      const limit = String(Math.min(count - ids.length, maxPerPage))
      const page = await readPage(queue, { ...section, order, limit, offset: String(offset), count: 'true' })
      pushAll(
        ids,
        page.jobs.map(({ id }) => id),
      )
      offset = page.more ? offset + page.jobs.length : Math.max(offset - (page.count ?? 0), 0)
      if (!page.more) break
    }
  }
  return ids
}
