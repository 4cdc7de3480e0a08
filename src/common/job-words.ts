// What the command line and the dashboard both say about a job.

import { some } from './words.ts'
import { prefixes } from './workflow.ts'

interface Failure {
  readonly hasFailureJob?: true | undefined
  readonly hasChildFailureJob?: true | undefined
  readonly isFailureUsed?: true | undefined
  readonly isWorkDone?: true | undefined
  readonly isChildWorkDone?: true | undefined
}

/**
 * Warns that a retry repeats work that is done, or that the job's failure may have been compensated, such as by a
 * refund. Null if the job shows no such risk.
 */
export function retryRiskOf(job: Failure): string | null {
  const { hasFailureJob, hasChildFailureJob, isFailureUsed, isWorkDone, isChildWorkDone } = job
  const repeats = [isWorkDone && 'this job', isChildWorkDone && 'a failed child of this job']
    .filter(Boolean)
    .map((subject) => `The work of ${subject} was done, and only its result was refused. A retry repeats that work.`)
  const causes = [
    isFailureUsed && 'The parent of this job has ended or has used its failure, for example to refund an order.',
    hasFailureJob && 'For this job, onFailure has added a job, such as a refund.',
    hasChildFailureJob &&
      'For a failed child of this job, onFailure has added a job, such as a refund, or a deleted child may have had one.',
  ].filter(Boolean)
  return [...repeats, ...causes, ...(causes.length > 0 ? ['A retry does not undo that.'] : [])].join(' ') || null
}

/** Like `retryRiskOf`, for a number of jobs, such as "3 jobs". */
export function retryRiskOfMany(jobs: string): string {
  return `For ${jobs}, a retry is risky. It repeats work that was done if only the result was refused. It does not undo what onFailure or a parent has done since, such as a refund.`
}

export const cancelUndoesNothing = 'Cancelling undoes no step, and runs neither a catch block nor onFailure.'

/** Returns the finished step that this entry of a job's meta records. Children count, but a sleep does not. */
export function finishedStepIn(entry: string, record: unknown): string | null {
  const prefix = [prefixes.success, prefixes.childrenEnd].find((each) => entry.startsWith(each))
  return prefix === undefined || Object(record).until !== undefined ? null : entry.slice(prefix.length)
}

export function finishedStepsOf({ meta = {} }: { readonly meta?: object | undefined }): readonly string[] {
  return Object.entries(meta).flatMap(([entry, record]) => finishedStepIn(entry, record) ?? [])
}

/** Whether the job has a step that has failed, or children. Either may have taken effect without finishing. */
export function hasStartedWork({ meta = {} }: { readonly meta?: object | undefined }): boolean {
  const started = [prefixes.tries, prefixes.failure, prefixes.childList]
  return Object.keys(meta).some((entry) => started.some((prefix) => entry.startsWith(prefix)))
}

export const startedWorkText = 'Failed steps and children may have taken effect, and are not undone.'

/** Names the finished steps of a job that is cancelled. */
export function stepsStayText(steps: readonly string[]): string {
  return `These finished steps stay done: ${namedSteps(steps)}. ${cancelUndoesNothing}`
}

export function namedSteps(steps: readonly string[]): string {
  return some(steps, 20)
}

interface Runs {
  readonly held?: object | undefined
  readonly history: readonly { readonly outcome: string }[]
}

/**
 * Returns the index in `history` of the attempt that has held (paused) the workflow, or -1. The store records that
 * attempt as a snooze.
 */
export function heldRunOf({ held, history }: Runs): number {
  return held && history.at(-1)?.outcome === 'snoozed' ? history.length - 1 : -1
}
