// Reads how often a job's steps have failed, for steps with their own retry limit. Any client can write these records,
// so this code tolerates malformed ones.

import { largestOf } from '../../../../common/lists.ts'
import { prefixes, type Records, type StepError } from '../../../../common/workflow.ts'
import { fieldsOf, parseJson } from '../../../json/json.ts'
import type { Job } from '../../../store/jobs/job.ts'
import { entryOverheadBytes, namesOf } from '../../../store/jobs/meta-entries.ts'

/** Returns how often this step of the job has failed, and its last error message. */
export function stepTriesOf({ details }: Job, step: string): { readonly count: number; readonly error: string | null } {
  const json = details.meta?.entries.get(prefixes.tries + step) ?? '{}'
  const { attempts, error } = fieldsOf<Records['tries']>(parseJson(json))
  const { message } = fieldsOf<StepError>(error)
  return { count: typeof attempts === 'number' ? attempts : 0, error: typeof message === 'string' ? message : null }
}

/** Budget for reading the meta of jobs in one status. Without it, the status of a full store would take seconds. */
export interface MetaReads {
  leftBytes: number
}

/** Caches each job's highest count of step failures. It is never stale, because a changed job is a new object. */
const knownTries = new WeakMap<Job, number>()

/**
 * Returns the highest failure count among the steps that the job still retries. Returns 0 once this status has used up
 * `reads`, its budget of bytes for reading jobs.
 */
export function mostTries(job: Job | undefined, reads: MetaReads): number {
  const meta = job?.details.meta
  if (job === undefined || !meta) return 0
  const known = knownTries.get(job)
  if (known !== undefined || reads.leftBytes <= 0) return known ?? 0
  reads.leftBytes -= meta.bytes + entryOverheadBytes * (job.details.waits?.open.length ?? 0)
  const most = largestOf(
    retriedSteps(job).map((step) => stepTriesOf(job, step).count),
    0,
  )
  knownTries.set(job, most)
  return most
}

/**
 * Returns the names of the steps that the job retries. Only a running job needs a search of its meta, which may hold
 * thousands of steps.
 */
function retriedSteps({ state, details: { waits, meta } }: Job): readonly string[] {
  if (state !== 'running') return waits?.open.filter(({ kind }) => kind === 'backoff').map(({ name }) => name) ?? []
  const names = [...namesOf(meta?.entries)].filter((name) => name.startsWith(prefixes.tries))
  return names.map((name) => name.slice(prefixes.tries.length))
}
