// The events of a job, derived from its changes. A change of only the store's internal bookkeeping causes no event.

import { type Static, Type } from 'typebox'
import { jobStates } from '../../store/commands/job-changes.ts'
import { hasEnded, type Job, lastEndOf, outcomes } from '../../store/jobs/job.ts'
import { failedStepOf, jobErrorOf } from '../../store/jobs/job-error.ts'
import { differ } from '../../store/jobs/meta-entries.ts'
import type { JobChange } from '../../store/jobs/queues.ts'
import { timeText } from '../http/fields.ts'
import { holdResponse, JobResponse } from './job-response.ts'
import { WaitResponse, waitsOf } from './timeline.ts'

/** Limit on a progress or result in an event. A larger value would push the events of other jobs out of memory. */
const maxValueLength = 64 * 1024

const JobEvent = Type.Object(
  {
    ...Type.Pick(JobResponse, [
      'queue',
      'id',
      'name',
      'group',
      'state',
      'at',
      'attempts',
      'error',
      'expired',
      'failedStep',
      'held',
    ]).properties,
    wait: Type.Optional(
      Type.Object(WaitResponse.properties, {
        description: 'The earliest wait of its handler, while it is delayed or blocked',
      }),
    ),
    previous: Type.Optional(Type.Enum([...jobStates], { description: 'Its state before the change' })),
    previousAt: Type.Optional(
      Type.String({ format: 'date-time', description: 'Its earlier due time, if that has moved' }),
    ),
    outcome: Type.Optional(
      Type.Enum([...outcomes], { description: 'How the attempt has ended, if this change ends one' }),
    ),
    progress: JobResponse.properties.progress,
    result: JobResponse.properties.result,
    tooLarge: Type.Optional(
      Type.Literal(true, {
        description: 'Its progress or result has more than 65,536 characters: read the job for it',
      }),
    ),
  },
  { $id: 'JobEvent' },
)

const changeEvents = {
  /** The job was added. */
  added: JobEvent,
  /** The job's delay, pause or wait is over, its children have ended, or its message or signals have come. */
  due: JobEvent,
  /** An attempt has begun. */
  started: JobEvent,
  /** The job has reported progress. */
  progress: JobEvent,
  /** The job's data, priority, due time or other meta has changed, or it has got a message. */
  updated: JobEvent,
  /** An attempt has failed, and another follows. */
  'attempt-failed': JobEvent,
  /** A worker gave the job back, for example because the worker is stopping. */
  released: JobEvent,
  /** The job has postponed itself, sleeps, waits for a message, or is held. */
  snoozed: JobEvent,
  /** The job waits for its children. */
  blocked: JobEvent,
  /** The job has succeeded. */
  done: JobEvent,
  /** The job has failed, and no attempt follows. */
  failed: JobEvent,
  /** The job was cancelled, or has expired. */
  cancelled: JobEvent,
  /** A failed or done job got all its attempts again, or a cancelled child continues with the retry of its parent. */
  retried: JobEvent,
  /** The job was deleted by a request, or because it is no longer kept. The event shows its last state. */
  deleted: JobEvent,
}
type ChangeEvent = keyof typeof changeEvents

export const JobEvents = Type.Object({
  ...changeEvents,
  /** For the BullMQ backend. What a transaction has sent with `publish`. Only in the stream of a queue. */
  published: Type.Object({ event: Type.String(), data: Type.Unknown() }),
  /** A job is done or has failed, and no other job of the queue waits or runs. Only in the stream of a queue. */
  drained: Type.Object({ queue: Type.String() }),
  /** Begins the stream of a queue: every later change follows. */
  synced: Type.Object({}),
  /** Begins the stream of a job, with its current state. */
  state: JobEvent,
  /** Begins the stream of a job that does not exist. */
  missing: Type.Object({ queue: Type.String(), id: Type.String() }),
  /** Events may have been missed. The stream begins again. */
  reset: Type.Object({}),
})
export type JobEvents = Static<typeof JobEvents>

