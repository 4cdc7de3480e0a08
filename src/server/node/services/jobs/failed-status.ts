// Describes failed jobs for the status, so that it never advises retrying a job whose failure was compensated, such as
// by a refund. A refund may come from the parent of a failed child, or from the `onFailure` job of the failed job or of
// one of its children. The cost does not grow with the jobs, because only the oldest and the newest failures of each
// queue are read.

import { hasFailureJob } from '../../../store/jobs/failure-mark.ts'
import { type Job, lastEndOf } from '../../../store/jobs/job.ts'
import type { Queue } from '../../../store/jobs/queue.ts'
import { failureUseOf } from '../../../store/jobs/used-failures.ts'
import type { QueueStatus } from '../../contract.ts'
import { firstJobs } from './job-waits.ts'

export type FailedStatus = Pick<
  QueueStatus,
  'ignoredFailures' | 'failureJobs' | 'failedChildrenOf' | 'hasRestoredFailure'
>

/** Limit for the number of ancestors that are visited, because children can nest without a limit. */
const maxDepth = 20

/** Describes the failed jobs of each queue that has any. Attempts up to `beginningIndex` ran before a restore. */
export function describeFailed(all: readonly Queue[], beginningIndex: number): ReadonlyMap<Queue, FailedStatus> {
  const samples = all
    .filter(({ jobs }) => jobs.byState.failed.size > 0)
    .map((queue) => [queue, sampleOf(queue)] as const)
  const queues = new Map(samples.length === 0 ? [] : all.map((queue) => [queue.name, queue]))
  const aboveFailureJobs = new Set<string>()
  for (const [{ settings }, sample] of samples)
    for (const job of sample) if (hasFailureJob(job, settings)) addAncestors(queues, job, aboveFailureJobs)
  return new Map(
    samples.map(([queue, sample]) => {
      const { name, jobs, settings } = queue
      const children = sample.filter(({ details }) => details.parent?.isPinned)
      const needed = children.filter((child) => failureUseOf(queues, child) !== 'parent-ended')
      // Count the failed children whose parent has ended. `releasedFailures` counts only those already detached from
      // their parent. Add the sampled children that are still attached, such as those of a temporarily cancelled
      // parent.
      const ignoredFailures = jobs.releasedFailures + children.length - needed.length
      const parents = needed[0]?.details.parent?.queue
      const isAbove = aboveFailureJobs.has(name) || (parents !== undefined && aboveFailureJobs.has(parents))
      const mayHaveOwn =
        settings.onFailure !== null ||
        sample.length < jobs.byState.failed.size ||
        sample.some((job) => hasFailureJob(job, settings))
      const hasRestoredFailure = sample.some(({ runs }) => (lastEndOf(runs)?.token ?? Infinity) <= beginningIndex)
      const status: FailedStatus = {
        ...(ignoredFailures > 0 && { ignoredFailures }),
        ...((isAbove || mayHaveOwn) && { failureJobs: isAbove ? 'of-children' : 'possible' }),
        ...(parents !== undefined && { failedChildrenOf: parents }),
        ...(hasRestoredFailure && { hasRestoredFailure }),
      }
      return [queue, status]
    }),
  )
}

/** Returns a bounded sample of the queue's failed jobs: the oldest and the newest. */
function sampleOf({ jobs }: Queue): readonly Job[] {
  const { failed } = jobs.byState
  const oldest = firstJobs(failed)
  const next = failed.at(Math.max(oldest.length, failed.size - oldest.length))
  return next === undefined ? oldest : [...oldest, ...failed.from(next)]
}

/** Adds to `names` the queues of this child job's ancestors, because retrying an ancestor would run the child again. */
function addAncestors(queues: ReadonlyMap<string, Queue>, child: Job, names: Set<string>): void {
  let place = child.details.parent
  for (let depth = 0; place?.isPinned && depth < maxDepth; depth++) {
    names.add(place.queue)
    place = queues.get(place.queue)?.jobs.get(place.id)?.details.parent
  }
}
