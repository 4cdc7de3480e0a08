import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { test } from 'node:test'
import type { ApplyOutcome } from '../../../src/server/delivery/hooks.ts'
import { maxRetryAfterMs } from '../../../src/server/delivery/http/answers.ts'
import { Webhook, type WebhookOptions } from '../../../src/server/delivery/http/webhook.ts'
import { maxJsonDepth } from '../../../src/server/json/json.ts'
import { FakeClock, jsonEntry, someUnixMs } from '../../tools/delivery/fixtures.ts'
import { realClock, startServer, type TestServer } from '../../tools/delivery/test-server.ts'
import { entryFields, type GivenFields } from '../../tools/entries.ts'

type Answer = (response: ServerResponse) => void
type Outcome = { readonly type: string; readonly kind?: string; readonly [field: string]: unknown }

const batch = [jsonEntry(41, { a: 1 }), jsonEntry(43, { a: 2 })]

interface Received {
  readonly method: string | undefined
  readonly url: string | undefined
  readonly type: string | undefined
  readonly traceparent?: string
  readonly body: string
}

async function withApp(
  answer: Answer,
  run: (webhook: Webhook, received: readonly Received[], server: TestServer) => Promise<void>,
  options: Partial<WebhookOptions> = {},
): Promise<void> {
  const received: Received[] = []
  const server = await startServer((request, body, response) => {
    const { 'content-type': type, traceparent } = request.headers
    const traced = typeof traceparent === 'string' ? { traceparent } : {}
    received.push({ method: request.method, url: request.url, type, ...traced, body: body.toString() })
    answer(response)
  })
  const webhook = new Webhook({ url: server.url, cluster: 'orders', node: 'n1', clock: realClock, ...options })
  try {
    await run(webhook, received, server)
  } finally {
    await webhook.close()
    await server.stop()
  }
}

const reply =
  (status: number, body: unknown = '', headers: Record<string, string> = {}): Answer =>
  (response) => {
    response.writeHead(status, headers).end(typeof body === 'string' ? body : JSON.stringify(body))
  }

const results = (first: string) => `{"results":[${first},null]}`
const nested = (levels: number) => '['.repeat(levels) + ']'.repeat(levels)

const retry = (retryAfterMs: number | null = null) => ({ type: 'failed', kind: 'unavailable', retryAfterMs })
const malformed = { type: 'failed', kind: 'malformed', retryAfterMs: null }
const misconfigured = { type: 'failed', kind: 'misconfigured', retryAfterMs: 30_000 }
const dateIn = (ms: number) => new Date(someUnixMs + ms).toUTCString()

