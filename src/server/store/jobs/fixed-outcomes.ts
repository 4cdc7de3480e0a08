// The outcomes of children as their parent sees them. They are fixed when the parent starts after all have ended, which
// leaves the record `childrenEnd` in its meta. Otherwise a later run of the parent could take another path: it has
// refunded an order because a child failed, an operator retries the child, and the parent then ships the order as well.
//
// A fixed outcome costs nothing as long as the child stays as it is. When the child is retried or deleted, its link
// gets a copy of the outcome.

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

export function isFixed({ details }: Pick<Job, 'details'>, step: string): boolean {
  return details.meta?.entries.has(prefixes.childrenEnd + step) ?? false
}

/**
 * A worker deletes the saved failure of each step on which no later call relies. The failure of children is not such a
 * record, so the job notes those steps for its retry. Their outcomes stay fixed until then.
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

/** `child` is undefined when it was deleted. */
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

/** `child` had ended, and has just been retried or deleted. */
export function keepOutcome(families: Families, parent: Job | undefined, child: Job): void {
  const place = child.details.parent
  if (place === undefined || parent?.details.family !== place.family || !isFixed(parent, place.step)) return
  const link = families.linkAt(place)
  if (link === undefined || link.ended !== undefined) return
  const { state, error, result } = outcomeOfChild(link, child)
  families.unlink(link)
  families.link({ ...link, ended: state as FamilyLink['ended'], error, result })
}

/** The parent is retried. A child that was done keeps its result, and any other gets another chance. */
export function forgetFailure(families: Families, link: FamilyLink): FamilyLink {
  if (link.ended === undefined || link.ended === 'done') return link
  const open = { ...link, ended: undefined, error: undefined }
  families.unlink(link)
  families.link(open)
  return open
}
