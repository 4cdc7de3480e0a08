// What is wrong with one queue, who works on it, and why one job does not run now.

import { type Static, Type } from 'typebox'
import { diagnoseJob, diagnoseQueue, jobWaitReasons } from '../../node/status/queue-diagnosis.ts'
import { QueueStatus } from '../../status/store.ts'
import { QueueProblem } from '../cluster/problem-response.ts'
import { queueNameOf } from '../http/fields.ts'
import { type AddRoute, json } from '../http/route.ts'
import { nullable } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { SessionResponse, sessionResponse } from '../sessions/session-response.ts'
import { jobNameOf } from '../store/job-changes.ts'
import { answerFromStore, ReadQuery, readProblems, readStore } from '../store/store-calls.ts'
import { errorKindOf } from './error-kinds.ts'
import { jobNotFound, queueParams } from './job-response.ts'

const maxWorkers = 200

const QueueDiagnosis = Type.Object({
  status: nullable(QueueStatus, 'As in the status, without `childrenStuckIn`. Null for a queue that is not in use'),
  problems: Type.Array(QueueProblem),
  workers: Type.Array(
    Type.Object({
      ...SessionResponse.properties,
      slots: Type.Integer({ description: '0 while it finishes its last jobs, or if it only takes' }),
      takes: Type.Optional(Type.Literal(true, { description: 'It asks for its jobs, and has not stopped' })),
      running: Type.Integer(),
      failures: Type.Integer({ description: 'Failed attempts since its last success' }),
      isSilent: Type.Boolean({ description: 'It does not answer, and gets no jobs' }),
    }),
    { description: `At most ${maxWorkers}, oldest first` },
  ),
})
export type QueueDiagnosis = Static<typeof QueueDiagnosis>

const JobDiagnosis = Type.Object({
  reason: nullable(
    Type.Enum(jobWaitReasons),
    'Null when the job has ended, or runs and does not wait for room. Later releases may add others',
  ),
  isStuck: Type.Boolean({ description: 'As for a queue in the status' }),
  why: nullable(Type.String(), 'The reason as a sentence'),
  errorKind: nullable(Type.String(), 'For a job with an error: the filter `error` that finds it and those like it'),
})
export type JobDiagnosis = Static<typeof JobDiagnosis>

export function addDiagnoses(route: AddRoute, context: ApiContext): void {
  const shared = { role: 'read', tag: 'jobs', query: ReadQuery, headers: ['raft-min-index'] } as const
  route(
    'GET /v1/queues/:queue/diagnosis',
    {
      ...shared,
      id: 'diagnoseQueue',
      summary: 'Show the problems and the workers of a queue',
      params: queueParams,
      answers: { 200: json('The diagnosis', QueueDiagnosis) },
      problems: readProblems,
    },
    async (request, reply) => {
      const name = queueNameOf(request.params.queue)
      await answerFromStore(context, reply, (store): QueueDiagnosis => {
        const queue = store.queues.get(name)
        if (queue === undefined) return { status: null, problems: [], workers: [] }
        const { beginningIndex } = context.node
        const { status, problems } = diagnoseQueue(store, queue, { unixMs: Date.now(), beginningIndex })
        const workers = queue.workers.some(maxWorkers).flatMap((worker) => {
          const { session: id, slots, takes, jobIds, failures, isSilent } = worker
          const session = store.sessions.get(id)
          const work = { slots, ...(takes && { takes }), running: jobIds.size, failures, isSilent }
          return session ? [{ ...sessionResponse(session), ...work }] : []
        })
        return {
          status,
          problems: problems.map(({ name, what, next, remedies }) => ({
            name,
            what,
            next,
            ...(remedies && { remedies }),
          })),
          workers: workers.sort((a, b) => a.session - b.session),
        }
      })
    },
  )

  route(
    'GET /v1/jobs/:queue/:id/diagnosis',
    {
      ...shared,
      id: 'diagnoseJob',
      summary: 'Say why a job does not run now',
      params: { ...queueParams, id: 'Id of the job' },
      answers: { 200: json('The diagnosis', JobDiagnosis) },
      problems: [...readProblems, 'job-not-found'],
    },
    async (request): Promise<JobDiagnosis> => {
      const { queue: name, id } = jobNameOf(request.params.queue, request.params.id)
      const store = await readStore(context, request)
      const queue = store.queues.get(name)
      const job = queue?.jobs.get(id)
      if (queue === undefined || job === undefined) throw jobNotFound(store, name, id)
      return { ...diagnoseJob(store, queue, job, Date.now()), errorKind: errorKindOf(job) }
    },
  )
}