const table: readonly [name: string, answer: Answer, outcome: Outcome][] = [
  ['200 with results', reply(200, { results: [1, { b: null }] }), { type: 'applied', results: ['1', '{"b":null}'] }],
  [
    '200 with results and another property',
    reply(200, { results: [1, 2], tookMs: 3 }),
    { type: 'applied', results: ['1', '2'] },
  ],
  [
    '200 with numbers that a parser would change',
    reply(200, '{"results":[12345678901234567890, {"price": 1.10, "most":1e400}]}'),
    { type: 'applied', results: ['12345678901234567890', '{"price": 1.10, "most":1e400}'] },
  ],
  ['200 with a result that is not a number in JSON', reply(200, '{"results":[1,NaN]}'), malformed],
  ['200 with an empty body', reply(200), { type: 'applied', results: ['null', 'null'] }],
  ['204', reply(204), { type: 'applied', results: ['null', 'null'] }],
  ['201 with results', reply(201, { results: [1, 2] }), { type: 'applied', results: ['1', '2'] }],
  ['200 with too few results', reply(200, { results: [1] }), malformed],
  ['200 with too many results', reply(200, { results: [1, 2, 3] }), malformed],
  ['200 with results that are not an array', reply(200, { results: { length: 2 } }), malformed],
  ['200 without results', reply(200, {}), malformed],
  ['200 with a bare array', reply(200, [1, 2]), malformed],
  ['200 with null', reply(200, 'null'), malformed],
  ['200 with a body that is not JSON', reply(200, '<html>It works!</html>'), malformed],
  ['200 with a blank body', reply(200, ' '), malformed],
  ['200 with a result that is nested too deeply', reply(200, results(nested(5000))), malformed],
  [
    '200 with a result that contains the most deeply nested command',
    reply(200, results(`{"taken":${nested(maxJsonDepth)}}`)),
    { type: 'applied', results: [`{"taken":${nested(maxJsonDepth)}}`, 'null'] },
  ],
  ['202 with an empty body', reply(202), malformed],
  ['409 with a position', reply(409, { position: 7 }), { type: 'elsewhere', position: 7 }],
  ['409 with position 0', reply(409, { position: 0 }), { type: 'elsewhere', position: 0 }],
  ['409 without position', reply(409, {}), malformed],
  ['409 with an empty body', reply(409), malformed],
  ['409 with a negative position', reply(409, { position: -1 }), malformed],
  ['409 with a fractional position', reply(409, { position: 1.5 }), malformed],
  ['409 with a position that is a string', reply(409, { position: '7' }), malformed],
  ['429', reply(429), { ...retry(), cause: 'general', isRunning: true }],
  [
    '429 with Retry-After in seconds',
    reply(429, '', { 'retry-after': '7' }),
    { ...retry(7000), cause: 'general', isRunning: true },
  ],
  ['503 with Retry-After: 0', reply(503, 'busy', { 'retry-after': ' 0 ' }), retry(100)],
  ['503 with a date in Retry-After', reply(503, '', { 'retry-after': dateIn(4877) }), retry(4877)],
  ['503 with a past date in Retry-After', reply(503, '', { 'retry-after': dateIn(-60_000) }), retry(100)],
  ['503 with Retry-After of a year', reply(503, '', { 'retry-after': '31536000' }), retry(maxRetryAfterMs)],
  ['503 with an invalid Retry-After', reply(503, '', { 'retry-after': 'soon' }), retry()],
  ['500', reply(500, 'oops'), retry()],
  ['502', reply(502), retry()],
  ['504', reply(504), { ...retry(), cause: 'timeout' }],
  ['599', reply(599), retry()],
  ['408', reply(408), retry()],
  ['425', reply(425), retry()],
  [
    '422 with the index of a command in the batch',
    reply(422, { index: 43, reason: 'no such account' }),
    { type: 'rejected', index: 43, reason: '"no such account"' },
  ],
  ['422 without a reason', reply(422, { index: 41 }), { type: 'rejected', index: 41, reason: 'no reason given' }],
  ['422 with an index between two commands of the batch', reply(422, { index: 42, reason: 'x' }), malformed],
  ['422 with an index outside the batch', reply(422, { index: 40, reason: 'x' }), malformed],
  ['422 with the validation error of a web framework', reply(422, { detail: [{ msg: 'field required' }] }), malformed],
  ['422 with a reason that is not a string', reply(422, { index: 41, reason: {} }), malformed],
  ['301', reply(301, '', { location: '/elsewhere' }), misconfigured],
  ['302 to a login', reply(302, '', { location: '/login' }), misconfigured],
  ['304', reply(304), misconfigured],
  ['307', reply(307, '', { location: '/' }), misconfigured],
  ['404', reply(404), { ...misconfigured, retryAfterMs: null }],
  ...[401, 403, 405, 410, 415, 431].map((status): [string, Answer, Outcome] => [
    `${status}`,
    reply(status),
    misconfigured,
  ]),
  // Another command may get another answer.
  ...[400, 406, 413, 418, 451].map((status): [string, Answer, Outcome] => [`${status}`, reply(status), malformed]),
  ['a connection reset', (response) => response.socket?.resetAndDestroy(), retry()],
  ['a closed connection', (response) => response.socket?.destroy(), retry()],
  [
    'a truncated body',
    (response) => {
      response.writeHead(200, { 'content-length': '100' })
      response.write('{"results":[1,2]', () => response.socket?.destroy())
    },
    retry(),
  ],
]

