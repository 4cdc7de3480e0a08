// The numbers of each queue, and why its jobs wait. The cost does not grow with the jobs, because only the first ones
// are read. The status needs no token, so it holds no id, group, data or error of a job.

import type { Job } from '../store/job.ts'
import type { Queue } from '../store/queue.ts'
import type { QueueStatus } from './contract.ts'
import type { WaitReason } from './problems/problem.ts'

/** A shorter wait is the ordinary work of a queue. */
export const stuckAfterMs = 60_000
/** Fewer failed attempts are the ordinary work of retries. */
export const failingAfterAttempts = 3

/** The queues that need attention come first, and then those that have work. Equal ones keep their order. */
export function describeQueues(queues: readonly Queue[], unixMs: number): readonly QueueStatus[] {
  return queues.map((queue) => describeQueue(queue, unixMs)).sort((a, b) => rankOf(a) - rankOf(b))
}

function rankOf({ isStuck, isFailing, failed, waiting, running }: QueueStatus): number {
  if (isStuck) return 0
  if (isFailing || failed > 0) return 1
  return waiting + running > 0 ? 2 : 3
}

function describeQueue(queue: Queue, unixMs: number): QueueStatus {
  const { name, jobs, workers, settings, totals } = queue
  const { waiting, delayed, running, failed } = jobs.byState
  const oldest = waiting.first
  const oldestWaitingMs = oldest === undefined ? null : Math.max(Math.round(unixMs - oldest.atMs), 0)
  const waitReason = oldest === undefined ? null : waitReasonOf(queue, oldest)
  const patienceMs = waitReason === 'paused' || waitReason === 'no-workers' ? 0 : stuckAfterMs
  return {
    name,
    waiting: waiting.size,
    delayed: delayed.size,
    running: running.size,
    failed: failed.size,
    oldestWaitingMs,
    workers: workers.size,
    slots: workers.slots,
    paused: settings.paused,
    waitReason,
    isStuck: waitReason !== null && (oldestWaitingMs ?? 0) >= patienceMs,
    isFailing: Math.max(failedAttempts(delayed.first), failedAttempts(running.first)) >= failingAfterAttempts,
    totals: { ...totals },
  }
}

/** Null when the next entry starts the job. */
function waitReasonOf({ jobs, workers, settings }: Queue, job: Job): WaitReason | null {
  if (settings.paused) return 'paused'
  if (workers.slots === 0) return 'no-workers'
  const first = job.group === null ? job : (jobs.firstOf(job.group) ?? job)
  if (first !== job && failedAttempts(first) > 0) return 'group-failing'
  if (first.state !== 'waiting') return 'group-order'
  if (settings.concurrency !== null && jobs.byState.running.size >= settings.concurrency) return 'concurrency'
  if (workers.next === undefined) return 'slots-busy'
  return settings.rate === null ? null : 'rate-limit'
}

function failedAttempts(job: Job | undefined): number {
  return job === undefined ? 0 : job.runs.attempts - Number(job.state === 'running')
}
