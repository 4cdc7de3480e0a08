// A job as every route shows it, and the parameter that names its queue.

import { type Static, Type } from 'typebox'
import { jobStates } from '../../store/coordination-command.ts'
import { hasEnded, type Job } from '../../store/jobs/job.ts'
import type { StoreView } from '../../store/store.ts'
import { quoted } from '../bodies/exact-body.ts'
import { timeText } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { orNull } from '../http/schemas.ts'
import { SessionResponse, sessionResponse } from '../sessions/session-response.ts'

export const State = Type.Enum([...jobStates], {
  description: 'A delayed job is not due yet. A failed one has no attempt left',
})

export const JobResponse = Type.Object(
  {
    queue: Type.String(),
    id: Type.String(),
    state: State,
    at: Type.String({ format: 'date-time', description: 'When it got its state. While it is delayed: when it is due' }),
    group: orNull(Type.String()),
    priority: Type.Integer(),
    attempts: Type.Integer({ description: 'Started attempts, without those that were released' }),
    waitsFor: orNull(Type.String(), 'Id of the earlier job of its group that must end first'),
    worker: orNull(SessionResponse, 'While it runs'),
    error: orNull(Type.String(), 'Why the last failed attempt has failed; null when the job is done'),
    history: Type.Array(
      Type.Object({
        outcome: Type.Enum(['done', 'failed', 'released', 'lost', 'timed-out', 'cancelled']),
        error: orNull(Type.String()),
        stack: Type.Optional(Type.String()),
        endedAt: Type.String({ format: 'date-time' }),
      }),
      { description: 'The last 10 attempts that have ended, oldest first' },
    ),
    data: Type.Optional(Type.Unknown({ description: 'Until the job is done or cancelled' })),
    result: Type.Optional(Type.Unknown({ description: 'When the job is done' })),
  },
  { $id: 'Job' },
)
export type JobResponse = Static<typeof JobResponse>
export const queueParams = { queue: '1 to 100 ASCII letters, digits and _ . : -' }

export function jobNotFound(store: StoreView, queue: string, id: string): Refusal {
  const state = store.queues.get(queue)?.keptIds.stateOf(id)
  return new Refusal(
    'job-not-found',
    state === undefined
      ? `The queue ${queue} has no job ${quoted(id)}. Ended jobs are kept only for a while.`
      : `The job ${quoted(id)} of ${queue} has ended as ${state}, and only its id is still kept. To read jobs for longer, raise keepResults, maxResults or maxFailed.`,
  )
}

const causes: Readonly<Record<string, string>> = {
  lost: 'The worker died, or lost its connection to the cluster',
  'timed-out': 'The attempt took longer than maxRun of the queue',
}

export function jobJson(store: StoreView, queue: string, job: Job): string {
  const { id, state, atMs, group, priority, runs, json } = job
  const first = group === null || hasEnded(job) ? job : store.queues.get(queue)?.jobs.firstOf(group)
  const session = runs.session === null ? undefined : store.sessions.get(runs.session)
  const history = runs.history.map(({ outcome, error, stack, endedMs }) => ({
    outcome,
    error: error ?? causes[outcome] ?? null,
    ...(stack !== undefined && { stack }),
    endedAt: timeText(endedMs),
  }))
  const head = JSON.stringify({
    queue,
    id,
    state,
    at: timeText(atMs),
    group,
    priority,
    attempts: runs.attempts,
    waitsFor: first === undefined || first.id === id ? null : first.id,
    worker: session === undefined ? null : sessionResponse(session),
    error: state === 'done' ? null : (history.findLast(({ error }) => error !== null)?.error ?? null),
    history,
  } satisfies JobResponse)
  return state === 'cancelled' ? head : `${head.slice(0, -1)},"${state === 'done' ? 'result' : 'data'}":${json}}`
}
