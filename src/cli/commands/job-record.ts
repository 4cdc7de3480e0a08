// `job` shows the whole record of one job, and `edit` changes it.

import { startOverRiskOf } from '../../common/begun-work.ts'
import { failureJobFilter, failureJobMissing, isFailureJobOf } from '../../common/failure-job.ts'
import { targetText } from '../../common/failure-target.ts'
import { heldRunOf, retryRiskOf } from '../../common/job-words.ts'
import { prefixes } from '../../common/workflow.ts'
import type { Client } from '../../js/client/client.ts'
import type { JobResponse } from '../../server/api/jobs/job-response.ts'
import type { CliEnvironment } from '../environment.ts'
import { usageError } from '../failure.ts'
import { given, readData } from '../input.ts'
import { toJson } from '../number-text.ts'
import type { OutputOptions, Printed } from '../sidecar-call.ts'
import { columns, oneLine } from '../terminal.ts'
import type { TimeoutOption } from './commands.ts'
import { type Choice, requireConsent, throwWithFlags } from './job-risks.ts'
import { flagOf } from './queue-settings.ts'
import { noJob } from './queues.ts'
import { fieldLines, table } from './table.ts'
import { timelineRows, waitsText } from './workflow-words.ts'

export interface EditOptions extends TimeoutOption, OutputOptions {
  readonly data?: string
  readonly keepSteps?: boolean
  readonly priority?: number
  readonly delay?: string
  readonly at?: string
}

/** Most characters shown of one value, because a step's result may have megabytes. --json shows the whole value. */
const maxValueLength = 200

export async function* showJob(
  client: Client,
  name: string,
  id: string,
  { timeout, children }: TimeoutOption & { readonly children?: true },
): AsyncGenerator<Printed> {
  const queue = client.queue(name)
  const job = await queue.get(id, { timeoutMs: timeout })
  if (job === null) throw noJob(name, id)
  if (!children) {
    if (!job.hasFailureJob) return yield { json: job, text: recordOf(job, null) }
    const failureJob = await findFailureJob(client, job, timeout)
    const line = failureJob ? `${failureJob.id} of ${failureJob.queue}, ${failureJob.state}` : failureJobMissing
    return yield { json: { ...job, failureJob }, text: recordOf(job, line) }
  }
  yield* table(queue.children(id, { timeoutMs: timeout }), 'The job has no children, or has released them at its end', {
    STEP: (child) => child.step,
    POSITION: (child) => child.position,
    QUEUE: (child) => child.queue,
    ID: (child) => child.id,
    STATE: (child) => child.state,
    OUTCOME: ({ result, error }) => oneLine(error ?? (result === undefined ? '-' : toJson(result)), 120),
  })
}

async function findFailureJob(client: Client, job: JobResponse, timeoutMs: number) {
  const target = job.settings?.onFailure ?? (await client.queue(job.queue).info({ timeoutMs })).settings.onFailure
  if (!target) return null
  for await (const found of client.queue(target.queue).list({ ...failureJobFilter(job), timeoutMs }))
    if (isFailureJobOf(job, found)) return { queue: found.queue, id: found.id, state: found.state }
  return null
}

const stepChoice: Choice = {
  code: 'job-has-steps',
  advice: 'To keep the finished steps, add --keep-steps. To run them again, add --no-keep-steps',
}

export async function editJob(
  client: Client,
  queue: string,
  id: string,
  { data, keepSteps, priority, delay, at, timeout }: EditOptions,
  { stdin, confirm }: CliEnvironment,
): Promise<Printed> {
  if (keepSteps !== undefined && data === undefined)
    throw usageError(`--${keepSteps ? '' : 'no-'}keep-steps needs --data: without new data, the steps stay anyway`)
  if ([data, priority, delay, at].every((change) => change === undefined))
    throw usageError('Say what to change: give --data, --priority, --delay or --at')
  const read = async () => (data === undefined ? undefined : await readData(data, stdin, 'The data'))
  // Typed data ends the terminal's input, so the question must come first.
  const isTyped = data === '-' && confirm !== null
  const value = isTyped ? undefined : await read()
  const jobs = client.queue(queue)
  const before = data === undefined || keepSteps ? null : await jobs.get(id, { timeoutMs: timeout })
  const risk = keepSteps === undefined && before && startOverRiskOf(before)
  const safeWay = confirm === null ? '' : ' To keep the finished steps, answer no, and add --keep-steps.'
  if (risk) await requireConsent(risk + safeWay, stepChoice, confirm)
  const changes = { data: isTyped ? await read() : value, keepSteps: risk ? false : keepSteps, priority, delay, at }
  await jobs.update(id, given(changes), { timeoutMs: timeout }).catch((error) => throwWithFlags(error, stepChoice))
  return { json: { queue, id }, text: `Changed the job ${oneLine(id)} of ${queue}${clearedStepsText(before)}` }
}

