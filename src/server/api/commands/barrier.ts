// GET /v1/barrier: a linearizable read. After the barrier, an application may read its own memory.

import { type Static, Type } from 'typebox'
import { beginCall } from '../http/min-index.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { requireReceiver } from './receiver.ts'

const BarrierQuery = Type.Object(
  {
    timeout: Timeout,
    wait: Type.Optional(
      Type.Enum(['applied', 'delivered'], {
        description:
          'delivered, the default on a node with a listener: wait for that listener too. A read of its database is linearizable if it finds at least `position` there; applied: do not wait for a listener. Use it inside the listener and its health check',
      }),
    ),
    mode: Type.Optional(
      Type.Enum(['read-index', 'lease'], {
        description: 'read-index, the default; lease: answer without a round trip, which needs LEASE_READS=true',
      }),
    ),
  },
  closed,
)

export const BarrierResponse = Type.Object(
  {
    index: Type.Integer({ examples: [42] }),
    position: Type.Optional(
      Type.Integer({
        description:
          'The last command in the application. Present after a wait for delivery, or if it describes its `machine`',
      }),
    ),
  },
  { $id: 'Barrier' },
)
export type BarrierResponse = Static<typeof BarrierResponse>

export function addBarrier(route: AddRoute, { node, leaseReads }: ApiContext): void {
  route(
    'GET /v1/barrier',
    {
      id: 'barrier',
      role: 'read',
      tag: 'commands',
      summary: 'Wait until the application of this node has applied everything that was committed before the request',
      description: 'After this answer, the application can read its own memory, and that read is linearizable.',
      query: BarrierQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('The application has applied this index', BarrierResponse) },
      problems: ['no-leader', 'read-timeout', 'set-aside'],
      reader: 'application',
    },
    async (request) => {
      const { mode = 'read-index', wait = node.receiver === 'listener' ? 'delivered' : 'applied' } = request.query
      requireReceiver(node, wait)
      if (mode === 'lease' && !leaseReads) {
        throw new Refusal(
          'invalid-parameter',
          'This node does not offer `mode=lease`: set LEASE_READS=true, or leave out the mode.',
        )
      }
      const leftMs = await beginCall(node, request)
      if (wait === 'delivered') return await node.deliveredBarrier(leftMs, mode)
      const index = await node.readBarrier('application', leftMs, mode)
      const position = node.machinePosition
      return position === undefined ? { index } : { index, position }
    },
  )
}
