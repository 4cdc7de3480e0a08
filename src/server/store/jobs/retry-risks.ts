// Decides whether a retry of a failed job needs an explicit choice. It does if the failure may have been compensated,
// such as by a refund, or if the work has succeeded and only its result was refused. The status, the filter `retryRisk`
// and the fields of a job all use this rule.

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
    isWorkDone(job) ||
    hasFailureJob(job, settings) ||
    failureUseOf(queues, job) !== undefined ||
    isChildWorkDone(queues, job, maxRead) ||
    hasChildFailureJob(queues, job, maxRead)
  )
}

/** Whether the job has failed only because its result, or that of a step, was refused. */
export function isWorkDone({ details }: Job): boolean {
  return details.isWorkDone === true
}

/** Whether `isWorkDone` holds for a failed descendant, which a retry of this failed job may run again. */
export function isChildWorkDone(queues: RelatedJobs, job: Job, maxRead = Infinity): boolean | null {
  return hasInFailedTree(queues, job, maxRead, (member) => member !== job && isWorkDone(member))
}

/**
 * Whether `onFailure` has added a job for a failed descendant, which a retry of this failed job may run again. A
 * deleted descendant counts too: the retry adds it again, and nothing says whether it had such a job.
 */
export function hasChildFailureJob(queues: RelatedJobs, job: Job, maxRead = Infinity): boolean | null {
  return hasInFailedTree(queues, job, maxRead, (member) => {
    if (queues.families.hasDeletedChild(member.details.family)) return true
    const link = member === job ? undefined : queues.families.linkAt(member.details.parent as Parent)
    const queue = link && queues.get(link.queue)
    return queue !== undefined && hasFailureJob(member, queue.settings)
  })
}

/** Whether the failed job or one of its risky descendants matches. Null if that needs more than `maxRead` of them. */
function hasInFailedTree(
  { families }: RelatedJobs,
  job: Job,
  maxRead: number,
  matches: (member: Job) => boolean,
): boolean | null {
  if (job.state !== 'failed') return false
  if (matches(job)) return true
  const found = [job]
  for (const { details } of found)
    for (const child of families.riskyChildrenOf(details.family)) {
      if (matches(child)) return true
      if (found.push(child) > maxRead) return null
    }
  return false
}
