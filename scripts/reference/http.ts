// docs/reference/http.md: every route, from the same schemas and descriptions as /openapi.json.

import Fastify from 'fastify'
import { addChannel } from '../../src/server/api/channel/upgrade.ts'
import { ProblemResponse } from '../../src/server/api/http/problem.ts'
import { proposalProblems } from '../../src/server/api/http/proposal-headers.ts'
import { type AddRoute, answerHeaders, type Operation, requestHeaders } from '../../src/server/api/http/route.ts'
import { addOpenApi, commonHeaders, commonProblems, pathTemplate, restName } from '../../src/server/api/openapi.ts'
import type { ApiContext } from '../../src/server/api/options.ts'
import { routes as addRoutes } from '../../src/server/api/server.ts'
import { code, link, page, table } from './markdown.ts'
import { prose, type Schema, Shapes } from './shapes.ts'

interface Route extends Operation {
  /** Such as `GET /v1/kv/{key}`. */
  readonly title: string
  readonly url: string
}

type Parameter = readonly [name: string, schema: Schema]

const subjects: Readonly<Record<Exclude<Operation['tag'], 'hooks'>, string>> = {
  commands: 'Commands and their delivery',
  kv: 'Keys and transactions',
  jobs: 'Jobs and queues',
  schedules: 'Schedules',
  sessions: 'Sessions and locks',
  application: 'Instances that differ',
  cluster: 'The cluster',
  health: 'Health checks',
}

/** A parameter that this many routes share is described only once. */
const minCommonUses = 7

const writeErrors = 'Errors of a write'

/** The schema of a query has only strings, which the routes parse. These names say what the strings hold. */
const integerParameters = new Set([
  'attempts',
  'limit',
  'maxPriority',
  'minPriority',
  'number',
  'offset',
  'priority',
  'queueLimit',
  'slots',
  'version',
])
const durationParameters = new Set(['timeout', 'wait'])

export function httpPage(): string {
  const routes = readRoutes()
  const shapes = new Shapes([routes, ProblemResponse])
  const common = commonParameters(routes)
  const groups = Object.entries(subjects).map(([tag, name]) => ({ name, own: routes.filter((one) => one.tag === tag) }))
  const headerRow = ([name, about]: readonly [string, string]) => [code(name), prose(about)]
  return page(
    'HTTP routes',
    'the routes in `src/server/api/`',
    'Begin with [the guide to the HTTP API](../clients/http-api.md). `GET /openapi.json` has the exact schemas, and also the fields that only the BullMQ backend needs. For the requests that a node sends to your application, see [the protocol](../webhooks/protocol.md).',
    [...groups.map(({ name }) => name), 'Common parameters and headers', writeErrors, 'Shared objects']
      .map((name) => `- ${link(name)}`)
      .join('\n'),
    'The base URL is `http://127.0.0.1:4001`, unless you change `API_LISTEN`. Bodies are JSON, unless another content type is named. A `?` marks an optional parameter or field. The role is the lowest that a [token](../operate/security.md) needs: `read`, `application` or `operator`.',
    'Write a duration as `500ms`, `30s`, `1h30m` or `7d`, and a time in ISO 8601 with its zone. An unknown parameter is an error. `application/jsonl` works wherever `application/x-ndjson` does.',
    `The body of an [error](errors.md) is a ${link('Problem')}, with the type \`application/problem+json\`. Besides its own errors, a route can answer ${codes(commonProblems)}, or refuse the token.`,
    ...groups.flatMap(({ name, own }) => [
      `## ${name}`,
      table(
        ['Route', 'Purpose'],
        own.map(({ title, summary }) => [link(code(title)), prose(summary)]),
      ),
      ...own.flatMap((route) =>
        section(route, { shapes, common, firstAlike: own.find((one) => isAlike(one, route)) ?? route }),
      ),
    ]),
    '## Common parameters and headers',
    'Each route names those that it takes. All of them are optional, except in the path.',
    table(
      ['Parameter', 'Values', 'Meaning'],
      [...common.values()].map(([name, schema]) => [code(name), shapes.typeOf(schema), prose(schema.description)]),
    ),
    table(['Request header', 'Meaning'], Object.entries(requestHeaders).map(headerRow)),
    `Any response can have ${codes(commonHeaders)}.`,
    table(['Response header', 'Meaning'], Object.entries(answerHeaders).map(headerRow)),
    `## ${writeErrors}`,
    `A route that links here can answer ${codes(proposalProblems)}.`,
    '## Shared objects',
    ...[...shapes.shared]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([name, { $id: _, ...schema }]) => [
        `### ${name}`,
        prose(schema.description),
        shapes.fieldsOf(schema, link(name)).join('\n'),
      ]),
  )
}

function readRoutes(): readonly Route[] {
  const routes: Route[] = []
  const collect: AddRoute = (name, operation) => {
    const [method, url = ''] = name.split(' ')
    routes.push({ ...operation, url, title: `${method} ${pathTemplate(url)}` })
  }
  // No handler runs, so the routes need no node.
  const context = {} as ApiContext
  for (const add of addRoutes) add(collect, context)
  addChannel(collect, context, Fastify())
  addOpenApi(collect, context, [])
  return routes
}

