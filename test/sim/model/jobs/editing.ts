// What `update-job` may change, and what follows from it.

import { since } from '../../../../src/common/cluster-version.ts'
import type { UpdateJob } from '../../../../src/server/store/commands/job-changes.ts'
import { jsonBytes } from '../texts.ts'
import type { ModelFamilies } from './families.ts'
import { type Job, type Meta, metaBytes, patched, wishOf } from './job.ts'
import type { ModelQueue } from './queue.ts'
import { isMessage, isStep, restarts } from './records.ts'
import { awaitingOf, block, blockShelved, followUpdate, signalsOf } from './signals.ts'
import { changeFates, savesStep, see } from './unread.ts'
import { moveWait, wakeMsOf } from './waits.ts'

/** The retry of a done job is one with new data: the data that the job had, if that is still kept. */
export function withData({ jobs }: ModelQueue, change: UpdateJob): UpdateJob {
  return change.retry && change.json === undefined
    ? { ...change, json: jobs.get(change.id)?.data, clearsSteps: true }
    : change
}

/** `isOwn`: the transaction has the token of the job. */
export function refusalOfUpdate(
  queue: ModelQueue,
  families: ModelFamilies,
  change: UpdateJob,
  isOwn: boolean,
): string | null {
  const { id, json, priority, retry, delayMs, atMs } = change
  const job = queue.jobs.get(id)
  if (job === undefined) return 'job-not-found'
  const { state } = job
  if (retry && state !== 'failed' && !(state === 'done' && json !== undefined)) return 'job-not-failed'
  if (retry && !queue.mayRetry(job)) return 'unique-in-use'
  if (change.keepsSteps && state === 'done') return 'job-ended'
  if (!retry && (state === 'done' || state === 'cancelled') && (json ?? priority) !== undefined) return 'job-ended'
  if (state === 'running' && json !== undefined && !isOwn) return 'job-running'
  const hasSteps = Object.keys(job.meta).some(isStep) || (state !== 'done' && families.hasChildren(job))
  if (hasSteps && restarts(change) && !change.clearsSteps && !isOwn && queue.around.version >= since.chosenRestart) {
    queue.findings.reached('edit refused for saved steps')
    return 'job-has-steps'
  }
  if (retry) return null
  const hasDueTime = state === 'queued' || (state === 'blocked' && job.awaiting?.forChildren === false)
  return !hasDueTime && (delayMs ?? atMs) !== undefined ? 'job-not-waiting' : null
}

export function growthOfUpdate({ jobs, around }: ModelQueue, change: UpdateJob): number {
  const job = jobs.get(change.id) as Job
  const ofData = jsonBytes(change.json ?? job.json, around) - jsonBytes(job.json, around)
  return ofData + metaBytes(metaAfter(job, change, around.version)) - metaBytes(job.meta)
}

export function update(queue: ModelQueue, families: ModelFamilies, given: UpdateJob): void {
  const job = queue.jobs.get(given.id) as Job
  const change = withMovedWait(queue, job, given)
  const { json, priority, retry, delayMs, atMs } = change
  if (retry) families.keepOutcome(job)
  const meta = metaAfter(job, change, queue.around.version)
  if (Object.keys(job.meta).some((name) => isStep(name) && !(name in meta)))
    queue.findings.reached('edit cleared steps')
  if (change.keepsSteps && Object.keys(meta).some(isStep)) queue.findings.reached('edit kept steps')
  if (restarts(change) && Object.keys(meta).some(isMessage)) queue.findings.reached('message survived new data')
  const mayBlock = !change.unblock && (!change.keepsState || job.state === 'blocked')
  const blocks = mayBlock && signalsOf(meta).some((name) => !(name in job.meta))
  if (blocks && (job.state === 'queued' || job.state === 'blocked')) {
    queue.findings.reached('signal blocked a job')
    block(job)
  } else if (blocks && job.shelvedAs !== undefined) blockShelved(job)
  Object.assign(job, { meta, json: json ?? job.json, priority: priority ?? job.priority }, wishOf(change, job.group))
  const endsHold = job.hold !== undefined && job.state === 'queued' && job.isDelayed
  // With new data, the job begins again: without its children, and without the rest of its waits.
  if (restarts(change)) {
    families.disown(job)
    changeFates(job, { handed: job.state === 'running' ? 'received' : 'kept' })
    // Earlier versions forget with the records that a message was received.
    if (queue.around.version < since.unreadMessages)
      job.fates = Object.fromEntries(Object.keys(job.fates ?? {}).map((name) => [name, 'kept']))
    if (job.nextOutcome !== null && job.awaiting !== null) job.awaiting = awaitingOf({})
    Object.assign(job, { failedStep: undefined, waits: [], nextOutcome: null, hold: undefined })
    if (job.state === 'blocked') job.away = 'sleeps'
  }
  if (savesStep(change.meta)) see(job)
  if (job.state === 'blocked' && job.awaiting !== null) followUpdate(queue, job, change)
  else if ((delayMs ?? atMs) !== undefined || (restarts(change) && (endsHold || job.away === 'sleeps')))
    queue.reschedule(job, Math.max(atMs ?? 0, queue.around.now.timestampMs + (delayMs ?? 0)))
  if (retry) {
    if (job.state === 'done') queue.findings.reached('done job tried again')
    job.data = undefined
    queue.retry(job)
    if (blocks) block(job)
  }
  queue.grantIfDue(job)
}

/** The due time of a suspended job moves only its earliest wait. The job then wakes for the one that is earliest. */
function withMovedWait({ around, findings }: ModelQueue, job: Job, change: UpdateJob): UpdateJob {
  const { delayMs, atMs } = change
  const [earliest] = job.waits
  if ((delayMs ?? atMs) === undefined || restarts(change) || wakeMsOf(job) === null || !earliest) return change
  let wakeMs = Math.max(atMs ?? 0, around.now.timestampMs + (delayMs ?? 0))
  const runsAnyway = job.state === 'queued' && !job.isDelayed && wakeMs === around.now.timestampMs
  // A wait that is over stays as it is, and only the job is put off.
  if ((earliest.untilMs as number) > around.now.timestampMs && !runsAnyway) {
    if (job.waits.length > 1) findings.reached('due time moved one of several waits')
    moveWait(job, earliest, wakeMs)
    wakeMs = wakeMsOf(job) as number
  }
  if (wakeMs > around.now.timestampMs) job.away = 'sleeps'
  return { ...change, delayMs: undefined, atMs: wakeMs }
}

export function metaAfter({ meta: before, fates = {}, state }: Job, change: UpdateJob, version: number): Meta {
  const meta = { ...before }
  for (const name in restarts(change) && version >= since.unreadMessages ? fates : {})
    if (fates[name] === 'received' || (fates[name] === 'handed' && state === 'running'))
      meta[`sent!${name}`] = String(meta[`sent!${name}`]).replace(/(?<=\d),"value"/, ',"wasRead":true,"value"')
  const kept = Object.entries(meta).filter(([name]) => !restarts(change) || !isStep(name))
  return patched(Object.fromEntries(kept), change.meta)
}
