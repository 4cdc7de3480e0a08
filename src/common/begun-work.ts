// Decides whether a change forgets or repeats work that a job has begun, and words the warning. The command line and
// the dashboard both use this rule. A job without steps gets no warning unless it runs: until a step is saved, a
// workflow without a saved version looks like any other running job.

import { cancelUndoesNothing, finishedStepsOf, namedSteps, retryRiskOf } from './job-words.ts'
import { plural } from './words.ts'
import { prefixes } from './workflow.ts'

type Job = Parameters<typeof retryRiskOf>[0] & {
  readonly state: string
  readonly meta?: object | undefined
  readonly failedStep?: string | undefined
  readonly openChildren?: number | undefined
  readonly history: readonly { readonly step?: string | undefined }[]
}

/** The states in which a job may still owe a step, such as a refund. */
export const owingStates = ['waiting', 'delayed', 'blocked', 'running', 'failed'] as const

/** Most jobs of one state that are read for a warning, because no filter finds a step that has not finished. */
export const maxJobsForWarning = 1000

const endings = {
  cancel: cancelUndoesNothing,
  delete: 'Deleting undoes no step. A compensation that the handler still owes, such as a refund, never runs.',
}

export const startOverCaution =
  'Steps that have never run may run too, and ship an order that was refunded. ' +
  'The job keeps its id, so a provider that has this id as an idempotency key ignores a second charge. ' +
  'If the job was compensated, add a new job with a new id instead.'

export function hasBegunWork(job: Job): boolean {
  if (!owingStates.some((state) => state === job.state)) return false
  const { finished, unfinished } = stepsOf(job)
  return job.state === 'running' || prefixes.pin in Object(job.meta) || finished.length + unfinished.length > 0
}

/** Returns the warning before a job is cancelled, or before a failed job is deleted. Null if nothing is at stake. */
export function removalRiskOf(job: Job): string | null {
  if (!hasBegunWork(job)) return null
  const { finished, unfinished } = stepsOf(job)
  const facts = [
    finished.length > 0 && `These finished steps stay done: ${namedSteps(finished)}.`,
    unfinished.length > 0 && `These steps have not succeeded, but may have taken effect: ${namedSteps(unfinished)}.`,
    job.state === 'running' && 'The job is running, and its work in progress may take effect.',
  ].filter(Boolean)
  const fact = facts.join(' ') || 'The workflow has begun, so a step may have taken effect without being saved.'
  return `${fact} ${endings[job.state === 'failed' ? 'delete' : 'cancel']}`
}

interface Removal {
  readonly change: keyof typeof endings
  /** The matching jobs that were read. */
  readonly seen: readonly Job[]
  /** Whether more jobs may match than were read. */
  readonly isPartial: boolean
  /** Number of all matching jobs that have finished a step. */
  readonly withFinishedSteps: number
}

/** Like `removalRiskOf`, for many jobs. */
export function removalRiskOfMany({ change, seen, isPartial, withFinishedSteps }: Removal): string | null {
  const count = Math.max(seen.filter(hasBegunWork).length, withFinishedSteps)
  if (count === 0) return null
  const jobs = `${isPartial ? 'At least ' : ''}${plural(count, 'job has', 'jobs have')}`
  return `${jobs} begun work that may have taken effect. ${endings[change]}`
}

/** Returns the warning for jobs that could not be read. */
export function unknownRemovalRisk(change: Removal['change']): string {
  return `The node could not check whether these jobs have begun work. ${endings[change]}`
}

/** Returns the warning before a job gets new data without keeping its steps. Null if nothing is at stake. */
export function startOverRiskOf(job: Job): string | null {
  // A running job refuses new data.
  if (job.state === 'running' || !hasBegunWork(job)) return null
  const { finished, unfinished } = stepsOf(job)
  const steps = [...finished, ...unfinished]
  return [
    'New data starts the job over, and undoes no step.',
    steps.length > 0 ? `These steps may run again: ${namedSteps(steps)}.` : 'A step that was not saved may run again.',
    Boolean(job.openChildren) && 'Its open children are cancelled.',
    // Starting over detaches the children, so a later retry could no longer warn of their compensation.
    retryRiskOf(job),
    startOverCaution,
  ]
    .filter(Boolean)
    .join(' ')
}

/** Returns the names of the steps that have succeeded, and of those that have only started or have failed. */
function stepsOf(job: Job): { readonly finished: readonly string[]; readonly unfinished: readonly string[] } {
  // The end of a step's children is saved even if they have failed the job.
  const finished = new Set(finishedStepsOf(job).filter((step) => job.state !== 'failed' || step !== job.failedStep))
  const saved = Object.keys(job.meta ?? {}).flatMap((entry) =>
    [prefixes.tries, prefixes.failure, prefixes.childList].flatMap((prefix) =>
      entry.startsWith(prefix) ? entry.slice(prefix.length) : [],
    ),
  )
  // The failure of a step without `attempts` is only in the history.
  const started = new Set([...saved, ...job.history.map(({ step }) => step), job.failedStep])
  return {
    finished: [...finished],
    unfinished: [...started].flatMap((step) => (step === undefined || finished.has(step) ? [] : step)),
  }
}
