// The two ways to end a difference: give an instance the state of another one, or accept its answers.

import { type Static, Type } from 'typebox'
import { refuseBody } from '../bodies/body.ts'
import { beginCall } from '../http/min-index.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordAction } from '../store/recording.ts'
import { operatorProblems, RepairResponse } from './schemas.ts'

export const AcceptResponse = Type.Object(
  { index: Type.Integer({ description: 'Results through this index are not compared any more' }) },
  { $id: 'Accepted' },
)
export type AcceptResponse = Static<typeof AcceptResponse>

export function addRepair(route: AddRoute, context: ApiContext): void {
  const { node } = context
  const common = {
    role: 'operator',
    tag: 'application',
    headers: ['raft-min-index'],
    problems: [...operatorProblems, 'unknown-member'],
  } as const
  const optionalMember = (description: string) => Type.Optional(Type.String({ description }))

  route(
    'POST /v1/members/:id/repair',
    {
      ...common,
      id: 'repairInstance',
      summary: 'Give the application of a member the state of another instance',
      description:
        'The member first saves the state of its application to a file in its DATA_DIR. The repair continues after the time-out: `machine.repairs` of the status shows its end.',
      query: Type.Object(
        { timeout: Timeout, from: optionalMember('The source; a member of the majority by default') },
        closed,
      ),
      params: { id: 'Name of the member' },
      answers: { 200: json('The repair, which may still run or have failed', RepairResponse) },
    },
    async (request) => {
      refuseBody(request.headers)
      const leftMs = await beginCall(node, request)
      const [{ id }, { from = null }] = [request.params, request.query]
      const action = ['repair-instance', id, from && `from ${from}`] as const
      return (await recordAction(context, request, action, () =>
        node.repair(id, from, leftMs),
      )) satisfies RepairResponse
    },
  )

  route(
    'POST /v1/application/accept',
    {
      ...common,
      id: 'acceptAnswers',
      summary: 'Accept the answers that instances have given so far',
      description:
        'These answers are no longer reported as differences, and an instance that differed on a replay gets commands again. No state changes, so instances whose states differ are found again.',
      query: Type.Object(
        { timeout: Timeout, member: optionalMember('Only this member; all members by default') },
        closed,
      ),
      answers: { 200: json('The answers are accepted', AcceptResponse) },
    },
    async (request) => {
      refuseBody(request.headers)
      const leftMs = await beginCall(node, request)
      const { member = null } = request.query
      const action = ['accept-answers', member ?? 'all members'] as const
      return {
        index: await recordAction(context, request, action, () => node.accept(member, leftMs)),
      } satisfies AcceptResponse
    },
  )
}
