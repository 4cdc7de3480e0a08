// Changes of jobs: of one, of the selected ones, and of all that match a filter.

import { maxJobsForWarning, removalRiskOf, removalRiskOfMany } from '../../common/begun-work.ts'
import { retryRiskOf, retryRiskOfMany } from '../../common/job-words.ts'
import type { Query } from '../address.ts'
import type { JobCount, JobPage, ShownJob, ShownJobState, TransactionResponse } from '../node/answers.ts'
import { call, pathOf } from '../node/call.ts'
import { type WaitEnd, waitEndOf } from '../waits.ts'
import { count as number, quantity } from '../words.ts'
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
export type JobAction = keyof typeof changes

/** Most jobs that "Run now" reads for its confirmation dialog, which names the waits that would end. */
const maxChecked = 1000

export function changesFor(state: ShownJobState | undefined): readonly JobAction[] {
  return (Object.keys(changes) as JobAction[]).filter((name) => changes[name].states.some((each) => each === state))
}

/** The jobs that a confirmation dialog asks about. `seen` holds the loaded jobs, which may be fewer than `count`. */
interface Concerned {
  readonly count: number
  readonly seen: readonly ShownJob[]
  readonly filter?: Query
  /** Number of matching jobs that wait for a message. */
  readonly messageWaits?: number
  /** Number of jobs whose retry is risky. */
  readonly risky: number
  /** Number of jobs to cancel that have finished a step, if some are not in `seen`. */
  readonly withFinishedSteps?: number
}

function questionOf(
  change: JobAction,
  { count, seen, filter = {}, messageWaits = 0, risky, withFinishedSteps = 0 }: Concerned,
  run: Question['run'],
): Question {
  const { label, effect } = changes[change]
  const jobs = quantity(count, 'job')
  const ends = change === 'run' ? waitEndsOf(seen) : []
  const isPartial = change === 'run' && seen.length < count
  const phrase = (subject: string) => (change === 'run' ? `Run ${subject} now` : `${label} ${subject}`)
  const only = count === 1 ? seen[0] : undefined
  const loss =
    change === 'cancel' &&
    (only
      ? removalRiskOf(only)
      : removalRiskOfMany({ change, seen, isPartial: seen.length < count, withFinishedSteps }))
  const body = (
    <>
      {(count > 1 || ends.length === 0) && <p>{effect}</p>}
      {ends.length > 0 && (
        <ul class="effects" aria-label="Waits that end">
          {ends.map(({ sentence, timesOut, jobCount }) => (
            <li key={sentence} class={timesOut ? 'critical' : 'warning'}>
              {count > 1 && <b>{quantity(jobCount, 'job')}: </b>}
              {sentence}
            </li>
          ))}
        </ul>
      )}
      {isPartial && (
        <p>
          Only {number(seen.length)} of the jobs were checked for waits. In the others, too, the earliest wait ends.
        </p>
      )}
      {messageWaits > 0 && (
        <p>
          <label>
            <input type="checkbox" name="spare" /> Leave out the {quantity(messageWaits, 'job')} with a wait for a
            message
          </label>
        </p>
      )}
      {loss && <p class="critical">{loss}</p>}
      {risky > 0 && (
        <RiskChoice
          risk={(only && retryRiskOf(only)) ?? retryRiskOfMany(quantity(risky, 'job'))}
          count={risky}
          isRequired={risky >= count}
        />
      )}
      <Facts facts={Object.entries(filter)} />
    </>
  )
  const isDangerous = change === 'cancel' || messageWaits + risky > 0 || ends.some(({ timesOut }) => timesOut)
  if (risky > 0 && risky < count)
    return { title: `${label} ${number(count - risky)} of ${jobs}?`, agree: label, body, run }
  const subject = only ? `the job ${only.id} of ${only.queue}` : jobs
  return { title: `${phrase(subject)}?`, agree: phrase(jobs), isDangerous, body, run }
}

