// Checks a transaction's conditions on a job, and carries out the updates that clients and handlers make to a job.

import { since } from '../../../common/cluster-version.ts'
import type { JobCondition, UpdateJob } from '../commands/job-changes.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import { restarts } from '../commands/transaction.ts'
import type { Now } from '../entry-context.ts'
import { memoryOf } from '../size.ts'
import { isHeld, withoutHold } from './holds.ts'
import { withReadMarks } from './inbox.ts'
import { hasEnded, isPausing, isShelved, type Job, jobVersion, jsonMemoryOf, lastEndOf, type Wait } from './job.ts'
import { type Edit, phaseOf } from './life.ts'
import { hasSignals, isTooLarge, type Meta, patched, withoutSteps } from './meta.ts'
import { withRequestedPlace } from './places.ts'
import type { Queue } from './queue.ts'
import type { Queues } from './queues.ts'
import { withShelvedSignal } from './shelving.ts'
import { addsSignal, awaitingAfter } from './signals.ts'
import { seenByPatch } from './unseen.ts'
import { wakeMsOf, withEnd, withEndedBackoffs } from './waits.ts'

/** Whether a transaction's condition on a job is true. */
export function holds(queues: Queues, condition: JobCondition): boolean {
  const { queue, id, token, state, version, lacksMeta, hasMeta, awaits } = condition
  const job = queues.get(queue)?.jobs.get(id)
  if (condition.isMissing) return job === undefined
  if (job === undefined || (state !== undefined && job.state !== state)) return false
  if (token !== undefined && (job.state !== 'running' || job.runs.token !== token)) return false
  if (lacksMeta !== undefined && job.details.meta?.entries.has(lacksMeta)) return false
  if (hasMeta !== undefined && !job.details.meta?.entries.has(hasMeta)) return false
  if (awaits !== undefined && awaits !== hasSignals(job.details.meta)) return false
  return version === undefined || version === jobVersion(job)
}

/**
 * Adds a done job's original data to the update that retries it, if the queue has kept that data. Call it before the
 * transaction's first change, which could make the queue drop the data. Such a retry can only mean to start over.
 */
export function withKeptData(queues: Queues, update: UpdateJob): UpdateJob {
  const jobs = queues.get(update.queue)?.jobs
  const job = jobs?.get(update.id)
  if (job?.state !== 'done' || update.json !== undefined) return update
  return { ...update, json: jobs?.keptData.of(job), clearsSteps: true }
}

/**
 * Returns why the job's state forbids the update, or null. `isOwn` is true if the job's own running handler sent the
 * update.
 */
export function refusalOfUpdate(queues: Queues, job: Job, update: UpdateJob, isOwn: boolean): RefusalCode | null {
  const queue = queues.get(update.queue) as Queue
  const { json, priority, retry } = update
  const { state } = job
  if (retry && state !== 'failed' && (state !== 'done' || json === undefined)) return 'job-not-failed'
  if (retry && !queue.mayRetry(job)) return 'unique-in-use'
  if ((json ?? priority) !== undefined && !retry && (state === 'done' || state === 'cancelled')) return 'job-ended'
  // A done job cannot keep its saved steps, because its children are detached and their results are gone.
  if (update.keepsSteps && state === 'done') return 'job-ended'
  // Only its own handler may give a running job new data. Otherwise that handler would save steps for the old data.
  if (json !== undefined && state === 'running' && !isOwn) return 'job-running'
  const isUnasked = restarts(update) && !update.clearsSteps && !isOwn
  if (isUnasked && hasSavedSteps(queues, job) && queue.store.version >= since.chosenRestart) return 'job-has-steps'
  const getsDueTime =
    state === 'waiting' ||
    state === 'delayed' ||
    (phaseOf(job) === 'awaiting-signals' && !job.details.awaiting?.forChildren)
  return hasDueTime(update) && !getsDueTime ? 'job-not-waiting' : null
}

/**
 * Children count even without a record in the meta, because a job that starts over adds them again. Those of a done job
 * do not, because they are being detached.
 */
function hasSavedSteps({ families }: Queues, { state, details: { meta, family } }: Job): boolean {
  return (meta !== null && meta.records > 0) || (state !== 'done' && families.countIn(family) > 0)
}

/** Returns the bytes that this update by itself adds to the store, or a refusal. Used before `since.resultLimits`. */
export function growthOfUpdate(job: Job, update: UpdateJob, version: number): number | RefusalCode {
  const { json } = update
  const growth = growthOfMeta(job, metaAfter(job, update, version))
  return typeof growth === 'string' || json === undefined ? growth : growth + memoryOf(json) - jsonMemoryOf(job)
}

/** Returns the bytes that the job gains with this new meta, or `meta-too-large`. */
export function growthOfMeta({ details }: Job, meta: Meta | null): number | RefusalCode {
  return isTooLarge(meta) ? 'meta-too-large' : (meta?.bytes ?? 0) - (details.meta?.bytes ?? 0)
}

