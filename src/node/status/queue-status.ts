// The numbers of each queue, and why its jobs wait. The cost does not grow with the jobs, because only the first ones
// are read. The status needs no token, so it holds no id, group, data or error of a job.

import { isSuspect, type Job } from '../../store/jobs/job.ts'
import type { Queue } from '../../store/jobs/queue.ts'
import type { Sessions } from '../../store/sessions.ts'
import type { QueueStatus } from '../contract.ts'
import type { WaitReason } from '../problem.ts'

/** A shorter wait is the ordinary work of a queue. */
export const stuckAfterMs = 60_000
/** Fewer failed attempts are the ordinary work of retries. */
export const failingAfterAttempts = 3
/** So many of the jobs that pause after a failed attempt are checked for a group that waits for them. */
const maxPausingRead = 20
/** These waits do not end without a person or a worker that returns. */
const stuckAtOnce: readonly (WaitReason | null)[] = ['paused', 'no-workers', 'workers-silent']

/** The queues that need attention come first, and then those that have work. Equal ones keep their order. */
export function describeQueues(queues: readonly Queue[], sessions: Sessions, unixMs: number): readonly QueueStatus[] {
  return queues.map((queue) => describeQueue(queue, sessions, unixMs)).sort((a, b) => rankOf(a) - rankOf(b))
}

function rankOf({ isStuck, hasBlockedGroup, isFailing, failed, waiting, running }: QueueStatus): number {
  if (isStuck) return 0
  if (hasBlockedGroup || isFailing || failed > 0) return 1
  return waiting + running > 0 ? 2 : 3
}

function describeQueue(queue: Queue, sessions: Sessions, unixMs: number): QueueStatus {
  const { name, jobs, keptIds, workers, settings, totals } = queue
  const { waiting, delayed, running, failed } = jobs.byState
  const oldest = waiting.first
  const oldestWaitingMs = oldest === undefined ? null : Math.max(Math.round(unixMs - oldest.atMs), 0)
  const waitReason = oldest === undefined ? null : waitReasonOf(queue, sessions, oldest)
  const patienceMs = stuckAtOnce.includes(waitReason) ? 0 : stuckAfterMs
  return {
    name,
    waiting: waiting.size,
    delayed: delayed.size,
    running: running.size,
    failed: failed.size,
    keptIds: keptIds.size,
    bytes: { ...jobs.bytesByState, keptData: jobs.keptData.sizeBytes, keptIds: keptIds.sizeBytes },
    oldestWaitingMs,
    workers: workers.size,
    slots: workers.slots,
    paused: settings.paused,
    waitReason,
    isStuck: waitReason !== null && (oldestWaitingMs ?? 0) >= patienceMs,
    hasBlockedGroup: waitReason === 'group-failing' || pauseBlocksGroup(queue),
    isFailing: Math.max(failedAttempts(delayed.first), failedAttempts(running.first)) >= failingAfterAttempts,
    totals: { ...totals },
  }
}

/** Null when the next entry starts the job. */
function waitReasonOf({ jobs, workers, settings }: Queue, sessions: Sessions, job: Job): WaitReason | null {
  if (settings.paused) return 'paused'
  if (workers.slots === 0) return 'no-workers'
  if (workers.next === undefined && !workers.hasHeardSlots) return 'workers-silent'
  const first = job.group === null ? job : (jobs.groups.firstOf(job.group) ?? job)
  const { stopping } = jobs
  if (stopping.get(first.id) !== undefined || (job.group !== null && stopping.countIn(job.group) > 0))
    return 'attempt-stopping'
  if (first !== job && failedAttempts(first) > 0) return 'group-failing'
  if (first.state !== 'waiting') return 'group-order'
  const places = (settings.concurrency ?? Number.POSITIVE_INFINITY) - jobs.byState.running.size
  if (places <= 0) return 'concurrency'
  if (places <= stopping.size) return 'attempt-stopping'
  if (workers.next === undefined) return 'slots-busy'
  if (isSuspect(first) && [...workers.free()].every((session) => sessions.runsSuspect(session))) return 'lost-twice'
  return settings.rate === null ? null : 'rate-limit'
}

/** The oldest waiting job may wait for another reason, while a group stands still. */
function pauseBlocksGroup({ jobs }: Queue): boolean {
  const { first } = jobs.pausing
  if (first === undefined) return false
  let left = maxPausingRead
  for (const job of jobs.pausing.from(first)) {
    if (job.group !== null && jobs.groups.firstWaitingOf(job.group) !== undefined) return true
    if (--left === 0) break
  }
  return false
}

function failedAttempts(job: Job | undefined): number {
  return job === undefined ? 0 : job.runs.attempts - Number(job.state === 'running')
}