interface RiskProps {
  readonly risk: string
  readonly count: number
  /** Whether every job has the risk, so that nothing is left to retry without the choice. */
  readonly isRequired: boolean
}

/** The explicit choice that a risky retry needs. */
export function RiskChoice({ risk, count, isRequired }: RiskProps) {
  return (
    <>
      <p class="critical">{risk}</p>
      <p>
        <label>
          <input type="checkbox" name="risky" required={isRequired} /> {isRequired ? 'Retry' : 'Also retry'}{' '}
          {quantity(count, 'job')} despite this risk
        </label>
      </p>
    </>
  )
}

/** The waits that "Run now" would end, with those that time out first. */
function waitEndsOf(jobs: readonly ShownJob[]): readonly (WaitEnd & { readonly jobCount: number })[] {
  const ends = new Map<string, WaitEnd & { readonly jobCount: number }>()
  for (const end of jobs.map(waitEndOf))
    if (end !== null) ends.set(end.sentence, { ...end, jobCount: (ends.get(end.sentence)?.jobCount ?? 0) + 1 })
  return [...ends.values()].sort((a, b) => Number(b.timesOut) - Number(a.timesOut))
}

/** Whether the button of one job asks before it changes the job. */
export function asksFirst(change: JobAction, job: ShownJob): boolean {
  return change === 'cancel' || isRisky(job) || (change === 'run' && waitEndOf(job) !== null)
}

function isRisky(job: ShownJob): boolean {
  return retryRiskOf(job) !== null
}

/**
 * Reads the jobs again. A parent can act on a child's failure without changing the child, so a conditional write would
 * not detect that.
 */
async function withPresentRisks(jobs: readonly ShownJob[]): Promise<readonly ShownJob[]> {
  const present: ShownJob[] = []
  // The node returns fewer jobs than requested if they are large, so ask again for the rest.
  while (present.length < jobs.length) {
    const rest = jobs.slice(present.length, present.length + maxChecked)
    const body = JSON.stringify({ ids: rest.map(({ id }) => id) })
    const path = pathOf(['jobs', (rest[0] as ShownJob).queue, 'read'])
    const answer = await call<{ readonly jobs: readonly (ShownJob | null)[] }>('POST', path, { body })
    for (const [at, job] of answer.jobs.entries()) present.push(job?.state === 'failed' ? job : (rest[at] as ShownJob))
  }
  return present
}

/** Refuses a retry that has become risky while the confirmation dialog was open. */
async function refuseNewRisks(shown: readonly ShownJob[]): Promise<void> {
  if ((await withPresentRisks(shown.filter((job) => !isRisky(job)))).some(isRisky))
    throw new Error(
      'A parent or onFailure has used a failure meanwhile, so nothing was changed. Go back, and ask again.',
    )
}

function outcomeOf(change: JobAction, count: number, skipped: number, why: string): string {
  const jobs = quantity(count, 'job')
  const done = changes[change].done(jobs)
  return skipped === 0 ? done : `${done} Left ${quantity(skipped, 'job')} alone. ${why}`
}

/**
 * Retries, runs or cancels the given jobs, and skips those whose state has changed since they were shown. Returns a
 * confirmation dialog first, except for one job without risk, unless `alwaysAsks` is set.
 */
