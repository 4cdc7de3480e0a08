// Describes failed jobs for the status, so that it never advises retrying a job whose failure was compensated, such as
// by a refund. The cost does not grow with the jobs, because only the oldest and the newest failures of each queue are
// read. The advised retry checks every job itself.

import { hasFailureJob } from '../../../store/jobs/failure-mark.ts'
import { type Job, lastEndOf, type Parent } from '../../../store/jobs/job.ts'
import type { Queue } from '../../../store/jobs/queue.ts'
import { hasChildFailureJob, hasRetryRisk, type RelatedJobs } from '../../../store/jobs/retry-risks.ts'
import { failureUseOf } from '../../../store/jobs/used-failures.ts'
import type { QueueStatus } from '../../contract.ts'
import { firstJobs } from './job-waits.ts'

export type FailedStatus = Pick<
  QueueStatus,
  'ignoredFailures' | 'failureJobs' | 'failedChildrenOf' | 'safeRetries' | 'safeParentsIn' | 'hasRestoredFailure'
>

/** Limit for the number of ancestors or descendants that are read for one job. */
const maxRelatives = 100

/** Describes the failed jobs of a queue. Attempts up to `beginningIndex` ran before a restore. */
export function describeFailed(queues: RelatedJobs, queue: Queue, beginningIndex: number): FailedStatus | undefined {
  const { jobs, settings } = queue
  if (jobs.byState.failed.size === 0) return undefined
  const sample = sampleOf(queue)
  const children = sample.filter(({ details }) => details.parent?.isPinned)
  const needed = children.filter((child) => failureUseOf(queues, child) !== 'parent-ended')
  // Count the failed children whose parent has ended. `releasedFailures` counts only those already detached from their
  // parent. Add the sampled children that are still attached, such as those of a temporarily cancelled parent.
  const ignoredFailures = jobs.releasedFailures + children.length - needed.length
  const parents = needed[0]?.details.parent?.queue
  const own = sample.map((job) => ({ queue, job }))
  const ancestors = needed.flatMap((child) => topFailureAbove(queues, child) ?? [])
  const verdicts = own.map((failure) => isSafe(queues, failure))
  const isPartial = sample.length < jobs.byState.failed.size || verdicts.includes(null)
  const safeParentsIn = ancestors.find((failure) => isSafe(queues, failure))?.queue.name
  const isAbove =
    needed.some((child) => hasFailureJob(child, settings)) ||
    [...own, ...ancestors].some(({ job }) => hasChildFailureJob(queues, job, maxRelatives))
  const mayHaveOwn = settings.onFailure !== null || isPartial || sample.some((job) => hasFailureJob(job, settings))
  const hasRestoredFailure = sample.some(({ runs }) => (lastEndOf(runs)?.token ?? Infinity) <= beginningIndex)
  return {
    ...(ignoredFailures > 0 && { ignoredFailures }),
    ...((isAbove || mayHaveOwn) && { failureJobs: isAbove ? 'of-children' : 'possible' }),
    ...(parents !== undefined && { failedChildrenOf: parents }),
    ...(!verdicts.includes(true) && { safeRetries: isPartial ? 'unknown' : 'none' }),
    ...(safeParentsIn !== undefined && { safeParentsIn }),
    ...(hasRestoredFailure && { hasRestoredFailure }),
  }
}

interface Failure {
  readonly queue: Queue
  readonly job: Job
}

/** Whether a retry with `retryRisk=false` would take the job. Null if it has too many descendants to tell. */
function isSafe(queues: RelatedJobs, { queue, job }: Failure): boolean | null {
  const hasRisk = hasRetryRisk(queues, queue, job, maxRelatives)
  return hasRisk === null ? null : !hasRisk && queue.mayRetry(job)
}

/** Returns a bounded sample of the queue's failed jobs: the oldest and the newest. */
function sampleOf({ jobs }: Queue): readonly Job[] {
  const { failed } = jobs.byState
  const oldest = firstJobs(failed)
  const next = failed.at(Math.max(oldest.length, failed.size - oldest.length))
  return next === undefined ? oldest : [...oldest, ...failed.from(next)]
}

/** Returns the highest ancestor that has failed together with this child. That is the job to retry. */
function topFailureAbove(queues: RelatedJobs, child: Job): Failure | undefined {
  let top: Failure | undefined
  for (let depth = 0; depth < maxRelatives; depth++) {
    const place: Parent | undefined = (top?.job ?? child).details.parent
    const queue = place?.isPinned ? queues.get(place.queue) : undefined
    const job = place && queue?.jobs.get(place.id)
    if (queue === undefined || job?.state !== 'failed') break
    top = { queue, job }
  }
  return top
}
