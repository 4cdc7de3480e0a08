// The webhooks in the OpenAPI document: what the sidecar sends to an application, and what each answer means.

import { type TSchema, Type } from 'typebox'
import { nullable } from '../http/schemas.ts'
import { LoggedCommandResponse } from './schemas.ts'

const { skipped: _, ...delivered } = LoggedCommandResponse.properties
const Position = Type.Object({ position: Type.Integer({ description: 'Index of the last command that is applied' }) })
const Version = { minimum: 1, maximum: 2 ** 31 - 1 }
const Machine = Type.Object(
  {
    version: Type.Optional(
      Type.Integer({
        ...Version,
        description:
          'The newest version of its rules that the application knows. Default: 1. The application version of the cluster rises when the application of every member reports a higher one.',
      }),
    ),
    deterministic: Type.Optional(
      Type.Boolean({
        description:
          'Whether the same commands always give the same results, character for character. If so, an instance stops being ready when its results differ from its own earlier ones, or from those of a majority. Default: false, and a difference is only a warning.',
      }),
    ),
    digest: Type.Optional(Type.Boolean({ description: 'Whether the application offers GET /digest. Default: false.' })),
    report: Type.Optional(
      Type.Object({}, { description: 'Reserved for `defineMachine`, which reports its upgrades and errors here.' }),
    ),
  },
  { description: 'What the application says about itself. Without it, the application gets no versions.' },
)
const PositionAnswer = Type.Object({ ...Position.properties, machine: Type.Optional(Machine) })
const DigestAnswer = Type.Object({
  ...Position.properties,
  digest: Type.String({
    minLength: 1,
    maxLength: 256,
    description: 'Stands for the whole state at this position, such as its SHA-256. Equal states have equal digests.',
  }),
})
const DeliveredCommand = Type.Object({
  ...delivered,
  version: Type.Optional(
    Type.Integer({
      ...Version,
      description:
        'The application version in force at this index, which is the same on every node and on every replay. One batch may hold several versions. Sent only to an application that answers with `machine`. Missing means 1.',
    }),
  ),
})
const State = Type.Unknown({ description: 'The whole state of the application, in a format of its own' })
const positionHeader = { description: 'Index of the last command in the state', schema: Type.String() }

const inOrder = {
  minItems: 1,
  description:
    'In the order of the log. Indexes rise, and some may be missing: the log also holds other entries. An index can have 16 digits, and fits into a 64-bit integer or a JavaScript number.',
}
const ApplyRequest = Type.Object({
  cluster: Type.String({ description: 'Name of the cluster' }),
  node: Type.String({ description: 'Name of the node that sends the request' }),
  after: Type.Integer({ description: 'Position that the application must have before it applies the commands' }),
  commands: Type.Array(DeliveredCommand, { ...inOrder, minItems: 0 }),
})
const ListenerRequest = Type.Object({
  ...ApplyRequest.properties,
  after: Type.Integer({ description: 'Index of the previous command' }),
  commands: Type.Array(Type.Object(delivered), inOrder),
  missed: Type.Optional(
    Type.Literal(true, {
      description:
        'The listener has not received some earlier commands, and the log no longer holds them. Sent until a request is acknowledged.',
    }),
  ),
})
const ListenerPosition = Type.Object({
  ...Position.properties,
  positionTimestamp: Type.Optional(
    nullable(
      Type.String({ format: 'date-time' }),
      'The `timestamp` of the command at `position`. With it, the sidecar recognises a database of another history.',
    ),
  ),
})
const ApplyAnswer = Type.Object({
  results: Type.Array(Type.Unknown(), {
    description:
      'One for each command, in the same order. It goes to the client that proposed the command, character for character. The members compare these texts, so write equal results as equal text.',
  }),
})
const Rejection = Type.Object({
  index: Type.Integer({ description: 'Index of the command that the application rejects' }),
  reason: Type.Optional(Type.String({ description: '`raft-sidecar status` shows it to operators' })),
})
const LeadershipRequest = Type.Object({
  event: Type.Enum(['acquired', 'lost', 'changed'], {
    description:
      'acquired: this node leads, and its application has applied everything that was committed before the election. lost: this node led, and no longer does. changed: another node leads, or none.',
  }),
  leader: nullable(Type.String(), 'Name of the leader. Null: none is known.'),
  term: Type.Integer({ description: 'Raft term, which rises with each election' }),
  fencingToken: Type.Integer({
    description: 'Send it with writes to other systems, so that they can refuse writes with a lower token',
  }),
})

