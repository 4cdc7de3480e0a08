// GET /openapi.json: every route of the main listener, from the schemas and descriptions next to the route.

import { STATUS_CODES } from 'node:http'
import { type TSchema, Type } from 'typebox'
import { webhooks } from './commands/webhooks.ts'
import { type Code, ProblemResponse, rowOf } from './http/problem.ts'
import {
  type AddedRoute,
  type AddRoute,
  answerHeaders,
  json,
  type Operation,
  requestHeaders,
  tags,
} from './http/route.ts'
import { NoQuery } from './http/schemas.ts'
import type { ApiContext } from './options.ts'

export const commonHeaders = ['raft-index', 'raft-term', 'raft-leader', 'Retry-After'] as const
export const commonProblems: readonly Code[] = [
  'invalid-parameter',
  'forbidden-host',
  'not-founded',
  'shutting-down',
  'internal-error',
]

export function addOpenApi(
  route: AddRoute,
  { version, answers }: Pick<ApiContext, 'version' | 'answers'>,
  routes: readonly AddedRoute[],
): void {
  let document: Buffer | null = null
  route(
    'GET /openapi.json',
    {
      id: 'openapi',
      role: 'none',
      tag: 'health',
      summary: 'Download this document',
      query: NoQuery,
      answers: { 200: json('OpenAPI 3.1', Type.Object({}, { additionalProperties: true })) },
      problems: ['too-many-streams'],
    },
    (_request, reply) => {
      document ??= Buffer.from(JSON.stringify(describe(version, routes)))
      return answers.send(reply, () => document)
    },
  )
}

function describe(version: string, routes: readonly AddedRoute[]): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const route of routes) {
    const path = pathTemplate(route.url)
    paths[path] = { ...paths[path], [route.method.toLowerCase()]: operationOf(route) }
  }
  const schemas: Record<string, object> = {}
  const document = {
    openapi: '3.1.0',
    info: {
      title: 'raft-sidecar',
      version,
      description:
        'A Raft node in a small process beside each instance of an application. Propose a command to any node, and every application gets all committed commands in order.',
      license: { name: 'MIT', identifier: 'MIT' },
    },
    servers: [{ url: '/', description: 'The sidecar that served this document' }],
    tags: Object.entries(tags).map(([name, description]) => ({ name, description })),
    // The empty object means that no token is needed, which is true on a node without tokens.
    security: [{}, { token: [] }],
    paths,
    webhooks,
    components: {
      securitySchemes: {
        token: {
          type: 'http',
          scheme: 'bearer',
          description:
            'A token of API_TOKENS_FILE, or API_TOKEN, which is an operator. `x-role` of each operation is the least role that may call it: read, application or operator. A node without tokens requires none.',
        },
      },
      headers: mapValues(answerHeaders, (description) => ({ description, schema: Type.String() })),
    },
  }
  // Schemas with a name move to the components.
  const whole = JSON.parse(JSON.stringify(document), (_key, value) => {
    if (typeof value?.$id !== 'string') return value
    const { $id, ...schema } = value
    schemas[$id] = schema
    return { $ref: `#/components/schemas/${$id}` }
  })
  return { ...whole, components: { ...whole.components, schemas } }
}

function operationOf({ url, operation }: AddedRoute): object {
  const { role } = operation
  const { id, tag, summary, description, query, params = {}, headers = [], body, problems = [] } = operation
  const { properties = {}, required = [] }: { properties?: object; required?: readonly string[] } = query ?? {}
  const parameters = [
    ...Object.entries(params).map(([name, about]) =>
      parameter('path', name === '*' ? restName(url) : name, about, true),
    ),
    ...Object.entries(properties).map(([name, schema]) => {
      const about = (schema as { readonly description?: string }).description ?? ''
      return parameter('query', name, about, required.includes(name), schema)
    }),
    ...headers.map((name) => parameter('header', name, requestHeaders[name], false)),
  ]
  const codes = [
    ...commonProblems,
    ...(role === 'none' ? [] : (['unauthorized'] as const)),
    ...(role === 'none' || role === 'read' ? [] : (['forbidden-role'] as const)),
    ...(headers.includes('raft-min-index') ? (['index-not-reached'] as const) : []),
    ...problems,
  ]
  return {
    operationId: id,
    tags: [tag],
    summary,
    description,
    'x-role': role,
    security: role === 'none' ? [] : [{}, { token: [role] }],
    parameters,
    ...(body === undefined ? {} : { requestBody: { content: contentOf(body) } }),
    responses: responsesOf(operation, codes),
  }
}

function parameter(
  place: string,
  name: string,
  description: string,
  required: boolean,
  schema: TSchema = Type.String(),
) {
  return { in: place, name, description, required, schema }
}

function responsesOf({ answers, answerHeaders = [] }: Operation, codes: readonly Code[]): object {
  const names = [...commonHeaders, ...answerHeaders]
  const headers = Object.fromEntries(names.map((name) => [name, { $ref: `#/components/headers/${name}` }]))
  const responses: Record<number, object> = mapValues(answers, ({ description, content = {} }) => {
    return { description, headers, content: contentOf(content) }
  })
  for (const status of new Set(codes.map((code) => rowOf(code)[0]))) {
    const rows = codes.filter((code) => rowOf(code)[0] === status).map((code) => [code, `${rowOf(code)[1]}.`] as const)
    const examples = rows.map(([code, detail]) => {
      const value: ProblemResponse = { type: 'about:blank', title: STATUS_CODES[status] ?? '', status, detail, code }
      return [code, { value }]
    })
    // A check that failed and a problem may have the same status.
    const { description = '', content = {} } = answers[status] ?? {}
    responses[status] = {
      description: [description, ...rows.map(([code, detail]) => `\`${code}\`: ${detail}`)].join(' ').trim(),
      headers,
      content: {
        ...contentOf(content),
        'application/problem+json': { schema: ProblemResponse, examples: Object.fromEntries(examples) },
      },
    }
  }
  return responses
}

function contentOf(content: Readonly<Record<string, TSchema>>): object {
  return mapValues(content, (schema) => ({ schema }))
}

function mapValues<T, U>(from: Readonly<Record<string, T>>, change: (value: T) => U): Record<string, U> {
  return Object.fromEntries(Object.entries(from).map(([name, value]) => [name, change(value)]))
}

/** `/v1/jobs/:queue` gives `/v1/jobs/{queue}`. */
export function pathTemplate(url: string): string {
  return url.replace('*', `{${restName(url)}}`).replace(/:(\w+)/g, '{$1}')
}

/** The name of the parameter that is the rest of the path. */
export function restName(url: string): string {
  return url.startsWith('/v1/kv/') ? 'key' : 'name'
}
