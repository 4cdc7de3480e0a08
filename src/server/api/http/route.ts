// Adds a route together with its schema and its description. This one declaration gives the types of the handler, the
// validation of the query, and the OpenAPI document.

import type { FastifyInstance, FastifyReply, FastifyRequest, RouteHandlerMethod } from 'fastify'
import { type Static, type TObject, type TSchema, Type } from 'typebox'
import type { TokenRole } from '../../config/roles.ts'
import type { Reader } from '../../node/contract.ts'
import type { RoleGuard } from './guard.ts'
import type { Code } from './problem.ts'

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Whether the headers `raft-index` and `raft-min-index` mean the applied index of the store or the application. */
    reader?: Reader
    role?: TokenRole | 'none'
  }
}

export const tags = {
  commands: 'Proposing commands of the application, and reading them in order',
  application: 'Finding and ending differences between the instances of the application',
  kv: 'Keys and transactions in the built-in store',
  sessions: 'Sessions and their locks',
  jobs: 'Queues and their jobs',
  schedules: 'Commands and jobs at given times',
  cluster: 'This node, the others, leadership and snapshots',
  health: 'For load balancers, supervisors and people; answered without a token',
  hooks: 'Requests that the sidecar sends to the application',
} as const

export const requestHeaders = {
  'Idempotency-Key':
    'The command takes effect exactly once, and a repeated request with the same key gets the first answer. It has 1 to 255 visible ASCII characters, without spaces. Double quotes around it are not part of the key. The clients use numbered keys, `~CLIENT.NUMBER.FLOOR`: such a key retires all numbers of that client below FLOOR.',
  traceparent:
    'W3C trace context. The application gets it with its command. Added jobs get it in their meta, unless the Idempotency-Key is numbered. In that case, put `traceparent` into the meta of each job yourself. Other writes only store the header in the log. An invalid header is ignored.',
  'raft-min-index': 'Wait until this node has applied this index, which is the raft-index of an earlier answer.',
  'If-Match': 'The ETag of the version that the key must have.',
  'If-None-Match': 'In a write, *: the key must not exist. In a read: the ETag of the version that the client has.',
  'Last-Event-ID': 'Continue a stream after the event with this id.',
} as const

export const answerHeaders = {
  'raft-index':
    'Index of the command, or the last index that this node has applied: in its store for keys and jobs, and in the application for commands',
  'raft-term': 'Term of the command, or of this node',
  'raft-leader': 'Id of the leader, when it is known',
  'Retry-After': 'Seconds to wait before the next attempt; with some codes of 429 and 503',
  ETag: 'Version of the key: the index of its last modification, in quotes',
  'raft-log-confirmed': '`true` if a majority has confirmed that `raft-log-through` covers every acknowledged write',
  'raft-log-term-id': "Random id of the first entry's term, which tells forked histories apart. 0 if it is unknown",
  'raft-log-through': 'Index of the last entry that this node knows to be committed',
  'raft-snapshot-index': 'Index of the last entry in the snapshot',
  'raft-snapshot-term': 'Term of the last entry in the snapshot',
  'raft-snapshot-unconfirmed-after': 'No majority has confirmed the backup, so it may lack every write after this time',
  'raft-snapshot-warning': 'What the snapshot lacks, as a sentence. Missing when it lacks nothing',
} as const

export interface Operation<Query extends TObject = TObject, Param extends string = string> {
  /** Name of the operation in generated clients. */
  readonly id: string
  /** The least role that may call it, on a node with tokens. `none`: it needs no token. */
  readonly role: TokenRole | 'none'
  readonly tag: keyof typeof tags
  readonly summary: string
  readonly description?: string
  /** The schema of the query, which refuses other parameters. With null, every query is accepted and ignored. */
  readonly query: Query | null
  /** Descriptions of the parameters in the path. */
  readonly params?: Readonly<Record<Param, string>>
  readonly headers?: readonly (keyof typeof requestHeaders)[]
  /** The schema of the request body, by content type. */
  readonly body?: Readonly<Record<string, TSchema>>
  readonly answers: Readonly<Record<number, RouteAnswer>>
  /** Headers in addition to those that every answer has. */
  readonly answerHeaders?: readonly (keyof typeof answerHeaders)[]
  /** Errors in addition to those that every route has. */
  readonly problems?: readonly Code[]
  /** Whose applied index the route reports and waits for: that of the store (default), or of the application. */
  readonly reader?: Reader
  /** False turns off the automatic HEAD route, where a HEAD would do all the work of the GET, or never end. */
  readonly hasHead?: false
}

export interface RouteAnswer {
  readonly description: string
  /** The schema of the answer's body, by content type. Missing if the answer has no body. */
  readonly content?: Readonly<Record<string, TSchema>>
}

/** Describes an answer with a JSON body, for the OpenAPI document. */
export function json(description: string, schema: TSchema): RouteAnswer {
  return { description, content: { 'application/json': schema } }
}

/** Describes an answer with a text body, for the OpenAPI document. */
export function plainText(description: string, contentType = 'text/plain'): RouteAnswer {
  return { description, content: { [contentType]: Type.String() } }
}

/** Describes a body of server-sent events. `data` has the schema of each event's data, by the event's name. */
export function eventStream(data: Readonly<Record<string, TSchema>>): NonNullable<RouteAnswer['content']> {
  const contentSchema = Type.Object(data, { description: 'Data of each event, by its name' })
  return { 'text/event-stream': Type.String({ contentMediaType: 'text/event-stream', contentSchema }) }
}

export interface AddedRoute {
  readonly method: string
  readonly url: string
  readonly operation: Operation
}

/** What a file with routes gets instead of Fastify, so that no route can be added without its description. */
export type AddRoute = <Query extends TObject, Param extends string = never>(
  name: `${'GET' | 'POST' | 'PUT' | 'DELETE' | 'OPTIONS'} /${string}`,
  operation: Operation<Query, Param>,
  handler: (
    request: FastifyRequest<{ Querystring: Static<Query>; Params: Readonly<Record<Param, string>> }>,
    reply: FastifyReply,
  ) => unknown,
) => void

/** Returns the function that adds routes to `app`. `added` collects the routes for the OpenAPI document. */
export function routesOf(app: FastifyInstance, guard: RoleGuard, added: AddedRoute[]): AddRoute {
  return (name, operation, handler) => {
    const [method = '', url = ''] = name.split(' ')
    added.push({ method, url, operation })
    const { role, query, reader = 'store', hasHead = true } = operation
    app.route({
      method,
      url,
      schema: query === null ? {} : { querystring: query },
      config: { reader, role },
      onRequest: role === 'none' ? [] : guard.require(role),
      exposeHeadRoute: hasHead,
      handler: handler as RouteHandlerMethod,
    })
  }
}
