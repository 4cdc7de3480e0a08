// GET /v1/caller: tells a caller the name and the role of its own token.

import { type Static, Type } from 'typebox'
import { roles } from '../../config/roles.ts'
import { callerOf } from '../http/guard.ts'
import { type AddRoute, json } from '../http/route.ts'
import { NoQuery } from '../http/schemas.ts'

export const CallerResponse = Type.Object(
  {
    name: Type.String({
      description: 'From API_TOKENS_FILE. `API_TOKEN` for that token, and `anonymous` on a node without tokens',
    }),
    role: Type.Enum([...roles], { description: 'Each role includes the earlier ones' }),
  },
  { $id: 'Caller' },
)
export type CallerResponse = Static<typeof CallerResponse>

export function addCaller(route: AddRoute): void {
  route(
    'GET /v1/caller',
    {
      id: 'caller',
      role: 'read',
      tag: 'cluster',
      summary: 'Show the name and the role of the token of this request',
      query: NoQuery,
      answers: { 200: json('The caller', CallerResponse) },
    },
    async (request, reply) => {
      reply.header('cache-control', 'no-store')
      return callerOf(request) satisfies CallerResponse
    },
  )
}
