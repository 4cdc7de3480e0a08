// The parts of a transaction that belong to workflows: the waits of a finish, and a message.

import { type Static, Type } from 'typebox'
import { maxStepNameLength, maxWaits, messageStatuses, waitKinds } from '../../protocol/workflow.ts'
import type { AskedWait, SendMessage } from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import { quoted } from '../bodies/exact-body.ts'
import { Duration, durationOf, nameOf, queueNameOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { closed } from '../http/schemas.ts'

export const MessageStatus = Type.Enum([...messageStatuses], {
  description:
    'Only an accepted message is kept. `duplicate`: an earlier message has the name. `late`: the wait has timed out, or the job is done or cancelled',
})

const Wait = Type.Object(
  {
    kind: Type.Enum([...waitKinds], { description: '`backoff` is the pause between two tries of a step' }),
    name: Type.String(),
    for: Type.Optional(Duration('Its length, or the timeout of a message. Not for children')),
  },
  closed,
)

export const waitFields = {
  waits: Type.Optional(
    Type.Array(Wait, {
      minItems: 1,
      maxItems: maxWaits,
      description:
        'The job leaves its group, and starts again when the first of these is over. A wait that is open already keeps its time. This does not count as an attempt',
    }),
  ),
  nextOutcome: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: limits.outcomeNumber,
      description: 'With `waits`: the number `n` of the record that the first ended wait leaves in the meta',
    }),
  ),
}

export const SendChange = Type.Object(
  {
    sendMessage: Type.String({ description: 'Id of the job' }),
    queue: Type.String(),
    name: Type.String({ description: 'The name that the handler gives to `waitFor`' }),
    value: Type.Optional(Type.Unknown({ description: 'Null by default' })),
  },
  { ...closed, description: 'The job keeps the message until it waits for it. The first message of a name counts' },
)

export function waitOf({ kind, name, for: duration }: Static<typeof Wait>): AskedWait {
  const what = `The wait ${quoted(name)}`
  if (kind === 'children' && duration !== undefined)
    throw new Refusal('invalid-parameter', `${what} is for children, which have no timeout: leave out \`for\`.`)
  if (kind !== 'children' && duration === undefined)
    throw new Refusal('invalid-parameter', `${what} has no \`for\`: say how long it may last.`)
  return { kind, name: stepNameOf(name), durationMs: duration === undefined ? undefined : durationOf('for', duration) }
}

export function messageOf(
  to: { readonly queue: string; readonly id: string },
  name: string,
  json: string,
): SendMessage {
  return { op: 'send', queue: queueNameOf(to.queue), id: nameOf('id', to.id), name: stepNameOf(name), json }
}

function stepNameOf(name: string): string {
  if (name.length > 0 && name.length <= maxStepNameLength) return nameOf('name', name)
  throw new Refusal('invalid-parameter', `\`name\` is ${quoted(name)}: give 1 to ${maxStepNameLength} characters.`)
}
