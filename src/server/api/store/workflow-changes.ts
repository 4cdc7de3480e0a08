// The parts of a transaction that concern workflows: what a job waits for, why it cannot continue, and messages to it.

import { type Static, Type } from 'typebox'
import {
  maxAwaitedMessages,
  maxHoldReasonLength,
  maxStepNameLength,
  maxWaits,
  messageStatuses,
  waitKinds,
} from '../../../common/workflow.ts'
import type { AskedWait, SendMessage } from '../../store/commands/job-changes.ts'
import { limits } from '../../store/commands/limits.ts'
import { quoted } from '../bodies/exact-body.ts'
import { Duration, durationOf, nameOf, queueNameOf } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { closed } from '../http/schemas.ts'

export const SendStatus = Type.Enum([...messageStatuses], {
  description:
    'Only an accepted message is kept. `duplicate`: an earlier message has the name. `late`: the wait has timed out, or the job is done or cancelled',
})

export const Unread = Type.Optional(
  Type.Literal(true, { description: 'The job has ended, and no wait has received its message with this name' }),
)

const Wait = Type.Object(
  {
    kind: Type.Enum([...waitKinds], { description: '`backoff` is the pause between two tries of a step' }),
    name: Type.String(),
    for: Type.Optional(Duration('Its length, or the timeout of a message. Not for children')),
    messages: Type.Optional(
      Type.Array(Type.String(), {
        description: `For the kind \`message\`: 1 to ${maxAwaitedMessages} names. The first of these messages ends the wait, and \`name\` only names the wait`,
      }),
    ),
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
      description:
        'With `waits`: the next free sequence number. Each wait that ends saves its outcome in the meta of the job, and the first one gets this number as `n`',
    }),
  ),
}

export const holdFields = {
  reason: Type.String({ description: `The first ${maxHoldReasonLength} characters are kept` }),
  step: Type.Optional(
    Type.String({
      description:
        'The new step or wait that the handler has reached, or otherwise the one that it has left out or called wrongly',
    }),
  ),
  forNewerWorker: Type.Optional(Type.Literal(true, { description: 'The job has a higher version than the worker' })),
}

export const SendChange = Type.Object(
  {
    sendMessage: Type.String({ description: 'Id of the job' }),
    queue: Type.String(),
    name: Type.String({ description: 'The name that the handler waits for' }),
    value: Type.Optional(Type.Unknown({ description: 'Null by default' })),
  },
  { ...closed, description: 'The job keeps the message until it waits for it. The first message of a name counts' },
)

/** Validates one wait that a workflow asks for, and converts it for the store. */
export function askedWaitOf({ kind, name, for: duration, messages }: Static<typeof Wait>): AskedWait {
  const what = `The wait ${quoted(name)}`
  if (kind === 'children' && duration !== undefined)
    throw new Refusal('invalid-parameter', `${what} is for children, which have no timeout: leave out \`for\`.`)
  if (kind !== 'children' && duration === undefined)
    throw new Refusal('invalid-parameter', `${what} has no \`for\`: say how long it may last.`)
  if (messages !== undefined && kind !== 'message')
    throw new Refusal('invalid-parameter', `${what} has \`messages\`: give it the kind "message", or leave them out.`)
  if (messages !== undefined && (messages.length === 0 || messages.length > maxAwaitedMessages))
    throw new Refusal(
      'invalid-parameter',
      `${what} lists ${messages.length} messages: give 1 to ${maxAwaitedMessages} names.`,
    )
  if (messages?.some((one) => one.includes('\n')))
    throw new Refusal('invalid-parameter', `${what} lists a name with a line break: remove the line break.`)
  return {
    kind,
    name: stepNameOf(name),
    durationMs: duration === undefined ? undefined : durationOf('for', duration),
    messages: messages?.map((one, at) => stepNameOf(one, `messages[${at}]`)),
  }
}

/** Validates the names, and returns the store's change that sends a message to a job. */
export function jobMessageOf(
  to: { readonly queue: string; readonly id: string },
  name: string,
  json: string,
): SendMessage {
  return { op: 'send', queue: queueNameOf(to.queue), id: nameOf('id', to.id), name: stepNameOf(name), json }
}

/** Validates and returns the name of a step, wait or message. `field` names the field in error messages. */
export function stepNameOf(name: string, field = 'name'): string {
  if (name.length > 0 && name.length <= maxStepNameLength) return nameOf(field, name)
  throw new Refusal('invalid-parameter', `\`${field}\` is ${quoted(name)}: give 1 to ${maxStepNameLength} characters.`)
}
