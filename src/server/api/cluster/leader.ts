// Shows which node leads, with the fencing token that resources check. Transfers leadership.

import { type Static, Type } from 'typebox'
import { readParameters } from '../bodies/body.ts'
import { endOf } from '../http/event-stream.ts'
import { beginCall } from '../http/min-index.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, KnownLeader, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordAction } from '../store/recording.ts'

export const LeaderResponse = Type.Object(
  {
    ...KnownLeader.properties,
    fencingToken: Type.Integer({
      description: 'Rises with each leader, so that a resource can refuse a token that is lower than one it has seen',
    }),
  },
  { $id: 'Leader' },
)
export type LeaderResponse = Static<typeof LeaderResponse>

const TransferRequest = Type.Object(
  {
    to: Type.Optional(
      Type.String({ minLength: 1, description: 'Id of a voter; by default the one with the longest log' }),
    ),
  },
  closed,
)

export const TransferResponse = Type.Object({ leader: KnownLeader }, { $id: 'Transfer' })
export type TransferResponse = Static<typeof TransferResponse>

export function addLeader(route: AddRoute, { node }: ApiContext): void {
  route(
    'GET /v1/leader',
    {
      id: 'leader',
      role: 'read',
      tag: 'cluster',
      summary: 'Show which node leads',
      query: WaitQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('The leader', LeaderResponse) },
      problems: ['no-leader'],
    },
    async (request) => {
      await beginCall(node, request)
      const leader = node.leader()
      if (leader === null) throw new Refusal('no-leader', 'This node knows no leader. Try again after the election.')
      // A leader without its quorum may have been replaced, so it must not hand out its fencing token.
      if (leader.self && !node.holdsQuorum())
        throw new Refusal('no-leader', 'This node was elected, but no quorum has confirmed it lately. Try again.')
      return { ...leader, fencingToken: leader.term } satisfies LeaderResponse
    },
  )
}

export function addTransfer(route: AddRoute, context: ApiContext): void {
  const { node } = context
  route(
    'POST /v1/leader/transfer',
    {
      id: 'transferLeadership',
      role: 'operator',
      tag: 'cluster',
      summary: 'Transfer leadership to another voter',
      description:
        'Only the leader accepts this request. A voter that is behind first catches up, within the timeout, while writes go on.',
      query: WaitQuery,
      headers: ['raft-min-index'],
      body: { 'application/json': TransferRequest },
      answers: { 200: json('The new leader', TransferResponse) },
      problems: ['not-leader', 'unknown-member', 'transfer-failed', 'unsupported-media-type', 'too-many-proposals'],
    },
    async (request, reply) => {
      const leftMs = await beginCall(node, request)
      const form = '{"to":"n2"}. Without `to`, the node chooses the new leader'
      const { to = null } = await readParameters(request, context, TransferRequest, form)
      const action = ['transfer-leadership', to ?? 'any voter'] as const
      const ended = endOf(context, reply.raw)
      const leader = await recordAction(context, request, action, () => node.transferLeadership(to, leftMs, ended))
      return { leader } satisfies TransferResponse
    },
  )
}