function assertOutcome(outcome: ApplyOutcome, expected: object): void {
  if ('reason' in outcome) {
    assert.ok(outcome.reason.length > 10 || 'index' in outcome, outcome.reason)
    assert.doesNotMatch(outcome.reason, /\n/)
  }
  const seen = {
    ...outcome,
    load: undefined,
    http: undefined,
    ...('reason' in outcome && !('reason' in expected) && { reason: undefined }),
  }
  assert.deepEqual(JSON.parse(JSON.stringify(seen)), expected)
}

for (const [name, answer, expected] of table) {
  test(`the outcome of a batch is "${expected.kind ?? expected.type}" after ${name}`, async () => {
    await withApp(answer, async (webhook) => {
      assertOutcome(await webhook.apply(40, batch), expected)
    })
  })
}

/** The record is only the payload, so that its header cannot hide an estimate of the request size that is too low. */
function commandOf(given: GivenFields & { readonly index: number }) {
  const fields = entryFields({ term: 3, timestampMs: someUnixMs, ...given })
  return { ...fields, record: fields.payload }
}

test('requests stay below the size that the application has refused, until it takes a larger one', async () => {
  let status = 413
  await withApp(
    (response) => reply(status)(response),
    async (webhook) => {
      const ofSize = async (length: number) => (await webhook.apply(0, [jsonEntry(1, 'x'.repeat(length))])).load ?? 0
      assert.equal(await ofSize(100_000), 1)
      status = 204
      const half = await ofSize(50_000)
      assert.ok(half > 0.49 && half < 0.51, `${half}`)
      await ofSize(110_000)
      assert.ok((await ofSize(50_000)) < 0.4)
    },
  )
})

test('the load of an answer counts its bytes, not its characters', async () => {
  await withApp(
    reply(200, results(`"${'€'.repeat(1000)}"`)),
    async (webhook) => assert.ok(((await webhook.apply(40, batch)).load ?? 0) >= 0.5),
    { maxResponseBytes: 6000 },
  )
})

test('a request that times out can be retried', async () => {
  // The time passes only after the request has arrived. Without a connection, the cause would be another.
  const clock = new FakeClock()
  await withApp(
    () => void clock.advance(30_000),
    async (webhook) => {
      const outcome = await webhook.apply(40, batch)
      assertOutcome(outcome, { ...retry(), cause: 'timeout' })
      assert.match(JSON.stringify(outcome), /no complete answer within 30000 ms/)
    },
    { clock },
  )
})

test('the time-out applies to the whole answer, not to each part of it', async () => {
  const clock = new FakeClock()
  await withApp(
    (response) => {
      response.writeHead(200)
      const timer = setInterval(() => response.write(' ', () => void clock.advance(3000)), 10)
      response.on('close', () => clearInterval(timer))
    },
    async (webhook) => {
      assertOutcome(await webhook.apply(40, batch), { ...retry(), cause: 'timeout' })
    },
    { clock },
  )
})

for (const [status, kind] of [
  [200, 'malformed'],
  [409, 'malformed'],
  [500, 'unavailable'],
  [404, 'misconfigured'],
] as const) {
  test(`a ${status} answer with a body that is too long is ${kind}`, async () => {
    await withApp(
      reply(status, { results: [1, 2], position: 1, more: 'x'.repeat(5000) }),
      async (webhook) => {
        const outcome = await webhook.apply(40, batch)
        assert.equal('kind' in outcome && outcome.kind, kind)
        assert.match(JSON.stringify(outcome), /too long/)
        // The next request gets a new connection.
        assert.equal((await webhook.apply(40, batch)).type, 'failed')
      },
      { maxResponseBytes: 1000 },
    )
  })
}

