// The life of a job: adding, working and finishing. Adding and finishing are short forms of transactions.

import type { FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import { ProposalError } from '../../base/errors.ts'
import type { FinishJob } from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import type { RefusalCode } from '../../store/commands/refusals.ts'
import { hasEnded } from '../../store/jobs/job.ts'
import { type BodyType, bodyTypeOf, readProposal, refuseBody, unsupportedType } from '../bodies/body.ts'
import { checked, onOneLine, parseExact } from '../bodies/exact-body.ts'
import { looksLikeJson, requireJson, valueJsonOf } from '../bodies/json-body.ts'
import { linesAdvice, readOne } from '../bodies/several-values.ts'
import { answerJson, answerWrite } from '../http/answer.ts'
import { endOf } from '../http/event-stream.ts'
import { integerOf, nameOf, queueNameOf } from '../http/fields.ts'
import { refuseConditions, timeoutMsOf } from '../http/parameters.ts'
import { ProblemResponse, Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse, closed, Timeout, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { SessionStream, streamAnswer, streamFields, streamProblems } from '../sessions/session-stream.ts'
import { additionOf, finishFields, finishOf } from '../store/job-changes.ts'
import { jobQueryFields, optionsOfQuery } from '../store/job-options.ts'
import {
  answerLines,
  changeProblems,
  changeStore,
  readEachLine,
  readJsonBody,
  refusalOf,
  type Transacted,
  transactMany,
  transactOne,
} from '../store/store-calls.ts'
import { JobResponse, jobJson, jobNotFound, queueParams } from './job-response.ts'

const AddQuery = Type.Object(
  {
    ...jobQueryFields,
    wait: Type.Optional(
      Type.Enum(['finished'], {
        description: 'Answer with the job when it has ended, or with 202 after `timeout`, which is 60s by default here',
      }),
    ),
    timeout: Timeout,
  },
  closed,
)

export const AddedJobResponse = Type.Object(
  {
    id: Type.String(),
    existed: Type.Boolean({ description: 'The id or the unique key had a job already, so nothing was added' }),
    duplicate: CommittedResponse.properties.duplicate,
  },
  { $id: 'AddedJob' },
)
export type AddedJobResponse = Static<typeof AddedJobResponse>

const Finish = Type.Object({ id: Type.String(), ...finishFields }, { ...closed, $id: 'Finish' })

export function addJobs(route: AddRoute, context: ApiContext): void {
  route(
    'POST /v1/jobs/:queue',
    {
      id: 'addJob',
      role: 'application',
      tag: 'jobs',
      summary: 'Add a job, or many',
      description:
        'The body is the data of the job, as JSON or as text. With the content type that curl sends by default, an object or an array is JSON. As NDJSON, each line is the data of one job.',
      query: AddQuery,
      params: queueParams,
      headers: proposalHeaders,
      body: { 'application/json': Type.Unknown(), 'text/plain': Type.String(), 'application/x-ndjson': Type.Unknown() },
      answers: {
        200: json(
          'The id; for `wait`, the ended job; for NDJSON, the id or the error of each line',
          Type.Union([
            AddedJobResponse,
            JobResponse,
            Type.Object({ results: Type.Array(Type.Union([AddedJobResponse, ProblemResponse])) }),
          ]),
        ),
        202: json('For `wait`: the job is added, but has not ended in time', JobResponse),
      },
      problems: [
        ...changeProblems,
        'store-full',
        'queue-full',
        'too-many-queues',
        'batch-too-large',
        'too-many-streams',
        'job-not-found',
      ],
    },
    async (request, reply) => {
      const { wait, timeout, ...options } = request.query
      const job = additionOf(request.params.queue, 'null', optionsOfQuery(options))
      const adding = (data: Buffer) => ({ changes: [{ ...job, json: onOneLine(data.toString()) }] })
      const type = bodyTypeOf(request.headers)
      refuseConditions(request.headers)
      if (type === 'lines') {
        if (job.id !== undefined || wait !== undefined)
          throw new Refusal(
            'invalid-parameter',
            '`id` and `wait` are for one job. To give many jobs their ids, use POST /v1/transactions/batch.',
          )
        const all = await readEachLine(context, request, (line, what) => {
          requireJson(line, what)
          return adding(line)
        })
        return answerLines(reply, context, await transactMany(context, request, all), addedAnswer)
      }
      // A refusal after the job was added would look as if nothing had happened.
      if (wait !== undefined) reply.raw.once('close', context.streams.take())
      const transacted = await transactOne(
        context,
        request,
        adding(dataOf(request, await readProposal(request, context), type)),
      )
      const answer = addedAnswer(transacted)
      if (answer instanceof Refusal) throw answer
      if (wait === undefined) return answerWrite(reply, context, transacted.applied, 200, answer)
      const { id } = JSON.parse(answer)
      const waitMs = timeoutMsOf(timeout ?? '60s')
      const found = await context.jobEnds.wait(job.queue, id, waitMs, endOf(context, reply.raw))
      if (found === undefined) {
        const { code, message } = jobNotFound(context.node.store, job.queue, id)
        const { index, term } = transacted.applied
        throw new Refusal(code, message, { outcome: 'committed', index, term })
      }
      reply.code(hasEnded(found) ? 200 : 202)
      await context.answers.send(reply, () => jobJson(context.node.store, job.queue, found), 'write')
    },
  )

  route(
    'POST /v1/jobs/:queue/work',
    {
      id: 'work',
      role: 'application',
      tag: 'jobs',
      summary: 'Take jobs of a queue',
      description:
        'Without `session`, the answer is the stream of a new session. With `session`, the jobs arrive on the stream of that session. A job stays with its worker until it is finished, the session ends, or `maxRun` is over.',
      query: Type.Object(
        {
          ...streamFields,
          session: Type.Optional(Type.String({ description: 'Id of an open session' })),
          slots: Type.Optional(
            Type.String({
              description: `Number of jobs at a time, at most ${limits.slots}; 1 by default. With \`session\`, 0 takes no more jobs`,
            }),
          ),
        },
        closed,
      ),
      params: queueParams,
      headers: proposalHeaders,
      answers: {
        200: streamAnswer,
        202: json('With `session`: its slots are set', Type.Object({ queue: Type.String(), slots: Type.Integer() })),
      },
      problems: [...streamProblems, 'too-many-queues'],
    },
    async (request, reply) => {
      const { session, slots = '1' } = request.query
      const wanted = {
        queue: queueNameOf(request.params.queue),
        slots: integerOf('slots', slots, session === undefined ? 1 : 0, limits.slots),
      }
      refuseBody(request.headers)
      if (session !== undefined) {
        await changeStore(context, request, { op: 'work', ...wanted, session: nameOf('session', session) })
        return answerJson(reply, 202, JSON.stringify(wanted))
      }
      const stream = new SessionStream(context, request, reply)
      await stream.open()
      await changeStore(context, request, { op: 'work', ...wanted, session: stream.id })
      return stream.begin()
    },
  )

  route(
    'POST /v1/jobs/finish',
    {
      id: 'finishJobs',
      role: 'application',
      tag: 'jobs',
      summary: 'Finish jobs, report their failure, or give them back',
      description:
        'A repeat gets the first answer. When the request has only one job, its error is the error of the request. To change keys or add jobs in the same step, use a transaction.',
      query: WaitQuery,
      headers: proposalHeaders,
      body: { 'application/x-ndjson': Finish, 'application/json': Finish },
      answers: {
        200: json(
          'The id or the error of each line',
          Type.Object({ results: Type.Array(Type.Union([Type.Object({ id: Type.String() }), ProblemResponse])) }),
        ),
      },
      problems: [
        ...changeProblems,
        'job-passed-on',
        'job-ambiguous',
        'store-full',
        'meta-too-large',
        'batch-too-large',
      ],
    },
    async (request, reply) => {
      const finishes =
        bodyTypeOf(request.headers) === 'json'
          ? [readOnlyFinish(await readJsonBody(context, request))]
          : await readEachLine(context, request, readFinish)
      const all = await transactMany(
        context,
        request,
        finishes.map((finish) => ({ changes: [finish] })),
      )
      if (all.length === 1 && all[0] instanceof ProposalError) throw all[0]
      answerLines(reply, context, all, ({ applied, result }, at) => {
        if (!('code' in result) || result.code === 'job-finished') return JSON.stringify({ id: finishes[at]?.id })
        const refusal = refusalOf(result.code as RefusalCode, applied)
        if (all.length === 1) throw refusal
        return refusal
      })
    },
  )
}

function dataOf(request: FastifyRequest, body: Buffer, type: BodyType): Buffer {
  if (type === 'other' || type === 'bytes')
    throw unsupportedType(
      request.headers,
      'application/json or text/plain, or application/x-ndjson for many jobs, in UTF-8',
    )
  return readOne(body, linesAdvice('job'), () => valueJsonOf(request, body, looksLikeJson(body, type) ? 'json' : type))
}

function addedAnswer({ applied, result }: Transacted): string | Refusal {
  if ('code' in result) return refusalOf(result.code as RefusalCode, applied)
  return JSON.stringify(applied.duplicate ? { ...result[0], duplicate: true } : result[0])
}

function readOnlyFinish(body: Buffer): FinishJob {
  return readOne(body, linesAdvice('job'), () => readFinish(body, 'The body'))
}

function readFinish(text: Buffer, what: string): FinishJob {
  const { parsed, texts } = parseExact(text, what, ['result', 'meta'])
  const finish = checked(Finish, parsed, what)
  return finishOf(finish.id, finish, texts, what)
}
