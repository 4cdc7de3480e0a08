// `expires`: a job that has not had its first start this long after it was due is cancelled. The `atMs` of such a job
// is its due time, so `byState.waiting` is also the order in which the setting of the queue expires jobs. A change of
// that setting therefore visits no job.

import type { Ordered } from '../../../common/ordered.ts'
import type { Now } from '../entry-context.ts'
import type { Added } from './added.ts'
import { hasStarted, type Job } from './job.ts'
import type { QueueSettings } from './settings.ts'

type ByTime = Ordered<Job, Pick<Job, 'atMs' | 'sequence'>>

/** job-table.ts describes these. */
interface Orders {
  readonly byState: { readonly waiting: ByTime }
  readonly exempt: ByTime
  readonly ownExpiring: Ordered<Job>
}

const never = Number.POSITIVE_INFINITY

/** Whether the `expires` of its queue does not hold for this waiting job. */
export function isExempt(job: Job): boolean {
  return hasStarted(job) || job.details.settings?.expiresMs !== undefined
}

export function hasOwnExpiry(job: Job): boolean {
  return job.details.settings?.expiresMs !== undefined && job.state === 'waiting' && !hasStarted(job)
}

/** Unix time from which this waiting job must not start. `ofQueueMs` is the setting of its queue. */
export function expiryMsOf(job: Job, ofQueueMs: number | null = null): number {
  const expiresMs = job.details.settings?.expiresMs ?? ofQueueMs
  return expiresMs === null || hasStarted(job) ? never : job.atMs + expiresMs
}

/**
 * For an add that is due at once: the time from which `expires` counts, or null without `expires`. A time in the past
 * counts, so that the job of a schedule that is added late does not run late.
 */
export function expiresFromMs({ atMs, settings }: Added, { expiresMs }: QueueSettings, now: Now): number | null {
  return (settings?.expiresMs ?? expiresMs) === null ? null : Math.min(atMs ?? never, now.timestampMs)
}

/** A waiting job whose time is over. */
export function nextExpired(jobs: Orders, { expiresMs }: QueueSettings, timestampMs: number): Job | undefined {
  const own = jobs.ownExpiring.first
  if (own !== undefined && expiryMsOf(own) <= timestampMs) return own
  if (expiresMs === null) return undefined
  const { waiting } = jobs.byState
  const { first } = waiting
  if (first === undefined || first.atMs + expiresMs > timestampMs) return undefined
  const job = isExempt(first) ? waiting.firstOutside(jobs.exempt) : first
  return job !== undefined && expiryMsOf(job, expiresMs) <= timestampMs ? job : undefined
}
