// Why the jobs of a queue wait, and whether that needs a person. Only the first jobs are read, so the cost does not
// grow with the jobs or the groups.

import { unreadQueue } from '../../../../common/workflow.ts'
import { isSuspect, type Job, lastEndOf } from '../../../store/jobs/job.ts'
import type { Queue } from '../../../store/jobs/queue.ts'
import type { StoreView } from '../../../store/store.ts'
import type { WaitReason } from '../../shared/problem.ts'
import { roomReason } from './room-status.ts'

/** A shorter wait is the ordinary work of a queue. */
export const stuckAfterMs = 60_000
const maxJobsRead = 20

export interface WaitCause {
  /** Null when the next entry starts the job. */
  readonly reason: WaitReason | null
  readonly isStuck: boolean
}

/**
 * The wait of the oldest stuck job, otherwise that of the oldest job. A job that waits as planned, for example for the
 * rate of its group, must not hide that all slots hang. So the job that starts next is always read, too.
 */
export function waitIn(queue: Queue, sessions: StoreView['sessions'], unixMs: number): WaitCause {
  const { jobs } = queue
  const oldest = jobs.byState.waiting.first
  if (queue.isBeingDeleted) return planned('being-deleted')
  if (oldest === undefined) return planned(null)
  const ofAll = waitForWorkers(queue)
  if (ofAll !== null) return ofAll
  const ofOldest = waitCauseOf(queue, sessions, oldest, unixMs)
  if (ofOldest.isStuck || unixMs - oldest.atMs < stuckAfterMs) return ofOldest
  for (const job of [...firstJobs(jobs.byState.waiting), jobs.next(false)?.job ?? oldest]) {
    const wait = waitCauseOf(queue, sessions, job, unixMs)
    if (wait.isStuck) return wait
  }
  return ofOldest
}

/** The wait of every waiting job, if it does not end without a person or a worker that returns. */
export function waitForWorkers({ name, workers, settings }: Queue): WaitCause | null {
  // The default queue of unread messages needs no worker, so it has a problem of its own.
  if (name === unreadQueue && workers.slots + workers.takers === 0) return planned('no-workers')
  if (settings.paused) return { reason: 'paused', isStuck: true }
  if (workers.slots + workers.takers === 0) return { reason: 'no-workers', isStuck: true }
  return workers.next === undefined && !workers.isAnyHeard ? { reason: 'workers-silent', isStuck: true } : null
}

/** As many as the status may read. */
export function firstJobs(jobs: Queue['jobs']['pausing']): readonly Job[] {
  const found: Job[] = []
  if (jobs.first === undefined) return found
  for (const job of jobs.from(jobs.first)) if (found.push(job) === maxJobsRead) break
  return found
}

/** 0 for a job whose last attempt has asked to wait, because it has got past its earlier failures. */
export function failedAttempts(job: Job | undefined): number {
  const outcome = job && lastEndOf(job.runs)?.outcome
  if (job === undefined || outcome === 'snoozed' || outcome === 'blocked') return 0
  return job.runs.attempts - Number(job.state === 'running')
}

/** For a waiting job of a queue that has workers. */
export function waitCauseOf(queue: Queue, sessions: StoreView['sessions'], job: Job, unixMs: number): WaitCause {
  const usual = usualWaitOf(queue, sessions, job, unixMs)
  const reason = roomReason(queue, job, usual.reason)
  return reason === null ? usual : { reason, isStuck: unixMs - job.atMs >= stuckAfterMs }
}

function usualWaitOf(queue: Queue, sessions: StoreView['sessions'], job: Job, unixMs: number): WaitCause {
  const { jobs, settings } = queue
  const { group, details } = job
  const since = (reason: WaitReason | null, sinceMs = job.atMs): WaitCause => ({
    reason,
    isStuck: reason !== null && unixMs - Math.max(sinceMs, job.atMs) >= stuckAfterMs,
  })

  if (details.isAway && details.unique !== undefined) {
    const holder = jobs.uniqueKeys.holderOf(details.unique)
    if (holder === undefined) return planned(jobs.uniqueKeys.isHeld(details.unique) ? 'attempt-stopping' : null)
    if (failedAttempts(holder) > 0) return since('unique-key')
    // A holder that waits for a slot has its own reason. One that sleeps or is blocked may do so for days.
    return holder.state === 'running' ? since('unique-key', holder.atMs) : planned('unique-key')
  }

  const isInOrder = settings.groupConcurrency === 1
  const first = (group === null ? job : jobs.groups.firstOf(group)) ?? job
  const next = isInOrder || group === null ? first : (jobs.groups.firstWaitingOf(group) ?? job)
  const limit = group === null ? null : jobs.groups.limitOf(group)
  if (jobs.stopping.get(next.id) !== undefined) return since('attempt-stopping')
  if (group !== null && limit === 'concurrency' && jobs.stopping.countIn(group) > 0) return since('attempt-stopping')
  if (isInOrder && first !== job && failedAttempts(first) > 0) return since('group-failing')
  if (next.state === 'delayed') return since('group-order')
  if (limit === 'rate') return planned('group-rate')
  if (limit === 'concurrency') {
    // The backlog of such a group is old by design. It is stuck only when its running job takes long.
    const isPaced = settings.groupRate !== null || (settings.fair && jobs.groups.size > 1)
    const sinceMs = isPaced && first.state === 'running' ? first.atMs : job.atMs
    return since(isInOrder ? 'group-order' : 'group-concurrency', sinceMs)
  }

  const reason = limitOfQueue(queue, sessions, next)
  const isBusy = reason === 'slots-busy' || reason === 'workers-busy' || reason === 'concurrency'
  return isBusy && waitsForTurn(queue, next, unixMs) ? planned('fair-turns') : since(reason)
}

function limitOfQueue(
  { jobs, workers, settings, limitedBy }: Queue,
  sessions: StoreView['sessions'],
  job: Job,
): WaitReason | null {
  if (limitedBy === 'pause') return 'timed-pause'
  const places = (settings.concurrency ?? Number.POSITIVE_INFINITY) - jobs.byState.running.size
  if (places <= 0) return 'concurrency'
  if (places <= jobs.stopping.size) return 'attempt-stopping'
  // A worker that was told to wait for the rate does not ask meanwhile.
  if (workers.next === undefined && workers.takers > 0) return limitedBy === 'rate' ? 'rate-limit' : 'workers-busy'
  if (workers.next === undefined) return 'slots-busy'
  if (isSuspect(job) && [...workers.free()].every((session) => sessions.runsSuspect(session))) return 'lost-twice'
  return settings.rate === null ? null : 'rate-limit'
}

/** Jobs still start, and the group of this one shares the starts with another group. */
function waitsForTurn({ jobs, settings }: Queue, { group, priority }: Job, unixMs: number): boolean {
  if (!settings.fair) return false
  const started = jobs.byState.running.firstFrom({ atMs: unixMs - stuckAfterMs + 1, sequence: 0 })
  const next = jobs.next(false)?.job
  if (started === undefined || next === undefined || next.priority > priority) return false
  return jobs.groups.size > 1 || started.group !== group || next.group !== group
}

function planned(reason: WaitReason | null): WaitCause {
  return { reason, isStuck: false }
}