/** Returns the warning that names the finished steps which run again after an edit, or an empty text. */
function clearedStepsText(before: JobResponse | null): string {
  const steps = before?.timeline?.filter(({ kind, state }) => kind === 'step' && state === 'done') ?? []
  if (steps.length === 0) return ''
  const names = oneLine(steps.map(({ name }) => name).join(', '), maxValueLength)
  return `\nIt starts over. These finished steps run again: ${names}`
}

/** Formats the whole record of a job as text. */
function recordOf(job: JobResponse, failureJob: string | null): string {
  const { state, worker, parent, openChildren, settings = {} } = job
  const summary = fieldLines({
    Job: `${job.id} of ${job.queue}`,
    Name: job.name ?? null,
    State: `${state} ${state === 'delayed' ? 'until' : 'since'} ${job.at}`,
    Version: job.workflowVersion ?? null,
    Now: waitsText(job, Date.now()),
    'Failed step': job.failedStep ?? null,
    Reason: job.expired ? job.error : job.state === 'running' ? null : (job.held?.reason ?? null),
    Warning: retryRiskOf(job),
    'Failure job': failureJob,
    Added: job.addedAt ?? null,
    Group: job.group,
    Unique: job.unique ?? null,
    After: job.waitsFor === null ? null : `the job ${job.waitsFor}`,
    Priority: job.priority || null,
    Settings: settingFlags(settings) || null,
    Parent: parent ? `${parent.id} of ${parent.queue}, step ${parent.step}, position ${parent.position}` : null,
    Children: openChildren === undefined ? null : `${openChildren} open; --children lists them`,
    Worker: worker && `${worker.label ?? `session ${worker.session}`} on ${worker.member}`,
    Attempts: job.attempts,
    Progress: job.progress === undefined ? null : toJson(job.progress),
    Data: job.data === undefined ? null : toJson(job.data),
    Result: job.result === undefined ? null : toJson(job.result),
  })
  const attempts = job.history.flatMap((attempt, at) => attemptLines(attempt, at === heldRunOf(job)))
  const parts = [summary, clippedTableLines(timelineRows(job)), clippedTableLines(metaRows(job)), attempts]
  return parts.flatMap((lines) => (lines.length === 0 ? [] : [lines.join('\n')])).join('\n\n')
}

/** Returns table rows for the job's meta, without the workflow records that the timeline already shows. */
function metaRows({ meta = {}, timeline, messages }: JobResponse): readonly (readonly string[])[] {
  const hidden = (timeline ?? messages) === undefined ? [prefixes.pin] : Object.values(prefixes)
  return Object.entries(meta)
    .filter(([name]) => name !== 'progress' && !hidden.some((prefix) => name.startsWith(prefix)))
    .map(([name, value]) => ['Meta', name, toJson(value)])
}

/** Formats a job's own settings as command-line options with their values. */
function settingFlags({ onFailure, ...others }: NonNullable<JobResponse['settings']>): string {
  const shown = { ...others, ...(onFailure && { onFailure: targetText(onFailure) }) }
  return Object.entries(shown)
    .flatMap(([name, value]) => [flagOf(name), value])
    .join(' ')
}

function clippedTableLines(rows: readonly (readonly string[])[]): readonly string[] {
  return columns(rows.map((row) => row.map((cell) => oneLine(cell, maxValueLength)))).map((line) => line.trimEnd())
}

/** Formats one attempt from a job's history: its times, outcome and worker, and then its error. */
function attemptLines(
  { startedAt, endedAt, outcome, worker, error, stack }: JobResponse['history'][number],
  isHeld: boolean,
): string[] {
  const time = startedAt === undefined ? endedAt : `${startedAt} to ${endedAt}`
  // A stack usually begins with the message.
  const texts = error !== null && stack?.includes(error) ? [stack] : [error, stack]
  const lines = texts.flatMap((text) => text?.split(/\r?\n/) ?? [])
  return [
    `${time}  ${isHeld ? 'held' : outcome}${worker === undefined ? '' : `  on ${oneLine(worker)}`}`,
    ...lines.map((line) => `    ${oneLine(line.replaceAll('\t', '  '))}`),
  ]
}
