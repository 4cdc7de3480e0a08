// How to retry the failed jobs of a queue, without repeating work whose failure has been compensated.

import type { QueueStatus } from '../../contract.ts'

/**
 * Returns advice on how to retry a queue's failed jobs. It never suggests a retry by id, which could rerun a child job
 * whose failure the parent has already handled. Such a retry would not resume a failed parent either.
 */
export function retryAdvice({ name, failedChildrenOf, safeRetries, safeParentsIn }: QueueStatus): string {
  const retry = (queue: string) => `\`raft-sidecar retry ${queue} --all\``
  const settle = 'Check that such a job is settled before you delete it with `cancel`.'
  return [
    safeParentsIn !== undefined && `For children, retry their parents: ${retry(safeParentsIn)}.`,
    safeRetries === undefined &&
      `To try the ${safeParentsIn === undefined ? 'failed' : 'other'} jobs again, run ${retry(name)}.`,
    safeRetries === 'none' &&
      safeParentsIn === undefined &&
      `No job of ${name} can be retried safely: onFailure or a parent may have compensated its failure, or its unique key is in use. Or its work was done, and only its result was refused. ${settle}`,
    safeRetries === 'unknown' &&
      `The status cannot read this many failures, so it cannot tell whether a job of ${name} is safe to retry. \`raft-sidecar jobs ${name} --state failed --no-retry-risk\` lists those that are.`,
    failedChildrenOf !== undefined &&
      `A child counts until its parent in ${failedChildrenOf} is done, cancelled or deleted.`,
  ]
    .filter(Boolean)
    .join(' ')
}
