// The steps, waits and messages of a job in words.

import { durationInWords, measuredDuration } from '../../common/duration.ts'
import { prefixes, unreadQueue } from '../../common/workflow.ts'
import type { JobResponse } from '../../server/api/jobs/job-response.ts'
import { toJson } from '../number-text.ts'

type Wait = NonNullable<JobResponse['waits']>[number]
type TimelineItem = NonNullable<JobResponse['timeline']>[number]

const verbs = { message: 'waits for', sleep: 'sleeps in', backoff: 'retries', children: 'waits for the children of' }
const headings = { step: 'Step', sleep: 'Sleep', message: 'Wait', children: 'Children' }
const maxWaitsShown = 2

/**
 * Describes what a job waits for, such as `waits for paid, 2 days left`, or that it is held (paused because its
 * workflow cannot continue). Null if the job runs, or waits for nothing.
 */
export function waitsText({ waits = [], state, held }: JobResponse, nowMs: number): string | null {
  if (held && state !== 'running')
    return held.forNewerWorker ? 'held for a newer worker' : `held${held.step === undefined ? '' : ` at ${held.step}`}`
  if (waits.length === 0 || state === 'running') return null
  const shown = waits.slice(0, maxWaitsShown).map((wait) => waitText(wait, nowMs))
  return [...shown, ...(waits.length > maxWaitsShown ? [`${waits.length - maxWaitsShown} more`] : [])].join('; ')
}

/** Describes one wait of a workflow, such as `waits for paid, 2 days left`. */
export function waitText({ kind, name, until, messages = [name] }: Wait, nowMs: number): string {
  return `${verbs[kind]} ${messages.join(' or ')}${until === null ? '' : `, ${timeLeft(Date.parse(until) - nowMs)}`}`
}

function timeLeft(ms: number): string {
  return ms <= 0 ? 'due now' : `${durationInWords(ms, Math.round)} left`
}

/**
 * Returns why the job is held, or its error, or the error of a step that waits for a retry. Names the step if it is
 * known. Null if there is no error.
 */
export function jobErrorText({
  error,
  failedStep,
  waits,
  meta,
  held,
}: Pick<JobResponse, 'error' | 'failedStep' | 'waits' | 'meta' | 'held'>): string | null {
  if (held) return held.reason
  if (error !== null) return failedStep === undefined ? error : `step ${failedStep}: ${error}`
  const step = waits?.find(({ kind }) => kind === 'backoff')?.name
  const { message } = Object(Object(meta?.[prefixes.tries + step]).error)
  return step !== undefined && typeof message === 'string' ? `step ${step}: ${message}` : null
}

/**
 * Returns the workflow's wait, such as a sleep, whose deadline is the due time of this delayed job. Undefined if the
 * job is not delayed, or the delay has another cause, such as a snooze.
 */
export function nextWait({ state, at, waits }: JobResponse): Wait | undefined {
  return state === 'delayed' && waits?.[0]?.until === at ? waits[0] : undefined
}

/** Returns the sentence that tells the user how `run-now` has ended this wait. */
export function endText({ kind, name, messages = [name] }: Wait): string {
  const awaited = messages.map((message) => JSON.stringify(message)).join(' or ')
  if (kind === 'message') return `Its wait for the message ${awaited} has timed out`
  return `This ends ${kind === 'sleep' ? 'its sleep' : 'the backoff of its step'} ${JSON.stringify(name)}`
}

/** One row for each step, wait and message, with its kind, name, state, start, duration and outcome. */
export function timelineRows(job: JobResponse): readonly (readonly string[])[] {
  const items = (job.timeline ?? []).map((item) => {
    const { kind, name, state, startedAt, endedAt } = item
    const tookMs = Date.parse(endedAt ?? '') - Date.parse(startedAt ?? '')
    return [
      headings[kind],
      name,
      state,
      startedAt ?? '-',
      tookMs >= 0 ? measuredDuration(tookMs) : '-',
      outcomeText(job, item),
    ]
  })
  const messages = (job.messages ?? []).map(({ name, sentAt, unread }) => {
    const { value = null, movedToOnUnread } = Object(job.meta?.[prefixes.message + name])
    return [
      'Message',
      name,
      unread ? 'unread' : 'sent',
      sentAt,
      '-',
      movedToOnUnread ? `moved to a job of onUnread or ${unreadQueue}` : toJson(value),
    ]
  })
  const step = heldStepOf(job)
  const isNew = step !== undefined && !job.timeline?.some(({ name }) => name === step)
  return [...items, ...(isNew ? [['Next', step, 'held', '-', '-', 'the job is held here']] : []), ...messages]
}

/** Returns the name of the step at which the job is held. Undefined while the job runs. */
function heldStepOf({ held, state }: JobResponse): string | undefined {
  return state === 'running' ? undefined : held?.step
}

/** Describes the outcome of a step or wait for its timeline row, such as its result, error or deadline. */
function outcomeText(job: JobResponse, item: TimelineItem) {
  const { kind, name, state, until, attempts = 1, error, children, message, messages, passedBy } = item
  const { result } = Object(job.meta?.[prefixes.success + name])
  const parts = [
    heldStepOf(job) === name && 'the job is held because of it',
    passedBy && 'passed by in a later run',
    message === undefined ? messages?.join(' or ') : `got ${message}`,
    attempts > 1 && `${attempts} attempts`,
    children && `${children.open} of ${children.total} open`,
    until && `${state === 'retrying' ? 'again at' : 'until'} ${until}`,
    kind === 'step' && state === 'done' ? result !== undefined && toJson(result) : error,
  ]
  return parts.filter(Boolean).join(', ')
}
