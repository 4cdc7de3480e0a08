// `expires`: a job that has not had its first start this long after it was due is cancelled.

import type { Job } from './job.ts'
import type { ModelQueue } from './queue.ts'

export function expiresMsOf(queue: ModelQueue, { settings }: Pick<Job, 'settings'>): number | null {
  return settings?.expiresMs ?? queue.settings.expiresMs
}

export function isTooLate(queue: ModelQueue, job: Job): boolean {
  const expiresMs = expiresMsOf(queue, job)
  if (expiresMs === null || job.hasStarted || job.state !== 'queued') return false
  return job.dueSinceMs + expiresMs <= queue.around.now.timestampMs
}

/** The store chooses the entry in which a job expires, but a sweep leaves none. */
export function followExpiry(queue: ModelQueue, job: Job, isSweep: boolean): void {
  if (job.hasExpired) return
  if (!job.seen?.runs.hasExpired) {
    if (isSweep) queue.demand(!isTooLate(queue, job), 'a job expires at its time', job)
    return
  }
  queue.demand(isTooLate(queue, job), 'no job expires early, or after a start', job)
  queue.findings.reached(job.isPinned ? 'child expired' : 'job expired')
  queue.cancel(job)
  Object.assign(job, { hasExpired: true, timedIndex: queue.around.now.index })
}
