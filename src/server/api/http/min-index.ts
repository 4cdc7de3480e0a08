// With the header `raft-min-index`, a client reads its own writes on any node.

import type { FastifyRequest } from 'fastify'
import type { Node } from '../../node/contract.ts'
import type { BodyLease } from '../bodies/body-budget.ts'
import { minIndexOf, refuseConditions, refuseKey, timeoutMsOf } from './parameters.ts'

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
