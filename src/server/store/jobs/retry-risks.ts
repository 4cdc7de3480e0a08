// Decides whether a job's failure may have been compensated, such as by a refund, so that a retry needs an explicit
// choice. The status, the filter `retryRisk` and the fields of a job all use this rule.

import { hasFailureJob } from './failure-mark.ts'
import type { Families } from './families.ts'
import type { Job, Parent } from './job.ts'
import type { Queue } from './queue.ts'
import { failureUseOf } from './used-failures.ts'

export interface RelatedJobs {
  get(name: string): Queue | undefined
  readonly families: Pick<Families, 'linkAt' | 'riskyChildrenOf' | 'hasDeletedChild'>
}

/** Returns null if the answer needs more than `maxRead` of the job's descendants. */
export function hasRetryRisk(queues: RelatedJobs, { settings }: Queue, job: Job, maxRead?: number): boolean | null {
  return (
    hasFailureJob(job, settings) || failureUseOf(queues, job) !== undefined || hasChildFailureJob(queues, job, maxRead)
  )
}

/**
 * Whether `onFailure` has added a job for a failed descendant, which a retry of this failed job may run again. A
 * deleted descendant counts too: the retry adds it again, and nothing says whether it had such a job.
 */
export function hasChildFailureJob(queues: RelatedJobs, job: Job, maxRead = Infinity): boolean | null {
  if (job.state !== 'failed') return false
  const found = [job]
  for (const { details } of found) {
    if (queues.families.hasDeletedChild(details.family)) return true
    for (const child of queues.families.riskyChildrenOf(details.family)) {
      const link = queues.families.linkAt(child.details.parent as Parent)
      const queue = link && queues.get(link.queue)
      if (queue && hasFailureJob(child, queue.settings)) return true
      if (found.push(child) > maxRead) return null
    }
  }
  return false
}
