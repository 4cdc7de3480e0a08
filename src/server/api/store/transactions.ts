// Transactions: conditions and changes of keys and jobs that take effect together. A batch carries many independent
// ones.

import { type Static, Type } from 'typebox'
import { stringJson } from '../../json/json.ts'
import type { ChangeResult } from '../../store/transactions.ts'
import { linesAdvice, readOne } from '../bodies/several-values.ts'
import { answerWrite } from '../http/answer.ts'
import { refuseConditions } from '../http/parameters.ts'
import { ProblemResponse, Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import {
  answerLines,
  changeProblems,
  readEachLine,
  readJsonBody,
  refusalOf,
  type Transacted,
  transactMany,
  transactOne,
} from './store-calls.ts'
import { TransactionRequest, transactionOf } from './transaction-body.ts'
import { SendStatus, Unread } from './workflow-changes.ts'

const ChangeResponse = Type.Object({
  createdIndex: Type.Optional(Type.Integer({ description: 'For set and extend' })),
  modifiedIndex: Type.Optional(Type.Integer({ description: 'For set and extend' })),
  id: Type.Optional(Type.String({ description: 'For the changes of jobs' })),
  existed: Type.Optional(Type.Boolean({ description: 'For delete, addJob, cancelJob and deleteJob' })),
  status: Type.Optional(SendStatus),
  unread: Unread,
  ids: Type.Optional(Type.Array(Type.String(), { description: 'For takeJobs: the jobs that it has started' })),
  token: Type.Optional(Type.Integer({ description: 'The token of these jobs' })),
  nextInMs: Type.Optional(
    Type.Integer({ description: 'After too few jobs: when the next may start, if that is known' }),
  ),
  limited: Type.Optional(Type.Literal(true, { description: '`rate` or `pauseFor` of the queue is the cause' })),
  withdrawn: Type.Optional(Type.Integer({ description: 'For a count of 0: the credit that was still waiting' })),
})

export const TransactionResponse = Type.Object(
  {
    succeeded: Type.Boolean({ description: 'False: a condition did not hold, and nothing was changed' }),
    index: Type.Integer(),
    results: Type.Array(ChangeResponse, { description: 'One for each change; empty when nothing was changed' }),
    failed: Type.Optional(
      Type.Object({
        condition: Type.Integer({ description: 'Position of the first condition that did not hold, from 0' }),
        modifiedIndex: Type.Optional(Type.Integer({ description: 'The version that its key had' })),
        term: Type.Integer(),
      }),
    ),
    duplicate: CommittedResponse.properties.duplicate,
  },
  { $id: 'TransactionResult' },
)
export type TransactionResponse = Static<typeof TransactionResponse>

const batchAdvice = linesAdvice('transaction', '/v1/transactions/batch')

export function addTransactions(route: AddRoute, context: ApiContext): void {
  route(
    'POST /v1/transactions',
    {
      id: 'transaction',
      role: 'application',
      tag: 'kv',
      summary: 'Change several keys and jobs together, if conditions hold',
      description:
        'All changes take effect, or none. Each key and each job may be changed once. Beyond that, `addJob` may follow `deleteJob`, and a job may get messages and updates of its meta.',
      query: WaitQuery,
      headers: proposalHeaders,
      body: { 'application/json': TransactionRequest },
      answers: { 200: json('Whether the conditions held, and the results', TransactionResponse) },
      problems: [
        ...changeProblems,
        'store-full',
        'session-ended',
        'key-not-found',
        'too-many-queues',
        'job-passed-on',
        'job-finished',
        'job-ambiguous',
        'job-not-found',
        'job-not-failed',
        'job-not-waiting',
        'job-running',
        'job-ended',
        'job-has-steps',
        'queue-full',
        'meta-too-large',
        'unique-in-use',
      ],
    },
    async (request, reply) => {
      refuseConditions(request.headers)
      const body = await readJsonBody(context, request)
      const transacted = await transactOne(
        context,
        request,
        readOne(body, batchAdvice, () => transactionOf(body, 'The body')),
      )
      const answer = transactionAnswer(transacted)
      if (answer instanceof Refusal) throw answer
      answerWrite(reply, context, transacted.applied, 200, answer)
    },
  )

  route(
    'POST /v1/transactions/batch',
    {
      id: 'transactionBatch',
      role: 'application',
      tag: 'kv',
      summary: 'Apply many independent transactions',
      description:
        'They are applied in order, and share entries of the log. The limits and the rules of order are those of a batch of commands. The batch continues after a failed condition. When a line is not a transaction, nothing is proposed. To repeat the request, send all of it with the same Idempotency-Key.',
      query: WaitQuery,
      headers: proposalHeaders,
      body: { 'application/x-ndjson': TransactionRequest },
      answers: {
        200: json(
          'The answer or the error of each line',
          Type.Object({ results: Type.Array(Type.Union([TransactionResponse, ProblemResponse])) }),
        ),
      },
      problems: [...changeProblems, 'batch-too-large'],
    },
    async (request, reply) => {
      const transactions = await readEachLine(context, request, transactionOf)
      answerLines(reply, context, await transactMany(context, request, transactions), transactionAnswer)
    },
  )
}

function transactionAnswer({ applied, result }: Transacted): string | Refusal {
  const { index, term, duplicate } = applied
  const end = duplicate ? ',"duplicate":true}' : '}'
  if (!('code' in result))
    return `{"succeeded":true,"index":${index},"results":[${result.map((one) => changeText(one, index)).join()}]${end}`
  const { code, at: condition, modifiedIndex } = result
  if (code !== 'condition-failed') return refusalOf(code, applied)
  return `{"succeeded":false,"index":${index},"results":[],"failed":${JSON.stringify({ condition, modifiedIndex, term })}${end}`
}

/** JSON.stringify takes several times as long. */
function changeText(result: ChangeResult, index: number): string {
  if ('ids' in result) return JSON.stringify(result.ids.length === 0 ? result : { ...result, token: index })
  if ('modifiedIndex' in result)
    return `{"createdIndex":${result.createdIndex},"modifiedIndex":${result.modifiedIndex}}`
  if ('event' in result) return '{}'
  if ('status' in result) return JSON.stringify(result)
  if (!('id' in result)) return `{"existed":${result.existed}}`
  return `{"id":${stringJson(result.id)}${'existed' in result ? `,"existed":${result.existed}` : ''}}`
}
