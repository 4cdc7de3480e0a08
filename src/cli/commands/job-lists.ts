// The commands that find jobs, follow them, and repair them.

import { removalRiskOf } from '../../common/begun-work.ts'
import {
  cancelUndoesNothing,
  finishedStepsOf,
  hasStartedWork,
  retryRiskOf,
  retryRiskOfMany,
  startedWorkText,
  stepsStayText,
} from '../../common/job-words.ts'
import { inflect, plural } from '../../common/words.ts'
import {
  type ChangeJobsOptions,
  type Client,
  type JobCount,
  type JobEvent,
  type JobFilter,
  type JobInfo,
  type JobState,
  type Queue,
  SidecarError,
} from '../../js/client/client.ts'
import type { CliEnvironment } from '../environment.ts'
import { usageError } from '../failure.ts'
import { toJson } from '../number-text.ts'
import type { Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { givenFilter } from './job-filters.ts'
import {
  agreeTo,
  type Choice,
  notConfirmed,
  type RiskOptions,
  requireConsent,
  surveyRemoval,
  throwWithFlags,
} from './job-risks.ts'
import { emptyHint, isEmpty, noJob } from './queues.ts'
import { table } from './table.ts'
import { endText, jobErrorText, nextWait, waitsText, waitText } from './workflow-words.ts'

const endedStates: readonly JobState[] = ['failed', 'done', 'cancelled']
const notUndone = 'onFailure has added a job, whose work a retry does not undo'

interface FilterOptions extends JobFilter, TimeoutOption {}

interface ListOptions extends FilterOptions {
  readonly order?: 'oldest' | 'newest'
  readonly limit?: number
  readonly count?: true
}

export interface AllOptions extends FilterOptions {
  readonly all?: true
}

type RetryOptions = AllOptions & RiskOptions

export async function* listJobs(client: Client, name: string, options: ListOptions): AsyncGenerator<Printed> {
  const { state, order, limit = Number.POSITIVE_INFINITY, timeout: timeoutMs } = options
  const queue = client.queue(name)
  const filter = { ...givenFilter(options), timeoutMs }
  if (options.count) {
    const count = await queue.count(filter)
    return yield { json: { count }, text: String(count) }
  }
  const hint = isEmpty(await queue.info({ timeoutMs })) ? `. ${emptyHint}` : ''
  const jobs = `${state === undefined ? '' : `${state} `}jobs${hasFilterBesidesState(options) ? ' that match' : ''}`
  const found = queue.list({ ...filter, ...(order && { order }), pageSize: Math.min(limit, 100) })
  const cells: Record<string, (job: JobInfo) => string | number | null> = {
    ID: (job) => job.id,
    STATE: (job) => job.state,
    AT: (job) => job.at,
    ATTEMPTS: (job) => job.attempts,
    NAME: (job) => job.name,
    GROUP: (job) => job.group,
    DATA: (job) => (job.data === undefined ? null : oneLine(toJson(job.data), 40)),
    WAITS: (job) => waitsText(job, Date.now()),
    ERROR: (job) => {
      const error = jobErrorText(job)
      return error && oneLine(error, 120)
    },
  }
  yield* table(firstOf(found, limit), `The queue ${name} has no ${jobs}${hint}`, cells, 'WAITS')
}

/** Runs `raft-sidecar retry`: retries the job `id` of the queue `name`, or all its jobs that match the filters. */
export async function retry(client: Client, name: string, id: string | undefined, options: RetryOptions) {
  const { retryRisk, ...others } = options
  requireOneChoice(id, id !== undefined && retryRisk === false ? others : options, '--all')
  const queue = client.queue(name)
  const call = { timeoutMs: options.timeout }
  const answer: JobCount =
    id === undefined
      ? await retryMany(queue, { ...givenFilter(options), ...call }, options)
      : await retryOne(queue, id, options)
  const { withFailureJob } = answer
  const note = withFailureJob === undefined ? '' : `. For ${withFailureJob} of them, ${notUndone}`
  const advice = options.held
    ? `To run held jobs now, use \`raft-sidecar run-now ${name} --held\``
    : options.retryRisk === false || options.hasFailureJob === false
      ? `\`raft-sidecar jobs ${name} --${options.retryRisk === false ? 'retry-risk' : 'has-failure-job'}\` lists the failed jobs that were left out`
      : '`raft-sidecar queues` shows which queues have failed or delayed jobs'
  const hint = answer.count === 0 ? `. ${advice}` : ''
  const text = `${plural(answer.count, 'job')} of ${name} will be tried again${note}`
  return {
    json: answer,
    text:
      text +
      (skippedJobsText(
        answer,
        'changed meanwhile, unique key in use, or a child whose parent has ended or has used its failure',
      ) || hint),
  }
}

/**
 * Retries one job. If that is risky, such as after a refund, a person must confirm first, and a script gets a warning.
 */
async function retryOne(queue: Queue, id: string, options: RetryOptions): Promise<JobCount> {
  const call = { timeoutMs: options.timeout }
  const job = await queue.get(id, call)
  const risk = job && retryRiskOf(job)
  if (risk && options.retryRisk === false) throw notConfirmed(`${risk} Nothing was changed`)
  await agreeTo(risk, options)
  return await queue.retry(id, call).catch((error) => {
    const advice = job && error instanceof SidecarError && error.code === 'job-not-failed' && insteadOfRetry(job)
    if (advice) error.message = `Cannot retry the job ${oneLine(id)} of ${queue.name}: ${advice}`
    throw error
  })
}

/** Returns advice on what to do instead of a retry, for a delayed job or a held (paused) workflow. Otherwise null. */
function insteadOfRetry(job: JobInfo): string | null {
  const command = `\`raft-sidecar run-now ${job.queue} ID\``
  if (job.held)
    return `it has not failed, but is held, because ${oneLine(job.held.reason)}. It continues automatically when the cause is removed. To try it now, use ${command}`
  if (job.state !== 'delayed') return null
  const wait = nextWait(job)
  const effect = wait?.kind === 'message' ? '. Its wait for the message then times out' : ''
  const doing = wait === undefined ? `is due at ${job.at}` : oneLine(waitText(wait, Date.now()))
  return `it has not failed, but ${doing}. To run it now, use ${command}${effect}`
}

const riskChoice: Choice = {
  code: 'retry-risk',
  advice: 'To leave out the risky jobs, add --no-retry-risk. To retry only those, add --retry-risk',
}

/** Retries the matching jobs. If some are risky, that needs the filter `retryRisk`, or the consent of a person. */
async function retryMany(queue: Queue, filter: ChangeJobsOptions, { confirm }: RiskOptions): Promise<JobCount> {
  const isChosen = filter.state === 'delayed' || filter.retryRisk !== undefined
  const count = isChosen ? 0 : await queue.count({ ...filter, state: 'failed', retryRisk: true })
  if (count === 0) return await queue.retryAll(filter).catch((error) => throwWithFlags(error, riskChoice))
  await requireConsent(retryRiskOfMany(`${plural(count, 'job')} of ${queue.name}`), riskChoice, confirm)
  // Only the HTTP API offers `any`. With one request for each kind, a unique key's older job could be retried.
  return await queue.retryAll({ ...filter, retryRisk: 'any' as never })
}

/** Runs `raft-sidecar run-now`: ends the delay of the job `id`, or of all jobs that match the filters. */
export async function runNow(
  client: Client,
  name: string,
  id: string | undefined,
  options: AllOptions & Pick<CliEnvironment, 'confirm'>,
) {
  requireOneChoice(id, options, '--all')
  const queue = client.queue(name)
  const call = { timeoutMs: options.timeout }
  const textOf = (answer: JobCount) =>
    `Made ${plural(answer.count, 'job')} of ${name} due now${skippedJobsText(answer)}`
  if (id === undefined) {
    const filter = { ...givenFilter(options), state: 'delayed', ...call } as const
    const answer = await queue.runAllNow(await agreedFilter(queue, filter, options.confirm))
    const { messageWaits } = answer
    const note = `. ${messageWaits} of them waited for a message. Where that was the earliest wait, it has timed out`
    return { json: answer, text: textOf(answer) + (messageWaits === undefined ? '' : note) }
  }
  const job = await queue.get(id, call)
  await queue.update(id, { delay: '0s' }, call)
  const wait = job === null ? undefined : nextWait(job)
  const answer = { count: 1, ...(wait && { wait }) }
  return { json: answer, text: textOf(answer) + (wait === undefined ? '' : `. ${oneLine(endText(wait))}`) }
}

/**
 * Returns the filter for `run-now`. Running a job early makes its wait for a message time out. So a person at the
 * terminal must confirm first if any job has such a wait.
 */
async function agreedFilter(queue: Queue, filter: JobFilter, confirm: CliEnvironment['confirm']): Promise<JobFilter> {
  if (confirm === null || filter.waitsForMessage !== undefined) return filter
  const count = await queue.count({ ...filter, waitsForMessage: true })
  // A job may begin to wait for a message after the count, so leave such jobs out.
  if (count === 0) return { ...filter, waitsForMessage: false }
  const jobs = plural(count, 'job')
  if (await confirm(`This can time out the wait for a message in ${jobs} of ${queue.name}. Continue?`)) return filter
  const message = 'Nothing was changed. To leave out the jobs that wait for a message, add --no-waits-for-message'
  throw notConfirmed(message)
}

/** Runs `raft-sidecar cancel`: cancels the job `id`, or all jobs that match the filters. Ended jobs are deleted. */
export async function cancel(
  client: Client,
  name: string,
  id: string | undefined,
  options: FilterOptions & RiskOptions,
) {
  requireOneChoice(id, options, '--state')
  const { state } = options
  const queue = client.queue(name)
  const call = { timeoutMs: options.timeout }
  const verbFor = (was: JobState) => (endedStates.includes(was) ? 'Deleted' : 'Cancelled')
  if (id !== undefined) {
    const job = await queue.get(id, call)
    if (job === null) throw noJob(name, id)
    const risk = removalRiskOf(job)
    await agreeTo(risk, options)
    if (risk !== null && options.confirm !== null) {
      // A person may take minutes. If the job has ended meanwhile, the same call would delete it instead.
      const now = await queue.get(id, call)
      if (now !== null && verbFor(now.state) !== verbFor(job.state))
        throw notConfirmed(`Nothing was changed, because the job is now ${now.state}`)
    }
    const answer = await queue.remove(id, call)
    const text = `${verbFor(job.state)} the ${job.state} job ${oneLine(id)} of ${name}`
    if (endedStates.includes(job.state)) return { json: answer, text }
    // Read the job again, because it may have finished another step meanwhile.
    const finishedSteps = finishedStepsOf((await queue.get(id, call).catch(() => null)) ?? job)
    const started = hasStartedWork(job) ? `\n${startedWorkText}` : ''
    if (finishedSteps.length === 0) return { json: answer, text: text + started }
    return { json: { ...answer, finishedSteps }, text: `${text}\n${oneLine(stepsStayText(finishedSteps))}${started}` }
  }
  const filter = { ...givenFilter(options), ...call }
  const { risk, withFinishedSteps } = await surveyRemoval(queue, state === 'failed' ? 'delete' : 'cancel', filter)
  await agreeTo(risk, options)
  const stay = `${plural(withFinishedSteps, 'job')} had finished steps, which stay done. ${cancelUndoesNothing}`
  const printed = (json: JobCount, text: string) =>
    withFinishedSteps === 0 ? { json, text } : { json: { ...json, withFinishedSteps }, text: `${text}\n${stay}` }
  if (state === undefined) {
    const answer = await queue.cancelAll(filter)
    return printed(answer, `Cancelled ${plural(answer.count, 'job')} of ${name}${skippedJobsText(answer)}`)
  }
  const keptIds = state === 'done' && !hasFilterBesidesState(options) ? (await queue.info(call)).keptIds : 0
  const answer = await queue.removeAll(filter)
  const left = skippedJobsText(answer, state === 'cancelled' ? keptForRetry : undefined)
  const jobs = plural(answer.count, `${state} job`)
  // The count includes kept ids: ids that the queue still remembers after it has dropped their jobs.
  const what = keptIds > 0 ? `${jobs} or ${inflect(answer.count, 'kept id')}` : jobs
  const reuse = keptIds > 0 ? '. Jobs with these ids can be added again' : ''
  return printed(answer, `${verbFor(state)} ${what} of ${name}${reuse}${left}`)
}

/** Yields the events of a queue. With `id`, yields only that job's events, and stops when the job ends. */
export async function* followJobs(client: Client, name: string, id: string | undefined): AsyncGenerator<Printed> {
  for await (const event of client.queue(name).events(id === undefined ? {} : { job: id })) {
    if (event.type === 'missing') throw noJob(name, event.data.id)
    yield { json: event, text: eventLine(name, event) }
    const kind = event.type === 'state' ? event.data.state : event.type
    if (id !== undefined && [...endedStates, 'deleted'].includes(kind)) return
  }
}

function eventLine(queue: string, event: Exclude<JobEvent, { type: 'missing' }>): string {
  if (event.type === 'synced') return `Following ${queue}`
  if (event.type === 'reset') return 'Some events may be missing here'
  if (event.type === 'published') return oneLine(`published  ${event.data.event}  ${toJson(event.data.data)}`, 400)
  if (event.type === 'drained') return 'No job waits or runs'
  const { type, data } = event
  const kind = type === 'state' ? data.state : type
  const value = kind === 'done' ? data.result : type === 'progress' || type === 'state' ? data.progress : undefined
  const error = (kind === 'failed' || kind === 'attempt-failed' || data.expired) && jobErrorText(data)
  const wait = kind !== 'progress' && data.wait && waitText(data.wait, Date.now())
  const held = (kind === 'snoozed' || kind === 'delayed') && data.held
  const detail = (held ? held.reason : error || wait) || (value === undefined ? null : toJson(value))
  const cells = [(held ? 'held' : kind).padEnd('attempt-failed'.length), data.id, data.name, detail]
  return cells.flatMap((cell) => (cell === null ? [] : oneLine(cell, 200))).join('  ')
}

/**
 * Throws a usage error unless the user gave either a job id or filters. `flag` is the option that the error suggests,
 * such as `--all`.
 */
function requireOneChoice(id: string | undefined, options: AllOptions, flag: string): void {
  const meansMany = options.all === true || Object.keys(givenFilter(options)).length > 0
  if (meansMany === (id !== undefined))
    throw usageError(`Give either the id of a job or ${flag}, or filters such as --group and --search`)
}

function hasFilterBesidesState(filter: JobFilter): boolean {
  return Object.keys(givenFilter(filter)).some((name) => name !== 'state')
}

const keptForRetry = 'changed meanwhile, or a child that the retry of its failed parent would continue'

function skippedJobsText({ skipped }: JobCount, cause = 'changed meanwhile'): string {
  return skipped === undefined ? '' : `. Left alone: ${plural(skipped, 'job')} (${cause})`
}

/** Yields the first `count` items. */
async function* firstOf<Item>(items: AsyncIterable<Item>, count: number): AsyncGenerator<Item, void, undefined> {
  let left = count
  for await (const item of items) {
    yield item
    if (--left === 0) return
  }
}
