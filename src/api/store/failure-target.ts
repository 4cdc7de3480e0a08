// `onFailure` as requests have it, for a job and for a queue.

import { Type } from 'typebox'
import type { FailureTarget } from '../../protocol/failure-target.ts'
import { nameOf, queueNameOf } from '../http/fields.ts'
import { closed } from '../http/schemas.ts'

export function Target(description?: string) {
  const name = Type.Optional(Type.String({ description: 'The name of the new job' }))
  return Type.Object({ queue: Type.String(), name }, { ...closed, ...(description && { description }) })
}

/** Takes a value that fits its schema. Throws Refusal. */
export function targetOf({ queue, name }: FailureTarget): FailureTarget {
  return {
    queue: queueNameOf(queue, 'onFailure.queue'),
    ...(name !== undefined && { name: nameOf('onFailure.name', name) }),
  }
}