/** Carries out an `update-job` change: new data, meta, priority or due time, or a retry. */
export function update(queue: Queue, job: Job, change: UpdateJob): void {
  const { json = job.json, priority = job.priority } = change
  // New data restarts the job from its first step, so the job loses its children and waits along with its saved steps.
  const restarted = restarts(change)
    ? { family: undefined, failedStep: undefined, otherFailedSteps: undefined, waits: undefined, unseen: undefined }
    : {}
  const meta = metaAfter(job, change, queue.store.version)
  const edited = { ...seenByPatch(job.details, change.meta), ...restarted, meta, edits: (job.details.edits ?? 0) + 1 }
  const { now, version } = queue.store
  const endsBackoffs = change.endsBackoffs && version >= since.endingBackoffs
  const details = withRequestedPlace(
    endsBackoffs ? withEndedBackoffs(edited, now.timestampMs) : edited,
    job.group,
    change,
  )
  const wakeMs = wakeMsOf(details)
  const runs = restarts(change) ? withoutHold(job.runs) : job.runs
  if (!hasDueTime(change) || wakeMs === undefined) applyEdit(queue, job, change, { json, priority, details, runs })
  else {
    // A new due time for a suspended workflow moves only the end of its earliest wait. A wait that is already over is
    // not moved. Otherwise another wait could count as having ended first, or a late message could be accepted.
    const dueMs = dueMsOf(change, now)
    // A `waiting` job is already awake, perhaps because its children ended. "Run now" must not also end its next wait.
    const isOver = wakeMs <= now.timestampMs || (job.state === 'waiting' && dueMs === now.timestampMs)
    const moved = isOver ? details : withEnd(details, details.waits?.open[0] as Wait, dueMs)
    const atMs = isOver ? dueMs : (wakeMsOf(moved) as number)
    // If the job is delayed again, it steps out of its group (`isAway`), so that the group's later jobs can run.
    const waiting = atMs > now.timestampMs ? { ...moved, isAway: true } : moved
    applyEdit(queue, job, { ...change, delayMs: undefined, atMs }, { json, priority, details: waiting })
  }
}

/** Edits the job. The change may also end or begin a wait for signals, set a due time, or retry the job. */
export function applyEdit(queue: Queue, job: Job, change: UpdateJob, edit: Edit & Pick<Job, 'details'>): void {
  const { now } = queue.store
  const blocks =
    !change.unblock && (!change.keepsState || job.state === 'blocked') && addsSignal(job, change, edit.details)
  if (phaseOf(job) === 'awaiting-signals' || (blocks && job.state !== 'running' && !hasEnded(job)))
    awaitSignalsOrUnblock(queue, job, change, edit)
  else if (blocks && isShelved(job)) queue.life.edit(job, { ...edit, details: withShelvedSignal(edit.details) })
  else if (endsWait(job, change)) {
    const dueMs = dueMsOf(change, now)
    const runsNow = dueMs === now.timestampMs
    // The job's failed attempt may have made a worker back off. End the workers' backoffs, so "run now" does not wait.
    if (runsNow && isPausing(job)) queue.workers.resume(Number.MAX_SAFE_INTEGER)
    queue.life.reschedule(job, runsNow && job.state === 'waiting' ? job.atMs : dueMs, edit)
  } else if (change.retry && (job.state === 'failed' || job.state === 'done') && queue.mayRetry(job)) {
    const back = retry(queue, job, edit)
    if (blocks) queue.life.awaitSignals(back, awaitingAfter(back, change))
  } else queue.life.edit(job, job.state === 'done' ? { ...edit, json: job.json } : edit)
}

/** Blocks the job while its meta still lists signals that it awaits. Otherwise, or on request, unblocks the job. */
function awaitSignalsOrUnblock({ life }: Queue, job: Job, change: UpdateJob, edit: Edit): void {
  const awaiting = awaitingAfter(job, change)
  if (change.unblock || !hasSignals(edit.details?.meta ?? null)) life.unblock(job, awaiting, edit)
  else life.awaitSignals(job, awaiting, edit)
}

/**
 * Whether the update ends the job's current delay or suspension. A new due time replaces that of a waiting or delayed
 * job. New data restarts a workflow, and so ends its waits.
 */
function endsWait(job: Job, change: UpdateJob): boolean {
  if ((job.state === 'waiting' || job.state === 'delayed') && hasDueTime(change)) return true
  if (job.state === 'delayed' && isHeld(job) && restarts(change)) return true
  const sleepsOrIsBlocked = job.details.isAway === true && lastEndOf(job.runs) !== undefined && !hasEnded(job)
  return sleepsOrIsBlocked && restarts(change)
}

/** Applies the edit to a failed or done job and retries the job. Returns the changed job. */
function retry({ life, jobs }: Queue, job: Job, edit: Edit): Job {
  if (job.state === 'failed') return life.retry(life.edit(job, edit))
  // A done job holds its result in place of its data, so it must get its data and its next state in one change.
  jobs.keptData.delete(job)
  return life.retry(job, edit)
}

/** Returns the Unix time at which a job becomes due: after `delayMs`, but not before `atMs`. */
export function dueMsOf({ delayMs = 0, atMs = 0 }: Pick<UpdateJob, 'delayMs' | 'atMs'>, { timestampMs }: Now): number {
  return Math.max(atMs, timestampMs + delayMs)
}

function hasDueTime({ delayMs, atMs }: UpdateJob): boolean {
  return (delayMs ?? atMs) !== undefined
}

/** Returns the job's meta after the update. Giving the job new data deletes its saved steps, unless `keepsSteps`. */
export function metaAfter({ state, details }: Job, change: UpdateJob, version: number): Meta | null {
  if (!restarts(change)) return patched(details.meta, change.meta)
  // A running job gets new data only from its own handler. That handler has read every message that ended a wait.
  const unseen = state === 'running' ? undefined : details.unseen
  const meta = version >= since.unreadMessages ? withReadMarks(details.meta, unseen) : details.meta
  return patched(withoutSteps(meta, version), change.meta)
}
