// The error of a job in words, as its record and its parent see it.

import type { Attempt, Hold, Job } from './job.ts'

const causes: Readonly<Record<string, string>> = {
  lost: 'The worker died, or lost its connection to the cluster',
  'timed-out': 'The attempt took longer than maxRun',
}

/** The attempt whose error the job shows. A job that has since got as far as a wait is past that error. */
function failedAttemptOf({ state, runs }: Job): Attempt | undefined {
  if (state === 'done' || (runs.unrecorded !== undefined && (state === 'failed' || isPast(runs.unrecorded))))
    return undefined
  const last = runs.history.findLast((attempt) => causeOf(attempt) !== null || isPast(attempt))
  return last === undefined || isPast(last) ? undefined : last
}

/** Whether the attempt has got as far as a wait, and so past the errors of earlier attempts. */
export function isPast({ outcome }: Pick<Attempt, 'outcome'>): boolean {
  return outcome === 'snoozed' || outcome === 'blocked'
}

/** Why its last failed attempt has failed, or that it has expired. */
export function jobErrorOf(job: Job): string | null {
  if (job.runs.hasExpired) return 'The job expired before its first start'
  const failed = failedAttemptOf(job)
  if (failed !== undefined) return causeOf(failed)
  return job.state === 'failed' && job.runs.unrecorded !== undefined ? 'The store was too full to keep the error' : null
}

/** The step in which its error has happened. */
export function failedStepOf(job: Job): string | undefined {
  return failedAttemptOf(job)?.step ?? job.details.failedStep
}

export function reasonOfHold({ reason }: Hold): string {
  return reason ?? 'the store was too full to keep the reason'
}

export function causeOf({ outcome, error }: Attempt): string | null {
  return error ?? causes[outcome] ?? null
}
