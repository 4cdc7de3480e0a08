// Linearizable reads. After the barrier, an application may read its own memory. With `raft-min-index`, a client reads
// its own writes on any node.

import type { FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import type { Node } from '../../node/contract.ts'
import type { BodyLease } from '../bodies/body-budget.ts'
import { minIndexOf, refuseConditions, refuseKey, timeoutMsOf } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'

const BarrierQuery = Type.Object(
  {
    timeout: Timeout,
    mode: Type.Optional(
      Type.Enum(['read-index', 'lease'], {
        description: 'read-index, the default; lease: answer without a round trip, which needs LEASE_READS=true',
      }),
    ),
  },
  closed,
)

export const BarrierResponse = Type.Object({ index: Type.Integer({ examples: [42] }) }, { $id: 'Barrier' })
export type BarrierResponse = Static<typeof BarrierResponse>

export function addBarrier(route: AddRoute, { node, leaseReads }: ApiContext): void {
  route(
    'GET /v1/barrier',
    {
      id: 'barrier',
      tag: 'commands',
      summary: 'Wait until the application of this node has applied everything that was committed before the request',
      description: 'After this answer, the application can read its own memory, and that read is linearizable.',
      query: BarrierQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('The application has applied this index', BarrierResponse) },
      problems: ['no-leader', 'read-timeout'],
      reader: 'application',
    },
    async (request) => {
      const { mode = 'read-index' } = request.query
      if (mode === 'lease' && !leaseReads) {
        throw new Refusal(
          'invalid-parameter',
          'This node does not offer `mode=lease`: set LEASE_READS=true, or leave out the mode.',
        )
      }
      return { index: await node.readBarrier('application', await beginCall(node, request), mode) }
    },
  )
}

/**
 * Waits until this node has applied `raft-min-index`. Returns the time that is left. `hold` reserves memory for as long
 * as the wait lasts.
 */
export function waitForMinIndex(node: Node, request: FastifyRequest, hold?: () => BodyLease): number | Promise<number> {
  const timeoutMs = timeoutMsOf((request.query as { readonly timeout?: string }).timeout)
  const minIndex = minIndexOf(request.headers)
  if (minIndex === null) return timeoutMs
  const { reader = 'store' } = request.routeOptions.config
  if (minIndex <= node.appliedIndex(reader)) return timeoutMs
  const startedMs = performance.now()
  const lease = hold?.()
  return node
    .waitApplied(reader, minIndex, timeoutMs)
    .then(() => Math.max(1, Math.round(timeoutMs - (performance.now() - startedMs))))
    .finally(() => lease?.close())
}

/**
 * Begins every request that does not propose a command: checks the headers, and waits for `raft-min-index`. Resolves
 * with the time that is left.
 */
export async function beginCall(node: Node, request: FastifyRequest): Promise<number> {
  refuseKey(request.headers)
  refuseConditions(request.headers)
  return await waitForMinIndex(node, request)
}
