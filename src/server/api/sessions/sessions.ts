// A session is a stream from a process to its own sidecar. Its locks, jobs and keys last for as long as the stream.

import { Type } from 'typebox'
import { integerOf, nameOf } from '../http/fields.ts'
import { listJson } from '../http/long-list.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Existed, Timeout, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { answerFromStore, changeProblems, changeStore, ReadQuery, readProblems } from '../store/store-calls.ts'
import { SessionResponse, sessionResponse } from './session-response.ts'
import { SessionStream, streamAnswer, streamFields, streamProblems } from './session-stream.ts'

const params = { id: 'The secret id of the session' }

export function addSessions(route: AddRoute, context: ApiContext): void {
  const { node } = context
  route(
    'POST /v1/sessions',
    {
      id: 'openSession',
      role: 'application',
      tag: 'sessions',
      summary: 'Open a session, or continue one',
      description:
        'Closing the stream ends the session. When the sidecar closes it without `ended`, continue the session on the same node within 10 s.',
      query: Type.Object(
        { ...streamFields, session: Type.Optional(Type.String({ description: 'Id of the session to continue' })) },
        closed,
      ),
      answers: { 200: streamAnswer },
      problems: streamProblems,
    },
    async (request, reply) => {
      const stream = new SessionStream(context, request, reply)
      await stream.open(request.query.session)
      stream.begin()
    },
  )

  route(
    'POST /v1/sessions/:id/ping',
    {
      id: 'pingSession',
      role: 'application',
      tag: 'sessions',
      summary: 'Show that a client is alive',
      description: 'The stream answers with `pong`. The session ends 10 s after the last ping.',
      query: Type.Object(
        { number: Type.Optional(Type.String({ description: 'Returned in `pong`; 0 by default' })), timeout: Timeout },
        closed,
      ),
      params,
      answers: { 200: json('The ping has arrived', Type.Object({})) },
      problems: ['session-ended'],
    },
    async ({ params, query }) => {
      if (node.sessions.ping(params.id, integerOf('number', query.number ?? '0', 0, Number.MAX_SAFE_INTEGER))) return {}
      throw new Refusal('session-ended', 'No stream of this session expects pings on this node: open the stream again.')
    },
  )

  route(
    'DELETE /v1/sessions/:id',
    {
      id: 'closeSession',
      role: 'application',
      tag: 'sessions',
      summary: 'End a session in an orderly way',
      description: 'Stop the work under its locks first. Its jobs are released, so they lose no attempt.',
      query: WaitQuery,
      params,
      headers: proposalHeaders,
      answers: { 200: json('The session has ended', Existed) },
      problems: changeProblems,
    },
    (request) =>
      changeStore(context, request, { op: 'end-session', session: nameOf('id', request.params.id), isOrderly: true }),
  )

  route(
    'GET /v1/sessions',
    {
      id: 'listSessions',
      role: 'read',
      tag: 'sessions',
      summary: 'List the sessions of the cluster',
      query: ReadQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('Oldest first', Type.Object({ sessions: Type.Array(SessionResponse) })) },
      problems: readProblems,
    },
    (_request, reply) =>
      answerFromStore(context, reply, async ({ sessions }) => {
        const open = sessions.all().filter(({ state }) => state === 'open')
        return `{"sessions":${await listJson(open, sessionResponse)}}`
      }),
  )
}
