// Sends a message to a job. It is a short form of a transaction.

import { type Static, Type } from 'typebox'
import type { SendResult } from '../../store/jobs/messages.ts'
import { bodyTypeOf, readProposal } from '../bodies/body.ts'
import { onOneLine } from '../bodies/exact-body.ts'
import { looksLikeJson, valueJsonOf } from '../bodies/json-body.ts'
import { answerWrite } from '../http/answer.ts'
import { refuseConditions } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { CommittedResponse, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { changeProblems, keyReused, refusalOf, transactOne } from '../store/store-calls.ts'
import { jobMessageOf, SendStatus, Unread } from '../store/workflow-changes.ts'
import { queueParams } from './job-response.ts'

export const SentMessageResponse = Type.Object(
  { status: SendStatus, unread: Unread, index: Type.Integer(), duplicate: CommittedResponse.properties.duplicate },
  { $id: 'SentMessage' },
)
export type SentMessageResponse = Static<typeof SentMessageResponse>

export function addMessages(route: AddRoute, context: ApiContext): void {
  route(
    'POST /v1/jobs/:queue/:id/messages/:name',
    {
      id: 'sendMessage',
      role: 'application',
      tag: 'jobs',
      summary: 'Send a message to a job',
      description:
        'The body is the value, as JSON or as text. A number or a boolean needs `content-type: application/json`. Without a body, the value is null. The job keeps the message until its handler waits for it. The first message of a name counts.',
      query: WaitQuery,
      params: { ...queueParams, id: 'Id of the job', name: 'The name that the handler waits for' },
      headers: proposalHeaders,
      body: { 'application/json': Type.Unknown(), 'text/plain': Type.String() },
      answers: { 200: json('Whether the job has got the message', SentMessageResponse) },
      problems: [...changeProblems, 'job-not-found', 'store-full', 'meta-too-large'],
    },
    async (request, reply) => {
      refuseConditions(request.headers)
      const body = await readProposal(request, context)
      const type = bodyTypeOf(request.headers)
      // The first message counts, so a mistyped object must not become a string.
      if (type === 'form' && /^'[[{]/.test(body.toString('utf8', 0, 2)))
        throw new Refusal(
          'invalid-command',
          'The value is in single quotes, which cmd.exe keeps: use double quotes, or send text as text/plain.',
        )
      const value = body.length === 0 ? 'null' : valueJsonOf(request, body, looksLikeJson(body, type) ? 'json' : type)
      const message = jobMessageOf(request.params, request.params.name, onOneLine(value.toString()))
      const { applied, result } = await transactOne(context, request, { changes: [message] })
      if ('code' in result) throw result.code === 'condition-failed' ? keyReused() : refusalOf(result.code, applied)
      const { status, unread } = (result[0] ?? {}) as Partial<SendResult>
      if (status === undefined) throw keyReused()
      const answer = { status, unread, index: applied.index, duplicate: applied.duplicate || undefined }
      answerWrite(reply, context, applied, 200, JSON.stringify(answer))
    },
  )
}
