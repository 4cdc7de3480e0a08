// The failed tries of steps that have attempts of their own. Any client can write their records, so nothing here relies
// on their form.

import { largestOf } from '../../../../common/lists.ts'
import { prefixes, type Records, type StepError } from '../../../../common/workflow.ts'
import { fieldsOf, parseJson } from '../../../json/json.ts'
import type { Job } from '../../../store/jobs/job.ts'
import { entryOverheadBytes, namesOf } from '../../../store/jobs/meta-entries.ts'

export function stepTriesOf({ details }: Job, step: string): { readonly count: number; readonly error: string | null } {
  const json = details.meta?.entries.get(prefixes.tries + step) ?? '{}'
  const { attempts, error } = fieldsOf<Records['tries']>(parseJson(json))
  const { message } = fieldsOf<StepError>(error)
  return { count: typeof attempts === 'number' ? attempts : 0, error: typeof message === 'string' ? message : null }
}

/** What one status may still read of the meta of jobs. A full store would otherwise take seconds. */
export interface MetaReads {
  leftBytes: number
}

/** A job that has changed is a new object. */
const knownTries = new WeakMap<Job, number>()

/** The failed tries of the job's worst step that is still tried. 0 if it must be left to a later status. */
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

/** A job may have thousands of steps, so its meta is searched only while its waits cannot name the step. */
function retriedSteps({ state, details: { waits, meta } }: Job): readonly string[] {
  if (state !== 'running') return waits?.open.filter(({ kind }) => kind === 'backoff').map(({ name }) => name) ?? []
  const names = [...namesOf(meta?.entries)].filter((name) => name.startsWith(prefixes.tries))
  return names.map((name) => name.slice(prefixes.tries.length))
}