/** Returns the names of the events that a change of a job causes, in the order in which they are sent. */
export function eventsOf({ old, next }: Pick<JobChange, 'old' | 'next'>): readonly ChangeEvent[] {
  if (old === null) return ['added']
  if (next === null) return ['deleted']
  const events: ChangeEvent[] = []
  if (progressOf(old) !== progressOf(next)) events.push('progress')
  if (isUpdated(old, next)) events.push('updated')
  const moved = old.state === next.state ? null : eventOfStateChange(old, next)
  return moved === null ? events : [...events, moved]
}

/** Returns the event for a job's move into another state, or null if that move has no event. */
function eventOfStateChange(old: Job, { state, runs }: Job): ChangeEvent | null {
  if (state === 'done' || state === 'failed' || state === 'cancelled') return state
  if (state === 'running') return 'started'
  if (hasEnded(old)) return 'retried'
  if (state === 'blocked') return 'blocked'
  if (old.state !== 'running') return state === 'waiting' ? 'due' : null
  // An attempt that still counts has failed. The history cannot tell, because a full store may leave the attempt
  // out of it.
  if (runs.attempts === old.runs.attempts) return 'attempt-failed'
  const last = lastEndOf(runs)
  return last?.token === old.runs.token && last.outcome === 'snoozed' ? 'snoozed' : 'released'
}

/** Whether the job's data, priority, due time or meta was edited. A change of the progress does not count. */
function isUpdated(old: Job, next: Job): boolean {
  if (old.details.edits === next.details.edits) return false
  if ((old.json !== next.json && old.state !== 'done') || old.priority !== next.priority) return true
  if (next.state === 'delayed' && (old.state !== 'delayed' || old.atMs !== next.atMs)) return true
  return differ(old.details.meta?.entries, next.details.meta?.entries, 'progress')
}

/** Returns the job's progress as JSON text, if it has reported any. */
function progressOf({ details }: Job): string | undefined {
  return details.meta?.entries.get('progress')
}

/**
 * Returns the JSON data of a job's event. `isGone` means that the store has dropped the job. If the job was running,
 * this event is then the only source of its result, so `maxValueLength` does not apply.
 */
export function jobEventJson(queue: string, job: Job, old: Job | null = null, isGone = false): string {
  const { id, group, state, atMs, runs, json, details } = job
  const values = Object.entries({ progress: progressOf(job), result: state === 'done' ? json : undefined })
  const maxLength = isGone && old?.state === 'running' ? Number.POSITIVE_INFINITY : maxValueLength
  const last = old?.state === 'running' ? lastEndOf(runs) : undefined
  const [wait] = details.waits !== undefined && (state === 'delayed' || state === 'blocked') ? waitsOf(job, 1) : []
  const failedStep = failedStepOf(job)
  const head = JSON.stringify({
    queue,
    id,
    name: details.name ?? null,
    group,
    state,
    at: timeText(atMs),
    attempts: runs.attempts,
    error: jobErrorOf(job),
    ...(failedStep !== undefined && { failedStep }),
    ...(runs.held && { held: holdResponse(runs.held) }),
    ...(wait !== undefined && { wait }),
    ...(runs.hasExpired && { expired: true }),
    ...(old !== null && { previous: old.state }),
    ...(state === 'delayed' && old?.state === state && old.atMs !== atMs && { previousAt: timeText(old.atMs) }),
    ...(last !== undefined && last.token === old?.runs.token && { outcome: last.outcome }),
    ...(values.some(([, text = '']) => text.length > maxLength) && { tooLarge: true }),
  } satisfies Static<typeof JobEvent>)
  const fields = values.map(([name, text]) => (text && text.length <= maxLength ? `,"${name}":${text}` : ''))
  return `${head.slice(0, -1)}${fields.join('')}}`
}
