// Conditions on a job, and the changes that people and handlers make to one.

import type { JobCondition, Now, RefusalCode, UpdateJob } from '../coordination-command.ts'
import { memoryOf } from '../size.ts'
import { hasEnded, isPausing, type Job, jobVersion } from './job.ts'
import { isTooLarge, type Meta, patched, withoutSteps } from './meta.ts'
import { withWish } from './places.ts'
import type { Queue } from './queue.ts'
import type { Queues } from './queues.ts'

export function holds(queues: Queues, { queue, id, token, state, version, lacksMeta }: JobCondition): boolean {
  const job = queues.get(queue)?.jobs.get(id)
  if (job === undefined || (state !== undefined && job.state !== state)) return false
  if (token !== undefined && (job.state !== 'running' || job.runs.token !== token)) return false
  if (lacksMeta !== undefined && job.details.meta?.entries.has(lacksMeta)) return false
  return version === undefined || version === jobVersion(job)
}

/** The bytes that the update adds, or why it is impossible. `isOwn`: the transaction has the token of the job. */
export function growthOfUpdate(queue: Queue, job: Job, update: UpdateJob, isOwn: boolean): number | RefusalCode {
  const { json, priority, retry } = update
  const { state } = job
  if (retry && state !== 'failed') return 'job-not-failed'
  if (retry && !queue.mayRetry(job)) return 'unique-in-use'
  if ((json ?? priority) !== undefined && (state === 'done' || state === 'cancelled')) return 'job-ended'
  // Its handler would save steps that belong to the old data.
  if (json !== undefined && state === 'running' && !isOwn) return 'job-running'
  if (hasDueTime(update) && state !== 'waiting' && state !== 'delayed') return 'job-not-waiting'
  const growth = growthOfMeta(job, metaAfter(job, update))
  return typeof growth === 'string' || json === undefined ? growth : growth + memoryOf(json) - memoryOf(job.json)
}

export function growthOfMeta({ details }: Job, meta: Meta | null): number | RefusalCode {
  return isTooLarge(meta) ? 'meta-too-large' : (meta?.bytes ?? 0) - (details.meta?.bytes ?? 0)
}

export function update(queue: Queue, job: Job, change: UpdateJob, { timestampMs }: Now): void {
  const { json = job.json, priority = job.priority, delayMs = 0, atMs = 0 } = change
  // Children belong to the old data, like saved steps.
  const restarted = change.json === undefined ? {} : { family: undefined, failedStep: undefined }
  const edited = { ...job.details, ...restarted, meta: metaAfter(job, change), edits: (job.details.edits ?? 0) + 1 }
  const details = withWish(edited, job.group, change)
  const as = { ...job, priority }
  const isQueued = job.state === 'waiting' || job.state === 'delayed'
  const sleepsOrIsBlocked = details.isAway === true && job.runs.history.length > 0 && !hasEnded(job)
  if ((isQueued && hasDueTime(change)) || (sleepsOrIsBlocked && change.json !== undefined)) {
    const dueMs = Math.max(atMs, timestampMs + delayMs)
    // "Run now" must not wait for the slot that the job's failure has paused.
    if (dueMs === timestampMs && isPausing(job)) queue.workers.resume(Number.MAX_SAFE_INTEGER)
    queue.enqueue(job, dueMs === timestampMs && job.state === 'waiting' ? job.atMs : dueMs, job.runs, json, details, as)
    return
  }
  const updated = queue.move(job, job.state, job.atMs, job.runs, json, details, as)
  if (change.retry && updated.state === 'failed' && queue.mayRetry(updated)) queue.retry(updated)
}

function hasDueTime({ delayMs, atMs }: UpdateJob): boolean {
  return (delayMs ?? atMs) !== undefined
}

function metaAfter({ details }: Job, { json, meta }: UpdateJob): Meta | null {
  return patched(json === undefined ? details.meta : withoutSteps(details.meta), meta)
}