test('a request whose connection is refused is retried after a second, because the application is probably starting', async () => {
  const server = await startServer(() => {})
  await server.stop()
  const webhook = new Webhook({ url: server.url, cluster: 'c', node: 'n1', clock: realClock })
  const outcome = await webhook.apply(40, batch)
  assertOutcome(outcome, { ...retry(1000), cause: 'refused' })
  assert.match(JSON.stringify(outcome), /ECONNREFUSED/)
  await assert.rejects(webhook.position(), /ECONNREFUSED/)
  await webhook.close()
})

test('a JSON command reaches the application byte for byte as it was proposed', async () => {
  const odd = '{ "a":1e400,"a" : -0.0, "\\u00fc":12345678901234567890 ,"ü":["\\/"]}\n'
  await withApp(reply(204), async (webhook, received) => {
    await webhook.apply(40, [
      commandOf({ index: 41, payload: odd }),
      commandOf({ index: 44, kind: 'bytes', payload: Uint8Array.of(0, 255, 254) }),
    ])
    assert.deepEqual(received, [
      {
        method: 'POST',
        url: '/apply',
        type: 'application/json',
        body:
          '{"cluster":"orders","node":"n1","after":40,"commands":[' +
          `{"index":41,"term":3,"timestamp":"2026-11-23T05:00:00.123Z","command":${odd}},` +
          '{"index":44,"term":3,"timestamp":"2026-11-23T05:00:00.123Z","bytes":"AP/+"}]}',
      },
    ])
  })
})

test('a command reaches the application with its idempotency key and its trace context, if it has them', async () => {
  const key = `"\\${'k'.repeat(253)}`
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  const stamp = '"term":3,"timestamp":"2026-11-23T05:00:00.123Z"'
  await withApp(reply(204), async (webhook, received) => {
    await webhook.apply(40, [
      commandOf({ index: 41, payload: '1', key }),
      commandOf({ index: 42, kind: 'bytes', payload: 'x', traceparent }),
      commandOf({ index: 43, payload: ' [2]', key: 'k', traceparent }),
      commandOf({ index: 44, payload: '3' }),
    ])
    assert.equal(
      received[0]?.body,
      '{"cluster":"orders","node":"n1","after":40,"commands":[' +
        `{"index":41,${stamp},"key":${JSON.stringify(key)},"command":1},` +
        `{"index":42,${stamp},"traceparent":"${traceparent}","bytes":"eA=="},` +
        `{"index":43,${stamp},"key":"k","traceparent":"${traceparent}","command": [2]},` +
        `{"index":44,${stamp},"command":3}]}`,
    )
    assert.equal(received[0]?.traceparent, undefined)
  })
})

test('keys and trace contexts of any length fit into the request', async () => {
  const worst = { key: '"'.repeat(255), traceparent: '\\'.repeat(255) }
  await withApp(reply(204), async (webhook, received) => {
    await webhook.apply(
      40,
      Array.from({ length: 100 }, (_, i) => commandOf({ index: 41 + i, payload: '0', ...worst })),
    )
    const body = JSON.parse(received[0]?.body ?? '')
    assert.equal(body.commands.length, 100)
    assert.equal(body.commands[99].key, worst.key)
    assert.equal(body.commands[99].traceparent, worst.traceparent)
  })
})

const traceOf = (id: string) => `00-${id.repeat(32)}-b7ad6b7169203331-01`
for (const [name, traces, expected] of [
  ['a single command', ['a'], traceOf('a')],
  ['commands of one trace', ['a', 'a', 'a'], traceOf('a')],
  ['commands of two traces', ['a', 'a', 'b'], undefined],
  ['two commands of which the second has no trace', ['a', null], undefined],
  ['two commands of which the first has no trace', [null, 'a'], undefined],
  ['a command without a trace', [null], undefined],
] as const) {
  test(`the request for ${name} ${expected === undefined ? 'has no trace context' : 'has the trace context of the first command'}`, async () => {
    await withApp(reply(204), async (webhook, received) => {
      const commands = traces.map((id, i) =>
        commandOf({ index: 41 + i, payload: '1', traceparent: id === null ? null : traceOf(id) }),
      )
      await webhook.apply(40, commands)
      assert.equal(received[0]?.traceparent, expected)
    })
  })
}

