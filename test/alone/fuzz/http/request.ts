// Requests for every route of the OpenAPI document, so that a new route is covered without a change here.

import type { Random } from '../../../tools/random.ts'
import { mutated } from '../mutate.ts'
import { storeRequest } from './store-request.ts'

/** `METHOD /path` of every route in an OpenAPI document. */
export function routesOf({ paths }: { readonly paths: Readonly<Record<string, object>> }): readonly string[] {
  return Object.entries(paths).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
  )
}

const methods = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS', 'PATCH']
const keys = [
  'a',
  'a/b',
  '%00',
  '%ff',
  '%E2%82%AC',
  '..%2f..',
  'x'.repeat(1025),
  '%',
  '?',
  '',
  '__proto__',
  '9007199254740993',
]
const numbers = [
  '0',
  '1',
  '41',
  '-1',
  '1e9',
  '9007199254740991',
  '9007199254740993',
  '18446744073709551616',
  '0x10',
  '',
  '1.5',
]
const nested = (levels: number) => '['.repeat(levels) + ']'.repeat(levels)

const parameters: Readonly<Record<string, readonly string[]>> = {
  timeout: ['100ms', '1s', '60s', '61s', '1', 'ms', '-1s'],
  wait: ['applied', 'committed', '0s', 'never'],
  after: [...numbers, 'a', '%00'],
  limit: ['1', '100', '1000', ...numbers],
  prefix: keys,
  consistency: ['local', 'linearizable', 'strong'],
  mode: ['lease', 'read-index', ''],
  session: keys,
  label: keys,
  pings: ['true', '1'],
  slots: numbers,
  verbose: ['', '1'],
  unknown: ['1'],
}

const headers: Readonly<Record<string, readonly string[]>> = {
  authorization: ['Bearer x', 'Basic x'],
  'content-encoding': ['gzip', 'identity'],
  expect: ['100-continue', 'x'],
  'idempotency-key': ['a', 'b', 'k'.repeat(255), 'k'.repeat(256), '', 'ü'],
  'if-match': ['"0"', '"1"', '"41"', '41', '*', `"${'9'.repeat(30)}"`],
  'if-none-match': ['*', '"1"', 'W/"1"'],
  'last-event-id': numbers,
  origin: ['http://localhost', 'http://evil.example', 'null'],
  'sec-fetch-site': ['same-origin', 'cross-site'],
  traceparent: ['00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01', '00-0-0-0', ''],
}

/** Headers that can end or break the connection, or keep it waiting. */
const lastHeaders: typeof headers = {
  accept: ['text/event-stream'],
  connection: ['close', 'keep-alive', 'upgrade'],
  'content-length': numbers,
  'raft-min-index': numbers,
  'transfer-encoding': ['chunked', 'gzip', 'chunked, chunked'],
  upgrade: ['websocket', 'h2c'],
  x: ['x'.repeat(17_000)],
}

const contentTypes = [
  'application/json',
  'application/json',
  'application/octet-stream',
  'application/x-ndjson',
  'text/plain',
]

const values = [
  '1',
  '"a"',
  'null',
  '1e400',
  '12345678901234567890',
  '{"a":{"a":1},"a":2}',
  '"\\ud800"',
  nested(3),
  nested(500),
  nested(501),
]

/** The last request on a connection may break it or keep it waiting. Earlier ones would only hide those that follow. */
export function requestBytes(random: Random, routes: readonly string[], session: string, isLast: boolean): Buffer {
  if (!isLast && random.chance(0.5)) return storeRequest(random, session)
  // The other routes answer slowly, or with an endless stream.
  const quickRoutes = routes.filter((route) => !/\/(events|snapshot|work)$|^POST \/v1\/(sessions$|locks)/.test(route))
  const [method = '', route = ''] = random.pick(isLast ? routes : quickRoutes).split(' ')
  const path = route.replace('{key}', () => random.pick(keys)).replace(/\{\w+\}/g, () => random.pick(numbers))
  const query = some(random, parameters, 0.03).map(([name, value]) => `${name}=${value}`)
  const isKeyed = route === '/v1/commands/batch' && random.chance(0.5)
  if (isKeyed) query.push('lines=keyed')
  const body = bodyOf(random, isKeyed)
  const type = `content-type: ${isKeyed ? 'application/x-ndjson' : random.pick(contentTypes)}`
  const fields = [...some(random, headers, 0.04), ...(isLast ? some(random, lastHeaders, 0.1) : [])]
  const line = `${random.chance(0.9) ? method : random.pick(methods)} ${path}${query.length > 0 ? '?' : ''}${query.join('&')} HTTP/1.1`
  const isChunked = random.chance(0.1)
  const length = isChunked ? 'transfer-encoding: chunked' : `content-length: ${body.length}`
  const head = Buffer.from(
    `${[line, 'host: localhost', type, ...fields.map(([name, value]) => `${name}: ${value}`), length].join('\r\n')}\r\n\r\n`,
  )
  const chunks =
    isChunked && body.length > 0
      ? [`${body.length.toString(16)}\r\n`, body, '\r\n0\r\n\r\n']
      : isChunked
        ? ['0\r\n\r\n']
        : [body]
  const request = Buffer.concat([head, ...chunks.map((chunk) => Buffer.from(chunk as string))])
  return isLast && random.chance(0.5) ? mutated(random, request) : request
}

function some(random: Random, pool: Readonly<Record<string, readonly string[]>>, chance: number): [string, string][] {
  return Object.entries(pool).flatMap(([name, choices]) =>
    random.chance(chance) ? [[name, random.pick(choices)] as [string, string]] : [],
  )
}

function bodyOf(random: Random, isKeyed: boolean): Buffer {
  if (random.chance(0.3)) return Buffer.alloc(0)
  const field = (name: string) => (isKeyed ? `${random.pick(['', ...(headers[name] ?? [])])}\t` : '')
  const line = () => field('idempotency-key') + field('traceparent') + command(random)
  const lines = Array.from({ length: random.pick([1, 1, 1, 1, 1, 5, 50]) }, line)
  const body = Buffer.from(lines.join('\n'))
  return random.chance(0.2) ? mutated(random, body) : body
}

function command(random: Random): string {
  const value = random.pick(values)
  const key = JSON.stringify(random.pick(keys))
  return random.pick([
    value,
    `{"op":"set","key":${key},"value":${value}}`,
    `{"op":"set","key":${key},"value":${value},"ifModifiedIndex":${random.pick(numbers) || 0}}`,
    `{"op":"delete","key":${key}}`,
    `{"to":${key}}`,
    '{}',
  ])
}
