// A job as every route shows it, and the parameter that names its queue.

import { type Static, Type } from 'typebox'
import { jobStates } from '../../store/commands/job-changes.ts'
import { hasFailureJob } from '../../store/jobs/failure-mark.ts'
import {
  addedMsOf,
  dataOf,
  type Hold,
  hasEnded,
  type Job,
  jobVersion,
  outcomes,
  resultOf,
  workflowVersionOf,
} from '../../store/jobs/job.ts'
import { causeOf, failedStepOf, jobErrorOf, reasonOfHold } from '../../store/jobs/job-error.ts'
import type { Queue } from '../../store/jobs/queue.ts'
import { hasChildFailureJob, isChildWorkDone, isWorkDone } from '../../store/jobs/retry-risks.ts'
import { failureUseOf } from '../../store/jobs/used-failures.ts'
import type { StoreView } from '../../store/store.ts'
import { quoted } from '../bodies/exact-body.ts'
import { timeText } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { nullable } from '../http/schemas.ts'
import { SessionResponse, sessionResponse } from '../sessions/session-response.ts'
import { shownSettingFields, showOwnSettings } from '../store/job-options.ts'
import { holdFields } from '../store/workflow-changes.ts'
import { MetaResponse, metaJson, ParentResponse, parentResponse } from './job-parts.ts'
import { MessageResponse, messagesOf, openChildrenOf, TimelineItem, WaitResponse, waitsOf } from './timeline.ts'

export const JobStateSchema = Type.Enum([...jobStates], {
  description:
    'A delayed job is not due yet. A blocked one waits for its children or for signals. A failed one has no attempt left',
})

export const JobResponse = Type.Object(
  {
    queue: Type.String(),
    id: Type.String(),
    name: nullable(Type.String()),
    state: JobStateSchema,
    at: Type.String({ format: 'date-time', description: 'When it got its state. While it is delayed: when it is due' }),
    addedAt: nullable(Type.String({ format: 'date-time' }), 'Null for some jobs that an earlier release has added'),
    version: Type.String({ description: 'Changes with the job. A condition of a transaction can test it' }),
    group: nullable(Type.String()),
    priority: Type.Integer(),
    unique: nullable(Type.String()),
    settings: Type.Optional(
      Type.Object(shownSettingFields, { description: 'Those that replace the settings of its queue' }),
    ),
    parent: Type.Optional(ParentResponse),
    openChildren: Type.Optional(Type.Integer({ description: 'For a parent: its children that have not ended' })),
    waits: Type.Optional(Type.Array(WaitResponse, { description: 'What its handler waits for, the earliest first' })),
    messages: Type.Optional(Type.Array(MessageResponse, { description: 'The messages that it has got' })),
    timeline: Type.Optional(
      Type.Array(TimelineItem, {
        description:
          'Its steps and waits, in the order of their starts. A step appears when it has ended. Not in lists',
      }),
    ),
    workflowVersion: Type.Optional(
      Type.Integer({ description: 'For a workflow that has begun: the version that it keeps' }),
    ),
    held: Type.Optional(
      Type.Object(holdFields, { description: 'Why the worker of its last attempt could not continue the workflow' }),
    ),
    attempts: Type.Integer({ description: 'Started attempts, without those that were released, snoozed or blocked' }),
    waitsFor: nullable(Type.String(), 'Id of the job that must end first: of its group, or with its unique key'),
    worker: nullable(SessionResponse, 'While it runs'),
    error: nullable(
      Type.String(),
      'Why the last failed attempt has failed, or that the job has expired. Null when it is done, or has since got as far as a wait',
    ),
    expired: Type.Optional(Type.Literal(true, { description: 'It was cancelled because of `expires`' })),
    failedStep: Type.Optional(Type.String({ description: 'The step in which that error has happened' })),
    hasFailureJob: Type.Optional(
      Type.Literal(true, { description: 'It has failed, and `onFailure` has added a job for it' }),
    ),
    hasChildFailureJob: Type.Optional(
      Type.Literal(true, {
        description:
          'It has failed, and `onFailure` has added a job for a failed descendant, which a retry may run again. A deleted descendant counts too, because it may have had one',
      }),
    ),
    isFailureUsed: Type.Optional(
      Type.Literal(true, {
        description:
          'It is a failed child whose parent has ended or has read the failure. A retry does not undo what the parent has done since',
      }),
    ),
    isWorkDone: Type.Optional(
      Type.Literal(true, {
        description: 'It has failed because its result, or that of a step, was refused. A retry repeats the work',
      }),
    ),
    isChildWorkDone: Type.Optional(
      Type.Literal(true, {
        description: 'It has failed, and `isWorkDone` holds for a failed descendant, which a retry may run again',
      }),
    ),
    history: Type.Array(
      Type.Object({
        outcome: Type.Enum([...outcomes]),
        error: nullable(Type.String()),
        stack: Type.Optional(Type.String()),
        step: Type.Optional(Type.String()),
        worker: Type.Optional(Type.String({ description: 'The label of its session' })),
        startedAt: Type.Optional(Type.String({ format: 'date-time' })),
        endedAt: Type.String({ format: 'date-time' }),
      }),
      {
        description:
          'The last 10 attempts that have ended, oldest first. While the store is full, an attempt is not recorded if another attempt follows. That includes snoozes and sleeps. A child job may then also lack its last attempt and its error',
      },
    ),
    progress: Type.Optional(Type.Unknown({ description: 'The entry `progress` of its meta' })),
    meta: Type.Optional(MetaResponse),
    data: Type.Optional(
      Type.Unknown({
        description:
          'Missing when it is done and beyond `keepData`, or cancelled. A child that a retry of its parent would continue keeps it',
      }),
    ),
    result: Type.Optional(Type.Unknown({ description: 'When the job is done' })),
  },
  { $id: 'Job' },
)
export type JobResponse = Static<typeof JobResponse>
export const queueParams = { queue: '1 to 100 ASCII letters, digits and _ . : -' }

