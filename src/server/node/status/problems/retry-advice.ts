// How to retry the failed jobs of a queue, without repeating work whose failure has been compensated.

import type { QueueStatus } from '../../contract.ts'

/**
 * Returns advice on how to retry a queue's failed jobs. It never suggests a retry by id, which could rerun a child job
 * whose failure the parent has already handled. Such a retry would not resume a failed parent either.
 */
export function retryAdvice({ name, failedChildrenOf: parents, failureJobs }: QueueStatus): string {
  if (failureJobs === 'of-children')
    return 'For some failed children, onFailure has added a job, such as a refund. The retry of a parent runs its failed children again, so check them first.'
  const safely = (queue: string) => `\`raft-sidecar retry ${queue} --all --no-has-failure-job\``
  const own = failureJobs === undefined ? `\`raft-sidecar retry ${name} --all\`` : safely(name)
  const flag =
    'The last flag leaves out jobs for which onFailure has added a job, such as a refund. Check that each of those is settled before you delete it with `cancel`.'
  if (parents === undefined)
    return `To try the failed jobs again, run ${own}.${failureJobs === undefined ? '' : ` ${flag}`}`
  return `For children, retry their parents when these have failed: ${safely(parents)}. ${flag} For other jobs, run ${own}. A child counts until its parent is done, cancelled or deleted.`
}
