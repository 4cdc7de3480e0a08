// Changes of jobs: of one, of the selected ones, and of all that match a filter.

import type { Query } from '../address.ts'
import type { Job, JobCount, JobPage, JobState, TransactionResponse } from '../node/answers.ts'
import { call, keepsDigits, pathOf } from '../node/call.ts'
import { plural } from '../words.ts'
import type { Question } from './action.tsx'
import { Facts } from './card.tsx'

export const changes = {
  retry: {
    label: 'Retry',
    states: ['failed'],
    effect: 'Each gets all its attempts again.',
    done: (jobs: string) => `Retried ${jobs}.`,
    change: (id: string) => ({ updateJob: id, retry: true }),
  },
  run: {
    label: 'Run now',
    states: ['delayed'],
    effect: 'Each is due at once, and starts when a worker is free.',
    done: (jobs: string) => `Made ${jobs} due now.`,
    change: (id: string) => ({ updateJob: id, delay: '0s' }),
  },
  cancel: {
    label: 'Cancel',
    states: ['waiting', 'delayed', 'running', 'blocked'],
    effect: 'A cancelled job loses its data, and its open children are cancelled. This cannot be undone.',
    done: (jobs: string) => `Cancelled ${jobs}.`,
    change: (id: string) => ({ cancelJob: id }),
  },
} as const
export type Change = keyof typeof changes

export function changesFor(state: JobState | undefined): readonly Change[] {
  return (Object.keys(changes) as Change[]).filter((name) => changes[name].states.some((each) => each === state))
}

function questionOf(change: Change, count: number, filter: Query, run: Question['run']): Question {
  const { label, effect } = changes[change]
  const jobs = plural(count, 'job')
  const agree = change === 'run' ? `Run ${jobs} now` : `${label} ${jobs}`
  const body = (
    <>
      <p>{effect}</p>
      <Facts facts={Object.entries(filter)} />
    </>
  )
  return { title: `${agree}?`, agree, isDangerous: change === 'cancel', body, run }
}

function outcomeOf(change: Change, count: number, skipped: number, why: string): string {
  const jobs = plural(count, 'job')
  const done = changes[change].done(jobs)
  return skipped === 0 ? done : `${done} Left ${plural(skipped, 'job')} alone. ${why}`
}

/** A job that has left the state in which the viewer saw it stays as it is. Asks first, unless little is at stake. */
export async function changeJobs(change: Change, jobs: readonly Job[], changed = () => {}): Promise<string | Question> {
  async function run(): Promise<string> {
    const lines = jobs.map(({ queue, id, state }) =>
      JSON.stringify({ if: [{ job: id, queue, state }], then: [{ ...changes[change].change(id), queue }] }),
    )
    const { results } = await call<{
      readonly results: readonly (Partial<TransactionResponse> & { readonly detail?: string })[]
    }>('POST', pathOf(['transactions', 'batch']), { body: lines.join('\n'), type: 'application/x-ndjson' })
    const refused = results.filter(({ succeeded }) => !succeeded)
    const why = refused.find(({ detail }) => detail)?.detail ?? 'The state has changed meanwhile.'
    if (refused.length === jobs.length) throw new Error(why)
    changed()
    return outcomeOf(change, jobs.length - refused.length, refused.length, why)
  }
  return jobs.length === 1 && change !== 'cancel' ? await run() : questionOf(change, jobs.length, {}, run)
}

/** Counts the jobs first. The change ends at the newest of them, so that it does not reach jobs that come later. */
export async function changeMatching(change: Change, queue: string, filter: Query): Promise<string | Question> {
  const counting = pathOf(['jobs', queue], { ...filter, order: 'newest', limit: '1', count: 'true' })
  const {
    jobs: [newest],
    count = 0,
  } = await call<JobPage>('GET', counting)
  if (newest === undefined) return 'No job matches any more.'
  const to = new Date(Date.parse(newest.at) + 1).toISOString()
  return questionOf(change, count, { queue, ...filter }, async () => {
    const answer = await call<JobCount>('POST', pathOf(['jobs', queue, change], { ...filter, to }))
    return outcomeOf(
      change,
      answer.count,
      answer.skipped ?? 0,
      'They have changed meanwhile, or their unique key is in use.',
    )
  })
}

/** A failed job is also tried again. */
export function editData({ queue, id, state, version, data }: Job): Question {
  const text = JSON.stringify(data, null, 2)
  if (!keepsDigits && /\d{16}|\de\+/.test(text))
    throw new Error('This browser would round the large numbers of this job: update it, or run `raft-sidecar edit`.')
  const isRetried = state === 'failed'
  return {
    title: isRetried ? 'Edit the data and retry' : 'Edit the data',
    agree: isRetried ? 'Save and retry' : 'Save',
    body: (
      <>
        <label class="field">
          Data, as JSON
          <textarea name="data" rows={14} spellcheck={false} defaultValue={text} />
        </label>
        <p>New data clears the saved steps of the job, and cancels its children.</p>
      </>
    ),
    async run(fields) {
      const edited = String(fields.get('data'))
      try {
        JSON.parse(edited)
      } catch (error) {
        throw new Error(`The data is not JSON: ${(error as Error).message}`)
      }
      // The text goes out as typed, so that numbers keep their digits.
      const update = JSON.stringify({ updateJob: id, queue, ...(isRetried && { retry: true }) }).slice(0, -1)
      const compact = edited.replace(/("(?:[^"\\]|\\.)*")|\s+/g, '$1')
      const body = `{"if":[${JSON.stringify({ job: id, queue, version })}],"then":[${update},"data":${compact}}]}`
      const { succeeded } = await call<TransactionResponse>('POST', pathOf(['transactions']), { body })
      if (!succeeded)
        throw new Error('The job has changed meanwhile, so nothing was saved. Go back, and look at it again.')
      return isRetried ? 'The data is saved, and the job is tried again.' : 'The data is saved.'
    },
  }
}
