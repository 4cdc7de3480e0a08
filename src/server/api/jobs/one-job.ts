// One job by its id: reading it, cancelling it, and trying it again.

import type { FastifyRequest } from 'fastify'
import { Type } from 'typebox'
import { refuseBody } from '../bodies/body.ts'
import { endOf } from '../http/event-stream.ts'
import { nameOf, queueNameOf } from '../http/fields.ts'
import { waitMsOf } from '../http/parameters.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Existed, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { changeProblems, changeStore, ReadQuery, readProblems, readStore } from '../store/store-calls.ts'
import { JobCount } from './job-count.ts'
import { JobResponse, jobJson, jobNotFound, queueParams } from './job-response.ts'
import { timelineTexts } from './timeline.ts'

const params = { ...queueParams, id: 'Id of the job' }

/** Adds the routes that read, cancel, delete or retry one job. */
export function addOneJob(route: AddRoute, context: ApiContext): void {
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
      problems: [...readProblems, 'job-not-found'],
    },
    async (request, reply) => {
      const { queue, id } = jobOf(request)
      const waitMs = waitMsOf(request.query.wait)
      if (waitMs > 0) reply.raw.once('close', context.streams.take())
      await readStore(context, request)
      const job = await context.jobEnds.wait(queue, id, waitMs, endOf(context, reply.raw))
      if (job === undefined) throw jobNotFound(context.node.store, queue, id)
      await context.answers.send(reply, async () => {
        const timeline = await timelineTexts(context.node.store.queues.families, job)
        return jobJson(context.node.store, queue, job, timeline)
      })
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
        'It gets all its attempts again, and goes to the end of its group. A job that is delayed after a failed attempt gets its next attempt now, and keeps its place. Read the job first: with `hasFailureJob`, `hasChildFailureJob` or `isFailureUsed`, its failure may have been compensated. With `isWorkDone` or `isChildWorkDone`, a retry repeats work.',
      query: WaitQuery,
      params,
      headers: proposalHeaders,
      answers: { 200: json('The job waits', JobCount) },
      problems: [...changeProblems, 'job-not-found', 'job-not-failed', 'unique-in-use'],
    },
    (request) => changeStore(context, request, { op: 'retry-job', ...jobOf(request) }),
  )
}

/** Returns the validated queue and job id from the path. Throws if the request has a body. */
function jobOf({ params, headers }: FastifyRequest<{ Params: { readonly queue: string; readonly id: string } }>) {
  refuseBody(headers)
  return { queue: queueNameOf(params.queue), id: nameOf('id', params.id) }
}