/** Returns the refusal `job-not-found`. If the queue still keeps the id, the message says how the job has ended. */
export function jobNotFound(store: StoreView, queue: string, id: string): Refusal {
  const state = store.queues.get(queue)?.keptIds.stateOf(id)
  return new Refusal(
    'job-not-found',
    state === undefined
      ? `The queue ${queue} has no job ${quoted(id)}. Ended jobs are kept only for a while.`
      : `The job ${quoted(id)} of ${queue} has ended as ${state}, and only its id is still kept. To read jobs for longer, raise keepResults, maxResults or maxFailed.`,
  )
}

/** Returns the job that is first in this job's group, or holds its unique key. That may be the job itself. */
function predecessorOf({ jobs, settings }: Queue, job: Job): Job | undefined {
  const { unique, isAway } = job.details
  if (hasEnded(job)) return undefined
  if (isAway) return unique === undefined ? undefined : jobs.uniqueKeys.holderOf(unique)
  return job.group === null || settings.groupConcurrency > 1 ? undefined : jobs.groups.firstOf(job.group)
}

/** Returns a job's field `held`, which says why its workflow cannot continue. */
export function holdResponse(held: Hold): NonNullable<JobResponse['held']> {
  return {
    reason: reasonOfHold(held),
    ...(held.step !== undefined && { step: held.step }),
    ...(held.forNewerWorker && { forNewerWorker: true }),
  }
}

/** Returns a job as JSON. Only a request for one job passes `timeline`, because building it parses every saved step. */
export function jobJson(store: StoreView, queueName: string, job: Job, timeline: readonly string[] = []): string {
  const { id, state, atMs, group, priority, runs, details } = job
  const { name = null, unique = null, settings, parent, meta } = details
  const queue = store.queues.get(queueName)
  const first = queue && predecessorOf(queue, job)
  const session = runs.session === null ? undefined : store.sessions.get(runs.session)
  const addedMs = addedMsOf(job)
  const { families } = store.queues
  const messages = messagesOf(job)
  const failedStep = failedStepOf(job)
  const workflowVersion = workflowVersionOf(job)
  const { held } = runs
  const history = runs.history.map((attempt) => ({
    outcome: attempt.outcome,
    error: causeOf(attempt),
    ...(attempt.stack !== undefined && { stack: attempt.stack }),
    ...(attempt.step !== undefined && { step: attempt.step }),
    ...(attempt.label !== undefined && { worker: attempt.label }),
    ...(attempt.startedMs !== undefined && { startedAt: timeText(attempt.startedMs) }),
    endedAt: timeText(attempt.endedMs),
  }))
  const head = JSON.stringify({
    queue: queueName,
    id,
    name,
    state,
    at: timeText(atMs),
    addedAt: addedMs === null ? null : timeText(addedMs),
    version: jobVersion(job),
    group,
    priority,
    unique,
    ...(settings && { settings: showOwnSettings(settings) }),
    ...(parent && { parent: parentResponse(parent) }),
    ...(details.family !== undefined && { openChildren: openChildrenOf(families, job) }),
    ...(details.waits !== undefined && !hasEnded(job) && { waits: waitsOf(job) }),
    ...(messages.length > 0 && { messages }),
    ...(workflowVersion !== undefined && { workflowVersion }),
    ...(held && { held: holdResponse(held) }),
    attempts: runs.attempts,
    waitsFor: first === undefined || first.id === id ? null : first.id,
    worker: session === undefined ? null : sessionResponse(session),
    error: jobErrorOf(job),
    ...(runs.hasExpired && { expired: true }),
    ...(failedStep !== undefined && { failedStep }),
    ...(queue && hasFailureJob(job, queue.settings) && { hasFailureJob: true }),
    ...(hasChildFailureJob(store.queues, job) && { hasChildFailureJob: true }),
    ...(failureUseOf(store.queues, job) !== undefined && { isFailureUsed: true }),
    ...(isWorkDone(job) && { isWorkDone: true }),
    ...(isChildWorkDone(store.queues, job) && { isChildWorkDone: true }),
    history,
  } satisfies JobResponse)
  const texts = {
    timeline: timeline.length === 0 ? undefined : `[${timeline.join(',')}]`,
    progress: meta?.entries.get('progress'),
    meta: meta === null ? undefined : metaJson(meta),
    data: state === 'done' ? queue?.jobs.keptData.of(job) : dataOf(job),
    result: resultOf(job),
  }
  const fields = Object.entries(texts).map(([field, text]) => (text === undefined ? '' : `,"${field}":${text}`))
  return `${head.slice(0, -1)}${fields.join('')}}`
}