const signatureHeaders = {
  'webhook-id': 'Name of the message. It stays the same when a batch or a change of leadership is sent again.',
  'webhook-timestamp': 'Time of the signature in Unix seconds. Refuse a message that is more than five minutes off.',
  'webhook-signature':
    'One or more signatures, separated by spaces. Each is `v1,` and the base64 of an HMAC-SHA256 over `webhook-id.webhook-timestamp.body`. Its key is the base64 in APP_SECRET after `whsec_`. Accept the message if one signature is valid.',
}
const traceHeader = { traceparent: 'W3C trace context, if all commands have the same' }
const retried = {
  429: { description: 'The sidecar sends the request again, after Retry-After if that is set.' },
  '5XX': { description: 'The same as 429. No answer within APP_TIMEOUT_MS also means this.' },
  default: { description: 'An error, which `raft-sidecar status` shows. The sidecar tries again later.' },
}
const notOffered = { 404: { description: 'The application does not offer this hook. 405 and 501 mean the same.' } }

export const webhooks = {
  listener: {
    post: hook('onCommands', 'Receive committed commands as a listener', {
      target: 'exactly {APP_WEBHOOK_URL}, which is set instead of APP_URL',
      description:
        'Each node sends all commands to its listener, in order and at least once. A repeated command has the same `index`, but may be in another batch, with another `webhook-id`. After a timeout, two requests can overlap.',
      body: json(ListenerRequest),
      headers: traceHeader,
      answers: {
        '2XX': { description: 'The batch is acknowledged. The sidecar ignores the body.' },
        409: {
          description:
            'The listener saves its own position, and that differs from `after`. Delivery continues after that position. If the log no longer holds those commands, the sidecar keeps retrying.',
          content: json(ListenerPosition),
        },
        default: {
          description:
            'A failure, like no answer within APP_TIMEOUT_MS. The sidecar retries within two seconds, or after a Retry-After of up to 30 seconds.',
        },
      },
    }),
  },
  apply: {
    post: hook('onApply', 'Apply commands in order', {
      target: '{APP_URL}/apply',
      description:
        'After a timeout, two requests can overlap, so take the write lock first. Compare `after` with the position of the application, and save the new position together with the changes. Then each command takes effect exactly once.',
      body: json(ApplyRequest),
      headers: traceHeader,
      answers: {
        200: { description: 'All commands are applied.', content: json(ApplyAnswer) },
        204: { description: 'All commands are applied, and their results are null.' },
        409: {
          description: 'The application has another position than `after`. Delivery continues after that position.',
          content: json(Position),
        },
        422: {
          description:
            'The application can never apply this command. Delivery stops before it until the application accepts it, or until an operator skips it on every node.',
          content: json(Rejection),
        },
        503: {
          description:
            'The same as 429. Answer this, and apply nothing of the batch, if a command has a higher version than the application knows. The sidecar then asks for the position again.',
        },
        ...retried,
      },
    }),
  },
  position: {
    get: hook('onPosition', 'Report the position of the application', {
      target: '{APP_URL}/position',
      description:
        'Sent at the start, after failures, and about every second while there are no commands. Without this hook, /apply must answer an empty batch with 409.',
      answers: {
        200: { description: 'Delivery continues after this position.', content: json(PositionAnswer) },
        ...notOffered,
        ...retried,
      },
    }),
  },
  digest: {
    get: hook('onDigest', 'Return a digest of the whole state', {
      target: '{APP_URL}/digest, if `machine.digest` is true',
      description:
        'The members compare digests after a difference of results, and on `raft-sidecar compare`. Wait for the batch in progress, and read the position and the state together.',
      answers: { 200: { description: 'The digest at one position.', content: json(DigestAnswer) }, ...retried },
    }),
  },
  snapshot: {
    post: hook('onSnapshot', 'Return the state of the application', {
      target: '{APP_URL}/snapshot',
      description:
        'Without this hook, the log is never shortened, because it is the only copy of the state, and each backup holds every command.',
      headers: { 'raft-end': 'A random ASCII text, with which the application can prove that its state is complete' },
      answers: {
        200: {
          description:
            'The state at one position. It needs Content-Length or raft-end, because a proxy can make a truncated state look complete. A state with Content-Encoding gets a warning, because it is stored and sent back without being unpacked.',
          headers: {
            'raft-position': positionHeader,
            'raft-end': {
              description:
                'The text from the request. With this header, the body must end with that text, which the sidecar removes.',
              schema: Type.String(),
            },
          },
          content: { 'application/octet-stream': { schema: State } },
        },
        ...notOffered,
        ...retried,
      },
    }),
    put: hook('onRestore', 'Replace the state of the application', {
      target: '{APP_URL}/snapshot',
      description:
        'Replace the state and the position together, after the last byte has arrived. The signature covers the value of raft-position and not the body.',
      body: { 'application/octet-stream': { schema: State } },
      headers: {
        'raft-position': positionHeader.description,
        'raft-length': 'Size of the state in bytes, which equals Content-Length unless a proxy has dropped that.',
        'raft-version':
          'The application version that the state needs. Sent only to an application that answers with `machine`. Missing means 1.',
      },
      answers: {
        204: { description: 'The state is replaced. 200 means the same.' },
        400: { description: 'Answer this, and keep the state, if the size of the body differs from raft-length.' },
        503: {
          description:
            'The same as 429. Answer this, and keep the state, if raft-version is higher than the version that the application knows.',
        },
        ...notOffered,
        ...retried,
      },
    }),
  },
  leadership: {
    post: hook('onLeadership', 'Learn which node leads', {
      target: '{APP_URL}/leadership',
      description:
        'Repeated until the application acknowledges it, or until there is a newer change. An application that may have received `acquired` receives `lost`, also after its sidecar was killed and has started again.',
      body: json(LeadershipRequest),
      answers: {
        204: { description: 'The application has received the change. Every 2xx means the same.' },
        ...notOffered,
        ...retried,
      },
    }),
  },
  health: {
    get: hook('onHealth', 'Report whether the application is healthy', {
      target: '{APP_HEALTH}, on the host of APP_URL or APP_WEBHOOK_URL, if that is set',
      description: 'Delivery pauses while the answer is not 2xx.',
      answers: { 200: { description: 'The application can get commands.' } },
    }),
  },
}

interface Hook {
  /** URL, with settings of the sidecar in braces. */
  readonly target: string
  readonly description: string
  /** By content type. */
  readonly body?: object
  /** Descriptions of the headers in addition to the signature. */
  readonly headers?: Readonly<Record<string, string>>
  readonly answers: object
}

function json(schema: TSchema): object {
  return { 'application/json': { schema } }
}

function hook(operationId: string, summary: string, { target, description, body, headers, answers }: Hook): object {
  const parameters = Object.entries({ ...headers, ...signatureHeaders }).map(([name, about]) => {
    const required = name === 'raft-position'
    return { in: 'header', name, description: about, required, schema: Type.String() }
  })
  return {
    operationId,
    tags: ['hooks'],
    summary,
    description: `Sent to ${target}. ${description} When APP_SECRET is set, the request is signed (Standard Webhooks).`,
    security: [],
    parameters,
    ...(body === undefined ? {} : { requestBody: { required: true, content: body } }),
    responses: answers,
  }
}
