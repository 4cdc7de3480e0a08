// HTTP answers to the hooks of an application: parts of the contract in places where they do not belong, and damaged
// bytes.

import type { Random } from '../../../tools/random.ts'
import { mutated } from '../mutate.ts'

const statuses = [
  200, 200, 200, 200, 201, 202, 204, 301, 400, 401, 404, 405, 409, 409, 409, 413, 422, 422, 429, 500, 503, 599, 999,
]
const nested = (levels: number) => '['.repeat(levels) + ']'.repeat(levels)
const values = [
  'null',
  '1',
  '"a"',
  '1e400',
  '{"__proto__":{"a":1}}',
  '"\\ud800"',
  `"${'x'.repeat(5000)}"`,
  nested(590),
  nested(601),
  nested(9000),
]

/** `position`: the last command that was applied. */
const headers = (position: number): readonly string[] => [
  `raft-position: ${position}`,
  'retry-after: 0',
  'retry-after: -1',
  'retry-after: 99999999999999999999',
  'retry-after: Thu, 01 Jan 1970 00:00:00 GMT',
  'raft-position: 0',
  'raft-position: 99999999999999999999',
  'raft-position: 1, 2',
  'content-encoding: gzip',
  'transfer-encoding: chunked',
  'content-length: 5',
  'content-length: 99999999999',
  'location: http://127.0.0.1:1/',
  `x: ${'x'.repeat(20_000)}`,
]

export interface HostileAnswer {
  readonly status: number
  readonly body: Buffer
  /** The complete answer, when its headers are wrong or its bytes are damaged. Null when it is valid HTTP. */
  readonly bytes: Buffer | null
}

/** `indexes`: the commands of the request, if it has any. `position`: the last command that was applied. */
export function hostileAnswer(random: Random, indexes: readonly number[], position: number): HostileAnswer {
  const status = random.pick(statuses)
  const body = Buffer.from(bodyOf(random, indexes, position))
  if (random.chance(0.6)) return { status, body, bytes: null }
  const extra = headers(position).filter(() => random.chance(0.08))
  const head = [`HTTP/1.1 ${status} x`, `content-length: ${body.length}`, ...extra].join('\r\n')
  const bytes = Buffer.concat([Buffer.from(`${head}\r\n\r\n`), body])
  return { status, body, bytes: random.chance(0.5) ? mutated(random, bytes) : bytes }
}

function bodyOf(random: Random, indexes: readonly number[], position: number): string {
  const count = Math.max(indexes.length + random.pick([0, 0, 0, -1, 1]), 0)
  const index = random.pick([...indexes, position, 0, -1, 2 ** 53])
  return random.pick([
    '',
    random.pick(values),
    `{"results":[${Array.from({ length: count }, () => random.pick(values)).join(',')}]}`,
    `{"results":${random.pick(values)}}`,
    `{"position":${index}}`,
    `{"position":${random.pick(values)}}`,
    `{"position":${position},"machine":${random.pick(values)}}`,
    `{"position":${position},"machine":{"${random.pick(['version', 'digest', '__proto__'])}":${random.pick(values)}}}`,
    `{"index":${index},"reason":"no"}`,
    `{"index":${index},"reason":${random.pick(values)}}`,
  ])
}
