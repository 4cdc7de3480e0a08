// The error of a job in words, as its record and its parent see it.

import type { Attempt, Job } from './job.ts'

const causes: Readonly<Record<string, string>> = {
  lost: 'The worker died, or lost its connection to the cluster',
  'timed-out': 'The attempt took longer than maxRun',
}

/** Why its last failed attempt has failed. Null when the job is done. */
export function errorOf({ state, runs }: Job): string | null {
  if (state === 'failed' && runs.unrecorded !== undefined) return 'The store was too full to keep the error'
  return state === 'done' ? null : (runs.history.map(causeOf).findLast((error) => error !== null) ?? null)
}

export function causeOf({ outcome, error }: Attempt): string | null {
  return error ?? causes[outcome] ?? null
}
