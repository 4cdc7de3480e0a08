// Selects the queues of the status that a client, such as the web page, asks for. With 1,000 queues, building the
// status takes milliseconds, so requests at about the same time share one status.

import { type Static, Type } from 'typebox'
import { largestOf } from '../../../common/lists.ts'
import type { QueueStatus } from '../../node/contract.ts'
import { limits } from '../../store/commands/limits.ts'
import { integerOf } from '../http/fields.ts'

export const SelectionQuery = Type.Object({
  queueLimit: Type.Optional(
    Type.String({
      description: 'List only so many queues. The problems still cover all. The status may then be two seconds old',
    }),
  ),
  queueSearch: Type.Optional(Type.String({ description: 'List only the queues with this text in their name' })),
  queueOrder: Type.Optional(Type.Enum(['size'], { description: 'List the queues by the largest of their `bytes`' })),
})

/**
 * Returns the queues that the query selects, with their totals. Returns null when the query has no selection
 * parameters.
 */
export function selectQueues(
  all: readonly QueueStatus[],
  { queueLimit, queueSearch, queueOrder }: Static<typeof SelectionQuery>,
) {
  if ((queueLimit ?? queueSearch ?? queueOrder) === undefined) return null
  const limit = queueLimit === undefined ? all.length : integerOf('queueLimit', queueLimit, 0, limits.queues)
  const text = queueSearch?.toLowerCase()
  const found = text === undefined ? all : all.filter(({ name }) => name.toLowerCase().includes(text))
  const selected = { queues: found.length, waiting: 0, delayed: 0, running: 0, failed: 0 }
  for (const { waiting, delayed, running, failed } of found) {
    selected.waiting += waiting
    selected.delayed += delayed
    selected.running += running
    selected.failed += failed
  }
  return { selected, queues: (queueOrder === undefined ? found : sortLargestFirst(found)).slice(0, limit) }
}

function sortLargestFirst(queues: readonly QueueStatus[]): readonly QueueStatus[] {
  const sized = queues.map((queue) => ({ queue, bytes: largestOf(Object.values(queue.bytes)) }))
  return sized.sort((a, b) => b.bytes - a.bytes).map(({ queue }) => queue)
}

/**
 * Caches the status that `make` builds, for 2 ms per listed queue. So only a large, costly status is reused for long.
 */
export function sharing<Status extends { readonly queues: readonly unknown[] }>(make: () => Status): () => Status {
  let kept: Status | null = null
  return () => {
    if (kept !== null) return kept
    kept = make()
    const forget = () => {
      kept = null
    }
    setTimeout(forget, 2 * kept.queues.length).unref()
    return kept
  }
}
