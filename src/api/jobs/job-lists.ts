// Jobs as people see them: finding them, cancelling them, and trying failed ones again.

import type { FastifyRequest } from 'fastify'
import { Type } from 'typebox'
import { type JobState, jobStates, limits, versionOf } from '../../store/coordination-command.ts'
import type { Job } from '../../store/jobs/job.ts'
import type { JobPlace } from '../../store/jobs/job-table.ts'
import type { Queue } from '../../store/jobs/queue.ts'
import type { StoreView } from '../../store/store.ts'
import { refuseBody } from '../bodies/body.ts'
import { quoted } from '../bodies/exact-body.ts'
import { answerJson } from '../http/answer.ts'
import { endOf } from '../http/event-stream.ts'
import { nameOf, queueNameOf } from '../http/fields.ts'
import { limitOf, waitMsOf } from '../http/parameters.ts'
import { problemOf, Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Existed, Page, Timeout, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import {
  changeProblems,
  changeStore,
  PageQuery,
  pageOf,
  ReadQuery,
  readProblems,
  readStore,
} from '../store/store-calls.ts'
import { JobResponse, jobJson, jobNotFound, queueParams, State } from './job-response.ts'

const Counted = Type.Object({ count: Type.Integer({ description: 'Number of jobs' }) }, { $id: 'JobCount' })
const params = { ...queueParams, id: 'Id of the job' }

export function addJobLists(route: AddRoute, context: ApiContext): void {
  route(
    'GET /v1/jobs/:queue',
    {
      id: 'listJobs',
      role: 'read',
      tag: 'jobs',
      summary: 'List jobs by their state, oldest first',
      query: Type.Object({ ...PageQuery.properties, state: Type.Optional(State) }, closed),
      params: queueParams,
      headers: ['raft-min-index'],
      answers: { 200: json('A page', Type.Object({ jobs: Type.Array(JobResponse), ...Page })) },
      problems: readProblems,
    },
    async (request, reply) => {
      const { state, after, limit } = request.query
      const queue = queueNameOf(request.params.queue)
      const store = await readStore(context, request)
      const jobs = listJobs(store, queue, state, after)
      const placeOf = (job: Job) => `${job.state}.${job.atMs}.${job.sequence}`
      return answerJson(
        reply,
        200,
        pageOf('jobs', jobs, limitOf(limit), (job) => jobJson(store, queue, job), placeOf),
      )
    },
  )

  route(
    'GET /v1/jobs/:queue/:id',
    {
      id: 'getJob',
      role: 'read',
      tag: 'jobs',
      summary: 'Read a job, or wait for its end',
      query: Type.Object(
        {
          ...ReadQuery.properties,
          wait: Type.Optional(
            Type.String({ description: '0ms to 60s: how long to wait until it is done, has failed or is cancelled' }),
          ),
        },
        closed,
      ),
      params,
      headers: ['raft-min-index'],
      answers: { 200: json('The job', JobResponse) },
      problems: [...readProblems, 'job-not-found', 'too-many-streams'],
    },
    async (request, reply) => {
      const { queue, id } = jobOf(request)
      const waitMs = waitMsOf(request.query.wait)
      if (waitMs > 0) reply.raw.once('close', context.streams.take())
      await readStore(context, request)
      const job = await context.jobEnds.wait(queue, id, waitMs, endOf(context, reply.raw))
      if (job === undefined) throw jobNotFound(context.node.store, queue, id)
      return answerJson(reply, 200, jobJson(context.node.store, queue, job))
    },
  )

  route(
    'DELETE /v1/jobs/:queue/:id',
    {
      id: 'removeJob',
      role: 'application',
      tag: 'jobs',
      summary: 'Cancel a job, or delete one that has ended',
      description:
        'The worker of a running job hears `cancelled`, and its token stops counting. The id of a deleted job is free again.',
      query: WaitQuery,
      params,
      headers: proposalHeaders,
      answers: { 200: json('The job is cancelled or deleted', Existed) },
      problems: changeProblems,
    },
    (request) => changeStore(context, request, { op: 'remove-job', ...jobOf(request) }),
  )

  route(
    'POST /v1/jobs/:queue/:id/retry',
    {
      id: 'retryJob',
      role: 'application',
      tag: 'jobs',
      summary: 'Try a failed job again',
      description:
        'It gets all its attempts again, and goes to the end of its group. A job that is delayed after a failed attempt gets its next attempt now, and keeps its place. This needs cluster version 8.',
      query: WaitQuery,
      params,
      headers: proposalHeaders,
      answers: { 200: json('The job waits', Counted) },
      problems: [...changeProblems, 'job-not-found', 'job-not-failed', 'unique-in-use'],
    },
    (request) => changeStore(context, request, { op: 'retry-job', ...jobOf(request) }),
  )

  route(
    'POST /v1/jobs/:queue/retry',
    {
      id: 'retryJobs',
      role: 'application',
      tag: 'jobs',
      summary: 'Try all failed jobs again, and end the pauses after failed attempts',
      query: WaitQuery,
      params: queueParams,
      answers: { 200: json('The jobs wait', Counted) },
      problems: changeProblems,
    },
    (request) =>
      changeAll(context, request, ({ jobs }) => [
        [{ op: 'end-pauses' }, jobs.pausing.size],
        [{ op: 'retry-jobs' }, jobs.byState.failed.size],
      ]),
  )

  route(
    'DELETE /v1/jobs/:queue',
    {
      id: 'removeJobs',
      role: 'application',
      tag: 'jobs',
      summary: 'Cancel all jobs in one state, or delete them if they have ended',
      description: 'With the state `done`, the ids that have outlasted their jobs are free again, too.',
      query: Type.Object({ timeout: Timeout, state: State }, closed),
      params: queueParams,
      answers: { 200: json('The jobs are cancelled or deleted', Counted) },
      problems: changeProblems,
    },
    (request) => {
      const { state } = request.query
      return changeAll(context, request, ({ jobs, keptIds }) => [
        [{ op: 'remove-jobs', state }, jobs.byState[state].size],
        [{ op: 'free-ids' }, state === 'done' ? keptIds.size : 0],
      ])
    },
  )
}

function jobOf({ params, headers }: FastifyRequest<{ Params: { readonly queue: string; readonly id: string } }>) {
  refuseBody(headers)
  return { queue: queueNameOf(params.queue), id: nameOf('id', params.id) }
}

/** A command, and the number of jobs that it concerns. */
type Step = readonly [
  { readonly op: 'retry-jobs' | 'end-pauses' | 'free-ids' } | { readonly op: 'remove-jobs'; readonly state: JobState },
  number,
]

/**
 * Changes as many jobs as have the state now, a part with each entry. So jobs that fail again at once cannot keep it
 * going.
 */
async function changeAll(
  context: ApiContext,
  request: FastifyRequest<{ Params: { readonly queue: string } }>,
  stepsOf: (queue: Queue) => readonly Step[],
) {
  const queue = queueNameOf(request.params.queue)
  refuseBody(request.headers)
  const store = await readStore(context, request)
  const found = store.queues.get(queue)
  const steps = (found === undefined ? [] : stepsOf(found)).filter(([command]) => store.version >= versionOf(command))
  const total = steps.reduce((sum, [, count]) => sum + count, 0)
  let count = 0
  try {
    for (const [command, all] of steps) {
      for (let left = all; left > 0; left -= limits.itemsPerEntry) {
        const part = { ...command, queue, count: Math.min(left, limits.itemsPerEntry) }
        count += (await changeStore(context, request, part)).count ?? 0
      }
    }
  } catch (error) {
    const problem = count === 0 ? null : problemOf(error, request)
    if (problem === null) throw error
    throw new Refusal(problem.code, `Only ${count} of ${total} jobs were changed. ${problem.detail}`, {
      outcome: 'unknown',
    })
  }
  return { count }
}

function* listJobs(
  store: StoreView,
  queue: string,
  only: JobState | undefined,
  after = 'waiting.0.0',
): Generator<Job, void, undefined> {
  const [, state, atMs, sequence] = /^(\w+)\.(\d{1,16})\.(\d{1,16})$/.exec(after) ?? []
  const first = jobStates.indexOf(state as JobState)
  if (first === -1)
    throw new Refusal('invalid-parameter', `\`after\` is ${quoted(after)}: give \`next\` of the previous page.`)
  let from: JobPlace = { atMs: Number(atMs), sequence: Number(sequence) + 1 }
  for (const each of jobStates.slice(first)) {
    const jobs = each === (only ?? each) ? store.queues.get(queue)?.jobs : undefined
    for (const job of jobs?.byState[each].from(from) ?? []) if (!jobs?.isDeleted(job)) yield job
    from = { atMs: 0, sequence: 0 }
  }
}
