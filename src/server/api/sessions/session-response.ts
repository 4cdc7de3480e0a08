// A session as listings, locks and jobs show it.

import { type Static, Type } from 'typebox'
import { nodeName } from '../../raft/configuration.ts'
import type { Session } from '../../store/sessions.ts'
import { nullable } from '../http/schemas.ts'

export const SessionResponse = Type.Object(
  {
    session: Type.Integer({ description: 'The number of the session, which is not its secret id' }),
    member: Type.String({ description: 'The node that holds its stream' }),
    label: nullable(Type.String()),
  },
  { $id: 'Session' },
)
export type SessionResponse = Static<typeof SessionResponse>

export function sessionResponse({ number, member, label }: Session): SessionResponse {
  return { session: number, member: nodeName(member), label }
}
