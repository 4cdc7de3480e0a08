// Schemas that the routes of commands and the webhooks share.

import { type Static, Type } from 'typebox'
import { CommittedResponse, closed, LogPlace, Timeout } from '../http/schemas.ts'

export const CommandQuery = Type.Object(
  {
    timeout: Timeout,
    wait: Type.Optional(
      Type.Enum(['applied', 'committed', 'delivered'], {
        description:
          'applied, the default: answer with the result; committed: answer 202 when it is committed; delivered: answer when the listener of this node has acknowledged it. With hooks, that is the same as applied',
      }),
    ),
    version: Type.Optional(
      Type.String({ description: 'Refuse with `upgrade-pending` until this version of the application is in force' }),
    ),
  },
  closed,
)

export const CommandResponse = Type.Object(
  {
    ...CommittedResponse.properties,
    result: Type.Unknown({ description: 'What the application of this node answered; null without hooks' }),
  },
  { $id: 'Command' },
)
export type CommandResponse = Static<typeof CommandResponse>

export const LoggedCommandResponse = Type.Object(
  {
    ...LogPlace,
    key: Type.Optional(Type.String({ description: 'Idempotency-Key of the command' })),
    traceparent: Type.Optional(Type.String()),
    schedule: Type.Optional(
      Type.Object(
        { name: Type.String(), due: Type.String({ format: 'date-time' }) },
        { description: 'The schedule that has proposed the command' },
      ),
    ),
    command: Type.Optional(Type.Unknown({ description: 'A command that was proposed as JSON' })),
    text: Type.Optional(Type.String({ description: 'The exact text of a command that was proposed as JSON' })),
    bytes: Type.Optional(Type.String({ description: 'A command that was proposed as bytes, in base64' })),
    skipped: Type.Optional(
      Type.Literal(true, { description: 'The cluster skips this command, so no application gets it' }),
    ),
  },
  { $id: 'LoggedCommand' },
)
export type LoggedCommandResponse = Static<typeof LoggedCommandResponse>