export async function changeJobs(
  change: JobAction,
  shown: readonly ShownJob[],
  { changed = () => {}, alwaysAsks = false } = {},
): Promise<string | Question> {
  const all = change === 'retry' ? await withPresentRisks(shown) : shown
  async function run(jobs: readonly ShownJob[]): Promise<string> {
    const lines = jobs.map(({ queue, id, state, version }) => {
      // "Run now" tests the version, because a job that is delayed again may be in another wait than the dialog named.
      const condition = { job: id, queue, ...(change === 'run' ? { version } : { state }) }
      return JSON.stringify({ if: [condition], then: [{ ...changes[change].change(id), queue }] })
    })
    const { results } = await call<{
      readonly results: readonly (Partial<TransactionResponse> & { readonly detail?: string })[]
    }>('POST', pathOf(['transactions', 'batch']), { body: lines.join('\n'), type: 'application/x-ndjson' })
    const refused = results.filter(({ succeeded }) => !succeeded)
    const why = refused.find(({ detail }) => detail)?.detail ?? 'The state has changed meanwhile.'
    if (refused.length === jobs.length) throw new Error(why)
    changed()
    return outcomeOf(change, jobs.length - refused.length, refused.length, why)
  }
  if (!alwaysAsks && all.length <= 1 && !all.some((job) => asksFirst(change, job))) return await run(all)
  const others = all.filter((job) => !isRisky(job))
  const concerned = { count: all.length, seen: all, risky: all.length - others.length }
  return questionOf(change, concerned, async (fields) => {
    if (change === 'retry') await refuseNewRisks(all)
    return await run(fields.has('risky') ? all : others)
  })
}

/**
 * Counts the jobs that match, and returns the dialog that confirms their change. The change skips jobs that are newer
 * than those counted.
 */
export async function changeMatching(change: JobAction, queue: string, filter: Query): Promise<string | Question> {
  const limit = String({ run: maxChecked, cancel: maxJobsForWarning, retry: 1 }[change])
  const read = (query: Query) =>
    call<JobPage>('GET', pathOf(['jobs', queue], { ...filter, order: 'newest', limit, ...query }))
  const { jobs: seen, count = 0 } = await read({ count: 'true' })
  const [newest] = seen
  if (newest === undefined) return 'No job matches any more.'
  // The dialog names a single job, so the change must not reach another job that matches later.
  if (count === 1) return await changeJobs(change, [newest], { alwaysAsks: true })
  const to = new Date(Date.parse(newest.at) + 1).toISOString()
  const { count: messageWaits = 0 } =
    change === 'run' ? await read({ to, waitsForMessage: 'true', count: 'true', limit: '1' }) : {}
  const { count: risky = 0 } = change === 'retry' ? await read({ to, retryRisk: 'true', count: 'true' }) : {}
  const { count: withFinishedSteps = 0 } =
    change === 'cancel' ? await read({ to, hasFinishedSteps: 'true', count: 'true', limit: '1' }) : {}
  return questionOf(
    change,
    { count, seen, messageWaits, risky, withFinishedSteps, filter: { queue, ...filter } },
    async (fields) => {
      // A job may begin a wait for a message after the count.
      const waitsForMessage = change === 'run' && (messageWaits === 0 || fields.has('spare')) ? 'false' : undefined
      const retryRisk = change !== 'retry' ? undefined : fields.has('risky') ? 'any' : 'false'
      if (change === 'run') refuseOtherWaits(seen, (await read({ to })).jobs)
      const answer = await call<JobCount>(
        'POST',
        pathOf(['jobs', queue, change], { ...filter, to, waitsForMessage, retryRisk }),
      )
      return outcomeOf(
        change,
        answer.count,
        answer.skipped ?? 0,
        filter.state === 'cancelled'
          ? 'They have changed meanwhile, or the retry of their failed parent would continue them.'
          : 'They have changed meanwhile, their unique key is in use, or their parent no longer waits for them.',
      )
    },
  )
}

/**
 * Throws if "Run now" would end a wait that the dialog did not name. A job may have reached its next wait meanwhile.
 */
function refuseOtherWaits(before: readonly ShownJob[], now: readonly ShownJob[]): void {
  const named = new Set(waitEndsOf(before).map(({ sentence }) => sentence))
  if (waitEndsOf(now).some(({ sentence }) => !named.has(sentence)))
    throw new Error('Some jobs have begun another wait meanwhile, so nothing was changed. Go back, and ask again.')
}