test('names and numbers of any length fit into the request', async () => {
  const most = Number.MAX_SAFE_INTEGER
  const cluster = '"ü\u2028'.repeat(100)
  await withApp(
    reply(204),
    async (webhook, received) => {
      const commands = [0, 1, 2, 3].map((i) =>
        commandOf({ term: most, index: most - 3 + i, kind: 'bytes', payload: 'x'.repeat(i) }),
      )
      await webhook.apply(most - 4, commands)
      const body = JSON.parse(received[0]?.body ?? '')
      assert.equal(body.cluster, cluster)
      assert.equal(body.commands[3].index, most)
      assert.equal(Buffer.from(body.commands[3].bytes, 'base64').toString(), 'xxx')
    },
    { cluster },
  )
})

for (const [path, hook] of [
  ['', '/apply'],
  ['/', '/apply'],
  ['/raft', '/raft/apply'],
  ['/a/b/', '/a/b/apply'],
] as const) {
  test(`APP_URL with the path "${path}" leads to ${hook}`, async () => {
    const urls: (string | undefined)[] = []
    const server = await startServer((request, _body, response) => {
      urls.push(request.url)
      response.writeHead(204).end()
    })
    const webhook = new Webhook({ url: `${server.url}${path}`, cluster: 'c', node: 'n1', clock: realClock })
    await webhook.apply(40, batch)
    assert.deepEqual(urls, [hook])
    await webhook.close()
    await server.stop()
  })
}

function meaningOf(position: number | RegExp): string {
  return position instanceof RegExp ? 'is an error' : `gives the position ${position}`
}

const positions: readonly [name: string, answer: Answer, position: number | RegExp][] = [
  ['200 with a position', reply(200, { position: 12 }), 12],
  ['200 with 0', reply(200, { position: 0 }), 0],
  ['200 with 1', reply(200, { position: 1 }), /never a command, .*: set its position/],
  ['200 without position', reply(200, {}), /: answer 200 \{"position":N\}/],
  ['200 with a body that is not JSON', reply(200, 'OK'), /: answer 200 \{"position":N\}/],
  ['200 with a negative position', reply(200, { position: -1 }), /: answer 200 \{"position":N\}/],
  ['204', reply(204), /answered 204 .*: answer 200/],
  ['401', reply(401), /answered 401 .*, so it denies access: exempt the route from logins/],
  ['500', reply(500), /answered 500 when asked for its position$/],
  ['302', reply(302, '', { location: '/' }), /answered 302 .* redirects are not followed/],
  ['by a connection reset', (response) => response.socket?.resetAndDestroy(), /got no answer/],
]

for (const [name, answer, position] of positions) {
  test(`the answer ${name} to GET /position ${meaningOf(position)}`, async () => {
    await withApp(answer, async (webhook, received) => {
      if (position instanceof RegExp) await assert.rejects(webhook.position(), position)
      else assert.equal(await webhook.position(), position)
      assert.equal(received[0]?.method, 'GET')
      assert.equal(received[0]?.url, '/position')
    })
  })
}

test('batches share one connection', async () => {
  await withApp(reply(204), async (webhook, received, server) => {
    await webhook.position().catch(() => null)
    for (let i = 0; i < 20; i++) await webhook.apply(40, batch)
    assert.equal(received.length, 21)
    assert.equal(server.connections, 1)
  })
})

test('closing ends a request in flight, and its commands count as not acknowledged', async () => {
  await withApp(
    () => {},
    async (webhook, received) => {
      const outcome = webhook.apply(40, batch)
      while (received.length === 0) await new Promise((resolve) => setImmediate(resolve))
      await webhook.close()
      assertOutcome(await outcome, retry())
      assert.equal((await webhook.apply(40, batch)).type, 'failed')
    },
  )
})
