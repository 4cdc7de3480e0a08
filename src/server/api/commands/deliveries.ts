// GET /v1/deliveries shows what this node has sent and what was answered. POST /v1/deliveries/redeliver sends it again.

import { type Static, Type } from 'typebox'
import type { KeptDelivery } from '../../node/contract.ts'
import { refuseBody } from '../bodies/body.ts'
import { isoTime } from '../http/answer.ts'
import { beginCall } from '../http/min-index.ts'
import { indexOf } from '../http/parameters.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, NoQuery, nullable, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordAction } from '../store/recording.ts'

const DeliveryResponse = Type.Object({
  at: Type.String({ format: 'date-time', description: 'When the latest attempt ended' }),
  since: Type.String({ format: 'date-time', description: 'When the first attempt ended' }),
  attempts: Type.Integer({ description: 'Repeats of a failure are one item. Its other fields describe the latest' }),
  after: Type.Integer({ description: 'Index of the previous command' }),
  firstIndex: Type.Integer(),
  lastIndex: Type.Integer(),
  commands: Type.Integer({ description: 'Number of commands. `GET /v1/commands` has their contents' }),
  missed: Type.Boolean({ description: 'The request told a listener of a gap' }),
  outcome: Type.Enum(['taken', 'elsewhere', 'rejected', 'failed'], {
    description: 'elsewhere: a 409 has named another position. rejected: a hook has answered 422',
  }),
  status: nullable(Type.Integer(), 'HTTP status. Null without an answer'),
  durationMs: Type.Number(),
  answer: nullable(
    Type.String(),
    'The start of the answer, without markup. Null if the answer was empty, or if the application accepted the commands with anything but a web page',
  ),
  error: nullable(Type.String(), 'Why the attempt has failed'),
})

export const DeliveriesResponse = Type.Object(
  {
    receiver: Type.Enum(['listener', 'hooks', 'none']),
    deliveries: Type.Array(DeliveryResponse, { description: 'Newest first' }),
  },
  { $id: 'Deliveries' },
)
export type DeliveriesResponse = Static<typeof DeliveriesResponse>

const RedeliveryQuery = Type.Object(
  { after: Type.String({ description: '0, or the index of a command in the log' }), timeout: Timeout },
  closed,
)

export const RedeliveryResponse = Type.Object(
  {
    after: Type.Integer(),
    outcome: Type.Enum(['taken', 'failing', 'overruled', 'nothing-to-deliver'], {
      description:
        'taken: the listener has acknowledged the first request. failing: the node keeps retrying. overruled: the listener has named its own position in a 409',
    }),
    position: nullable(Type.Integer(), 'The position of the listener, for `overruled`'),
    reason: nullable(Type.String(), 'The cause of `failing`'),
  },
  { $id: 'Redelivery' },
)
export type RedeliveryResponse = Static<typeof RedeliveryResponse>

export function addDeliveries(route: AddRoute, context: ApiContext): void {
  const { node } = context
  route(
    'GET /v1/deliveries',
    {
      id: 'deliveries',
      role: 'read',
      tag: 'commands',
      summary: 'List the last 100 deliveries to the listener or the hooks of this node',
      description: 'The node keeps this list in memory, so a restart empties it.',
      query: NoQuery,
      answers: { 200: json('The deliveries', DeliveriesResponse) },
      problems: ['too-many-streams'],
    },
    (_request, reply) =>
      context.answers.send(
        reply,
        (): DeliveriesResponse => ({ receiver: node.receiver, deliveries: node.deliveries().map(describe) }),
        'monitoring',
      ),
  )

  route(
    'POST /v1/deliveries/redeliver',
    {
      id: 'redeliver',
      role: 'operator',
      tag: 'commands',
      summary: 'Send the commands after a position to the listener of this node again',
      description: 'The redelivery continues after a restart. Skipped commands stay skipped.',
      query: RedeliveryQuery,
      headers: ['raft-min-index'],
      answers: { 200: json("The listener's first answer", RedeliveryResponse) },
      problems: ['cannot-redeliver'],
    },
    async (request) => {
      refuseBody(request.headers)
      const after = indexOf('after', request.query.after)
      const leftMs = await beginCall(node, request)
      const action = ['redeliver-commands', String(after)] as const
      const first = await recordAction(context, request, action, () => node.redeliver(after, leftMs))
      return { after, position: null, reason: null, ...first } satisfies RedeliveryResponse
    },
  )
}

function describe({ attempt, attempts, sinceMs, atMs }: KeptDelivery): Static<typeof DeliveryResponse> {
  const outcome = attempt.outcome === 'applied' ? 'taken' : attempt.outcome
  const durationMs = Math.round(attempt.durationMs * 10) / 10
  return { at: isoTime(atMs), since: isoTime(sinceMs), attempts, ...attempt, outcome, durationMs }
}
