// Freezes the outcomes of child jobs once their parent has read them. Otherwise a later run of the parent could take
// another path. For example, the parent refunds an order because a child failed, an operator retries the child, and the
// parent ships the order as well.
//
// The outcomes freeze when the parent starts after all children of a step have ended. That start leaves the record
// `childrenEnd` in the parent's meta. An outcome is copied into the parent's link to the child only when the child is
// retried or deleted.

import { prefixes } from '../../../common/workflow.ts'
import type { FinishJob, JobState } from '../commands/job-changes.ts'
import type { Families, FamilyLink } from './families.ts'
import { type Details, type Job, resultOf } from './job.ts'
import { jobErrorOf } from './job-error.ts'

export interface ChildOutcome {
  readonly state: JobState | 'deleted'
  readonly error?: string | undefined
  readonly result?: string | undefined
}

/** Whether the parent has read the outcomes of this step's children, so that they no longer change for it. */
export function isFixed({ details }: Pick<Job, 'details'>, step: string): boolean {
  return details.meta?.entries.has(prefixes.childrenEnd + step) ?? false
}

/**
 * Returns the steps besides `failedStep` whose children a retry of the job must run again. The worker marks such a step
 * by deleting its failure record from the meta when it finishes the attempt.
 */
export function otherFailedStepsOf(details: Details, { failedStep, meta = [] }: FinishJob): string[] | undefined {
  const steps = [...new Map(meta)]
    .filter(([name, json]) => json === null && name.startsWith(prefixes.failure))
    .map(([name]) => name.slice(prefixes.failure.length))
    .filter((step) => step !== '' && step !== failedStep && isFixed({ details }, step))
  return steps.length === 0 ? undefined : steps
}

/** The steps that a retry of the job runs again. */
export function retriedStepsOf({ failedStep, otherFailedSteps = [] }: Details): readonly string[] {
  return failedStep === undefined ? [] : [failedStep, ...otherFailedSteps]
}

/** Returns a child's outcome as its parent sees it. `child` is undefined when it was deleted. */
export function outcomeOfChild({ ended, error, result }: FamilyLink, child: Job | undefined): ChildOutcome {
  if (ended !== undefined) return { state: ended, error, result }
  if (child === undefined) return { state: 'deleted' }
  const { state, runs } = child
  return {
    state,
    error: state === 'failed' || runs.hasExpired ? (jobErrorOf(child) ?? '') : undefined,
    result: resultOf(child),
  }
}

/**
 * Copies an ended child's outcome into its link, if the parent has read that outcome. Call it when the child is retried
 * or deleted.
 */
export function keepOutcome(families: Families, parent: Job | undefined, child: Job): void {
  const place = child.details.parent
  if (place === undefined || parent?.details.family !== place.family || !isFixed(parent, place.step)) return
  const link = families.linkAt(place)
  if (link === undefined || link.ended !== undefined) return
  const { state, error, result } = outcomeOfChild(link, child)
  families.unlink(link)
  families.link({ ...link, ended: state as FamilyLink['ended'], error, result })
}

/** Clears the failure or cancellation saved in a child's link, when the parent is retried. A saved success stays. */
export function forgetFailure(families: Families, link: FamilyLink): FamilyLink {
  if (link.ended === undefined || link.ended === 'done') return link
  const open = { ...link, ended: undefined, error: undefined }
  families.unlink(link)
  families.link(open)
  return open
}