function parametersOf({ query, tag }: Route): readonly Parameter[] {
  return Object.entries<Schema>(query?.properties ?? {}).map(([name, schema]) => {
    const isLogIndex = (name === 'after' || name === 'before') && tag === 'commands'
    if (isLogIndex || integerParameters.has(name)) return [name, { ...schema, type: 'integer' }]
    return [name, durationParameters.has(name) ? { ...schema, type: 'duration' } : schema]
  })
}

function pathParametersOf({ params = {}, url }: Route): readonly Parameter[] {
  return Object.entries(params).map(([name, description]) => [
    name === '*' ? restName(url) : name,
    { type: 'string', description },
  ])
}

/** Whether two routes differ only in their titles and summaries, as the health checks of the roles do. */
function isAlike(a: Route, b: Route): boolean {
  const details = ({ description, role, params, query, headers, body, answers, answerHeaders, problems }: Route) =>
    JSON.stringify([description, role, params, query, headers, body, answers, answerHeaders, problems])
  return details(a) === details(b)
}

/** By their JSON, because two routes may give one name different meanings. */
function commonParameters(routes: readonly Route[]): ReadonlyMap<string, Parameter> {
  const all = routes
    .flatMap((route) => [...pathParametersOf(route), ...parametersOf(route)])
    .map((parameter) => [JSON.stringify(parameter), parameter] as const)
  return new Map(all.filter(([key]) => all.filter(([other]) => other === key).length >= minCommonUses))
}

function section(
  route: Route,
  context: { readonly shapes: Shapes; readonly common: ReadonlyMap<string, Parameter>; readonly firstAlike: Route },
): readonly string[] {
  const { shapes, common, firstAlike } = context
  const { title, role, headers = [], body, answers, answerHeaders = [], problems = [] } = route
  const place = link(code(title))
  const { required = [] }: Schema = route.query ?? {}
  const isCommon = (one: Parameter) => common.has(JSON.stringify(one)) && !required.includes(one[0])
  const properties = Object.fromEntries(parametersOf(route).filter((one) => !isCommon(one)))
  const commonNames = [
    ...[...pathParametersOf(route), ...parametersOf(route)].filter(isCommon).map(([name]) => name),
    ...headers,
  ]
  const parameters = [
    ...pathParametersOf(route)
      .filter((one) => !isCommon(one))
      .map(([name, { description }]) => `- ${code(name)} (in the path): ${prose(description)}`),
    ...shapes.fieldsOf({ properties, required }, `the query of ${place}`),
    ...(commonNames.length > 0 ? [`- [Common](#common-parameters-and-headers): ${codes(commonNames)}`] : []),
  ]
  const head = [
    `### ${code(title)}`,
    `${prose(route.summary)} ${role === 'none' ? 'It needs no token.' : `Role: ${code(role)}.`}`,
  ]
  const request = parameters.length > 0 ? ['**Parameters**', parameters.join('\n')] : []
  if (firstAlike !== route) return [...head, ...request, `The rest is as in ${link(code(firstAlike.title))}.`]
  return [
    ...head,
    prose(route.description),
    ...request,
    ...(body ? ['**Body**', content(body, shapes, `the body of ${place}`)] : []),
    ...Object.entries(answers).flatMap(([status, answer]) => [
      `**Response ${status}:** ${prose(answer.description)}`,
      content(answer.content ?? {}, shapes, `the response of ${place}`),
    ]),
    answerHeaders.length > 0 ? `**Response headers:** ${codes(answerHeaders)}` : '',
    problems.length > 0 ? `**Errors:** ${errors(problems)}` : '',
  ]
}

function errors(problems: readonly string[]): string {
  const ofWrite: readonly string[] = proposalProblems
  if (!ofWrite.every((one) => problems.includes(one))) return codes(problems)
  return [link(writeErrors), codes(problems.filter((one) => !ofWrite.includes(one)))].filter(Boolean).join(', ')
}

function content(byType: Readonly<Record<string, Schema>>, shapes: Shapes, place: string): string {
  const lines = Object.entries(byType).flatMap(([contentType, schema], _, all) => {
    const [type, fields] = [shapes.typeOf(schema), shapes.fieldsOf(schema, place)]
    const about = prose(schema.description ?? schema.contentSchema?.description)
    const isOnlyJson = all.length === 1 && contentType === 'application/json'
    if (isOnlyJson && type === 'object' && about === '') return fields
    const label = contentType === 'application/json' ? `${code(contentType)} (${type})` : code(contentType)
    const head = isOnlyJson ? type : label
    return [`- ${head}${about && `: ${about}`}`, ...fields.map((line) => `  ${line}`)]
  })
  return lines.join('\n')
}

function codes(names: readonly string[]): string {
  return [...new Set(names)].map(code).join(', ')
}
