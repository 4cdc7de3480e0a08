// The failed tries of steps that have attempts of their own. Any client can write their records, so nothing here relies
// on their form.

import { prefixes, type Records, type StepError } from '../../../../common/workflow.ts'
import { fieldsOf, parseJson } from '../../../json/json.ts'
import type { Job } from '../../../store/jobs/job.ts'
import { namesOf } from '../../../store/jobs/meta-entries.ts'

export function stepTriesOf({ details }: Job, step: string): { readonly count: number; readonly error: string | null } {
  const json = details.meta?.entries.get(prefixes.tries + step) ?? '{}'
  const { attempts, error } = fieldsOf<Records['tries']>(parseJson(json))
  const { message } = fieldsOf<StepError>(error)
  return { count: typeof attempts === 'number' ? attempts : 0, error: typeof message === 'string' ? message : null }
}

/** The failed tries of the job's worst step that is still tried. */
export function mostTries(job: Job | undefined): number {
  return job === undefined ? 0 : retriedSteps(job).reduce((most, step) => Math.max(most, stepTriesOf(job, step).count), 0)
}

/** A job may have thousands of steps, so its meta is searched only while its waits cannot name the step. */
function retriedSteps({ state, details: { waits, meta } }: Job): readonly string[] {
  if (state !== 'running') return waits?.open.filter(({ kind }) => kind === 'backoff').map(({ name }) => name) ?? []
  const names = [...namesOf(meta?.entries)].filter((name) => name.startsWith(prefixes.tries))
  return names.map((name) => name.slice(prefixes.tries.length))
}
