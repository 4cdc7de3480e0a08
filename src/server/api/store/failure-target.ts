// `onFailure` and `onUnread` as requests have them.

import { Type } from 'typebox'
import type { FailureTarget } from '../../../common/failure-target.ts'
import { nameOf, queueNameOf } from '../http/fields.ts'
import { closed } from '../http/schemas.ts'

export function FailureTargetField(description?: string) {
  const name = Type.Optional(Type.String({ description: 'The name of the new job' }))
  return Type.Object({ queue: Type.String(), name }, { ...closed, ...(description && { description }) })
}

/** Takes a value that fits its schema. Throws Refusal. */
export function targetOf({ queue, name }: FailureTarget, setting = 'onFailure'): FailureTarget {
  return {
    queue: queueNameOf(queue, `${setting}.queue`),
    ...(name !== undefined && { name: nameOf(`${setting}.name`, name) }),
  }
}
