// Tells whether the parent of a failed child has gone on without that child. The parent may have refunded the order
// that a retry of the child would ship. The answer is derived from the jobs, so it also works for jobs of earlier
// releases.

import { isFixed } from './fixed-outcomes.ts'
import type { Job } from './job.ts'

/**
 * - `parent-ended`: the parent is done or cancelled, was deleted, or has started over.
 * - `parent-failed`: the parent has failed too, so its `onFailure` or its own parent may have acted.
 * - `parent-went-on`: the parent is open, and has read the failure.
 */
export type FailureUse = 'parent-ended' | 'parent-failed' | 'parent-went-on'

interface JobsByQueue {
  get(queue: string): { readonly jobs: { get(id: string): Job | undefined } } | undefined
}

/**
 * Returns how the parent has moved on from this failed child. Undefined for any other job, and while the parent would
 * still see the outcome of a retry.
 */
export function failureUseOf(queues: JobsByQueue, { state, details }: Job): FailureUse | undefined {
  if (state !== 'failed' || details.parent === undefined) return undefined
  const { queue, id, family, step } = details.parent
  const parent = queues.get(queue)?.jobs.get(id)
  if (parent?.details.family !== family || parent.state === 'done' || parent.state === 'cancelled')
    return 'parent-ended'
  if (parent.state === 'failed') return 'parent-failed'
  return isFixed(parent, step) ? 'parent-went-on' : undefined
}

/**
 * Whether the job is a failed child that its parent no longer needs. In a large family this becomes true some log
 * entries after the parent's end, because cascades.ts detaches the children gradually.
 */
export function isReleasedFailure({ state, details }: Job): boolean {
  return state === 'failed' && details.parent?.isPinned === false
}
