// The snapshot hooks of an application: what its answers mean, what it receives, and when a request times out.
// The clock is fake, and the sockets are real.

import assert from 'node:assert/strict'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { collect, FakeClock, jsonEntry, someUnixMs } from '../../tools/delivery/fixtures.ts'
import { startServer, startStreamServer, type TestServer } from '../../tools/delivery/test-server.ts'

type Answer = (response: ServerResponse, request: IncomingMessage) => void
type Outcome = { readonly type: string; readonly kind?: string; readonly [field: string]: unknown }

const timeoutMs = 1000

interface Subject {
  readonly webhook: Webhook
  readonly clock: FakeClock
  readonly server: TestServer
}

function webhookAt(url: string, clock: FakeClock): Webhook {
  return new Webhook({
    url: `${url}/raft`,
    cluster: 'orders',
    node: 'n1',
    clock: { after: clock.after, monotonicMs: clock.monotonicMs, unixMs: () => someUnixMs },
    timeoutMs,
  })
}

/** `whole`: the application answers after it has read the whole request. `at once`: it may answer earlier. */
async function withApp(when: 'at once' | 'whole', answer: Answer, run: (subject: Subject) => Promise<void>) {
  const server = await (when === 'whole'
    ? startServer((request, _body, response) => answer(response, request))
    : startStreamServer((request, response) => answer(response, request)))
  const clock = new FakeClock()
  const webhook = webhookAt(server.url, clock)
  try {
    await run({ webhook, clock, server })
  } finally {
    await webhook.close()
    await server.stop()
    assert.deepEqual(clock.dueInMs, [])
  }
}

const reply =
  (status: number, headers: Record<string, string> = {}, body = ''): Answer =>
  (response) =>
    response.writeHead(status, headers).end(body)

/** Sends the state in chunks, as an application with a large state does. */
const stateAt =
  (position: number, ...chunks: readonly string[]): Answer =>
  (response, request) => {
    const end = String(request.headers['raft-end'])
    response.writeHead(200, { 'raft-position': position, 'raft-end': end })
    for (const chunk of chunks) response.write(chunk)
    response.end(end)
  }

/** Headers of a state whose end is never sent. */
const unfinished = { 'raft-position': '4', 'content-length': 10_000_000 }

function bodyOf(...chunks: readonly string[]) {
  return (async function* () {
    for (const chunk of chunks) yield Buffer.from(chunk)
  })()
}

// Taking a snapshot

test('the application sends its state with its position', async () => {
  const seen: string[] = []
  const answer: Answer = (response, request) => {
    seen.push(`${request.method} ${request.url} ${request.headers['content-length']}`)
    stateAt(41, 'a'.repeat(70_000), 'b')(response, request)
  }
  await withApp('whole', answer, async ({ webhook }) => {
    const snapshot = await webhook.snapshot()
    assert.equal(snapshot?.position, 41)
    assert.equal((await collect(snapshot.body)).toString(), `${'a'.repeat(70_000)}b`)
    assert.deepEqual(await snapshot.body[Symbol.asyncIterator]().next(), { done: true, value: undefined })
    assert.deepEqual(seen, ['POST /raft/snapshot 0'])
  })
})

for (const status of [404, 405, 501]) {
  test(`an application that answers ${status} when asked for a snapshot does not offer the hook`, async () => {
    await withApp('whole', reply(status, {}, 'x'.repeat(1000)), async ({ webhook }) => {
      assert.equal(await webhook.snapshot(), null)
    })
  })
}

const refused: readonly [name: string, answer: Answer, sentence: RegExp][] = [
  [
    '200 without a position',
    reply(200, {}, 'state'),
    /answered 200 without raft-position .*: answer 200 with the header/,
  ],
  ...['', 'x', '-1', '1.5', '1e3', '0x1', '9'.repeat(17), '4, 4'].map((value): [string, Answer, RegExp] => [
    `200 with the position ${JSON.stringify(value)}`,
    reply(200, { 'raft-position': value }, 'state'),
    /answered 200 with raft-position .*: answer 200 with the header/,
  ]),
  [
    '200 with two positions',
    (response) => response.writeHead(200, { 'raft-position': ['4', '4'] }).end('state'),
    /raft-position "4,4"/,
  ],
  [
    '200 with a state that ends when the connection closes',
    (response) => {
      response.useChunkedEncodingByDefault = false
      response.writeHead(200, { 'raft-position': '4', connection: 'close' })
      response.write('state')
      response.end()
    },
    /without Content-Length or raft-end/,
  ],
  ['204', reply(204, { 'raft-position': '4' }), /answered 204 .* the contract does not define/],
  ['202', reply(202, { 'raft-position': '4' }), /answered 202/],
  ['302', reply(302, { location: '/' }), /answered 302 .* redirects are not followed/],
  ['401', reply(401, {}, 'who?'), /answered 401 "who\?" when asked for a snapshot, so it denies access/],
  ['410', reply(410), /answered 410 .* check the path of APP_URL/],
  ['503', reply(503, { 'retry-after': '7' }, 'busy'), /answered 503 "busy" when asked for a snapshot$/],
  ['500 with a long body', reply(500, {}, 'x'.repeat(1_000_000)), /answered 500 with a body that is too long/],
  [
    'with a connection reset',
    (response) => response.socket?.resetAndDestroy(),
    /POST http.*\/raft\/snapshot got no answer/,
  ],
]

for (const [name, answer, sentence] of refused) {
  test(`no snapshot is taken when the application answers ${name}`, async () => {
    await withApp('whole', answer, async ({ webhook }) => {
      await assert.rejects(webhook.snapshot(), sentence)
    })
  })
}

test('a refused connection fails a snapshot and a restore', async () => {
  const server = await startServer(() => {})
  await server.stop()
  const webhook = webhookAt(server.url, new FakeClock())
  await assert.rejects(webhook.snapshot(), /ECONNREFUSED/)
  const outcome = await webhook.restore({ position: 4, body: bodyOf('state'), sizeBytes: 5 })
  assert.match(JSON.stringify(outcome), /"kind":"unavailable".*ECONNREFUSED/)
  await webhook.close()
})

test('the time-out applies to the beginning of the answer', async () => {
  let asked = false
  const answer = () => {
    asked = true
  }
  await withApp('whole', answer, async ({ webhook, clock }) => {
    const snapshot = webhook.snapshot()
    snapshot.catch(() => {})
    await until(() => asked)
    await clock.advance(timeoutMs)
    await assert.rejects(snapshot, /got no answer: the application neither sent nor read anything for 1000 ms/)
  })
})

test('the time-out applies to each part of the state, and not to the whole state', async () => {
  let response: ServerResponse | null = null
  const answer: Answer = (given) => {
    response = given
    given.writeHead(200, unfinished)
    given.write('first')
  }
  await withApp('whole', answer, async ({ webhook, clock }) => {
    const chunks = (await webhook.snapshot())?.body[Symbol.asyncIterator]()
    assert.ok(chunks !== undefined)
    assert.equal(String((await chunks.next()).value), 'first')
    // The time-out does not run while the webhook's caller is not reading.
    await clock.advance(100 * timeoutMs)
    for (let part = 0; part < 10; part++) {
      const next = chunks.next()
      await clock.advance(timeoutMs - 1)
      response?.write(`part ${part}`)
      assert.equal(String((await next).value), `part ${part}`)
    }
    const next = chunks.next()
    next.catch(() => {})
    await clock.advance(timeoutMs)
    await assert.rejects(next, /broke off: the application neither sent nor read anything for 1000 ms/)
    assert.deepEqual(await chunks.next(), { done: true, value: undefined })
  })
})

const head = 'HTTP/1.1 200 OK\r\nraft-position: 4\r\n'
const chunked = 'raft-end: mark\r\ntransfer-encoding: chunked\r\n\r\n'

for (const [name, bytes] of [
  ['within a chunk', `${head}${chunked}6\r\nsta`],
  ['between chunks', `${head}${chunked}5\r\nstate\r\n`],
  ['between chunks, with connection: close', `${head}connection: close\r\n${chunked}5\r\nstate\r\n`],
  ['before its content-length', `${head}content-length: 6\r\n\r\nstate`],
  ['before its content-length, with connection: close', `${head}connection: close\r\ncontent-length: 6\r\n\r\nstate`],
] as const) {
  for (const how of ['closed', 'reset'] as const) {
    test(`a state that is truncated ${name} is an error (connection ${how})`, async () => {
      const server = createServer((socket) => {
        socket.on('error', () => {})
        socket.once('data', () => {
          socket.write(bytes, () => setImmediate(() => (how === 'closed' ? socket.end() : socket.resetAndDestroy())))
        })
      })
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
      const webhook = webhookAt(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, new FakeClock())
      await assert.rejects(async () => {
        const snapshot = await webhook.snapshot()
        await collect(snapshot?.body ?? bodyOf())
      }, /POST http.*\/raft\/snapshot (broke off|got no answer): /)
      await webhook.close()
      await new Promise((resolve) => server.close(resolve))
    })
  }
}

test('batches use a connection of their own while the state is read', async () => {
  const answer: Answer = (response, request) => {
    if (request.url !== '/raft/snapshot') return reply(204)(response, request)
    response.writeHead(200, unfinished)
    response.write('never ending')
  }
  await withApp('whole', answer, async ({ webhook, server }) => {
    const snapshot = await webhook.snapshot()
    const chunks = snapshot?.body[Symbol.asyncIterator]()
    assert.equal(String((await chunks?.next())?.value), 'never ending')
    for (let index = 5; index < 15; index++) {
      assert.equal((await webhook.apply(index - 1, [jsonEntry(index, index)])).type, 'applied')
    }
    assert.equal(server.connections, 2)
    await chunks?.return?.()
  })
})

test('a state that is not read completely closes its connection', async () => {
  let open = 0
  const answer: Answer = (response) => {
    open++
    response.on('close', () => open--)
    response.writeHead(200, unfinished)
    response.write('x'.repeat(1_000_000))
  }
  await withApp('whole', answer, async ({ webhook }) => {
    const unread = await webhook.snapshot()
    const begun = await webhook.snapshot()
    assert.equal(open, 2)
    await unread?.body[Symbol.asyncIterator]().return?.()
    const chunks = begun?.body[Symbol.asyncIterator]()
    await chunks?.next()
    await chunks?.return?.()
    await until(() => open === 0)
  })
})

test('closing ends requests for a snapshot and transfers in progress', async () => {
  let asked = 0
  const answer: Answer = (response) => {
    if (++asked > 1) return
    response.writeHead(200, unfinished)
    response.write('state')
  }
  await withApp('whole', answer, async ({ webhook }) => {
    const chunks = (await webhook.snapshot())?.body[Symbol.asyncIterator]()
    await chunks?.next()
    const asking = webhook.snapshot()
    await until(() => asked === 2)
    await Promise.all([
      assert.rejects(async () => chunks?.next(), /this node is closing/),
      assert.rejects(asking, /this node is closing/),
      webhook.close(),
    ])
  })
})

// Restoring

test('the application receives the state with its position, even if the source reuses its buffer', async () => {
  const seen: unknown[] = []
  const server = await startServer((request, body, response) => {
    const { 'raft-position': position, 'content-type': type } = request.headers
    seen.push(request.method, request.url, position, type, body.toString())
    response.writeHead(204).end()
  })
  const webhook = webhookAt(server.url, new FakeClock())
  async function* body() {
    const reused = Buffer.alloc(4)
    for (const text of ['some', 'more', 'data']) {
      reused.write(text)
      yield reused
      reused.fill('x')
    }
  }
  assert.deepEqual(await webhook.restore({ position: 41, body: body(), sizeBytes: 12 }), { type: 'restored' })
  assert.deepEqual(seen, ['PUT', '/raft/snapshot', '41', 'application/octet-stream', 'somemoredata'])
  await webhook.close()
  await server.stop()
})

const answers: readonly [name: string, answer: Answer, outcome: Outcome][] = [
  ['204', reply(204), { type: 'restored' }],
  ['200', reply(200, {}, 'OK'), { type: 'restored' }],
  ...[404, 405, 501].map((status): [string, Answer, Outcome] => [`${status}`, reply(status), { type: 'not-offered' }]),
  [
    '503 with Retry-After',
    reply(503, { 'retry-after': '7' }),
    { type: 'failed', kind: 'unavailable', retryAfterMs: 7000 },
  ],
  ['429', reply(429), { type: 'failed', kind: 'unavailable', retryAfterMs: null, cause: 'general', isRunning: true }],
  ...[408, 425, 500, 502].map((status): [string, Answer, Outcome] => [
    `${status}`,
    reply(status),
    { type: 'failed', kind: 'unavailable', retryAfterMs: null },
  ]),
  [
    'a connection reset',
    (response) => response.socket?.resetAndDestroy(),
    { type: 'failed', kind: 'unavailable', retryAfterMs: null },
  ],
  ...[201, 202, 206, 409, 422].map((status): [string, Answer, Outcome] => [
    `${status}`,
    reply(status),
    { type: 'failed', kind: 'malformed', retryAfterMs: null },
  ]),
  ...[301, 304, 307, 400, 401, 403, 410, 413, 415].map((status): [string, Answer, Outcome] => [
    `${status}`,
    reply(status),
    { type: 'failed', kind: 'misconfigured', retryAfterMs: 30_000 },
  ]),
]

for (const [name, answer, expected] of answers) {
  test(`the outcome of a restore is "${expected.kind ?? expected.type}" after ${name}`, async () => {
    await withApp('whole', answer, async ({ webhook }) => {
      const outcome = await webhook.restore({ position: 4, body: bodyOf('state'), sizeBytes: 5 })
      if ('reason' in outcome) assert.match(outcome.reason, /^(The application answered \d|PUT http)/)
      assert.deepEqual(JSON.parse(JSON.stringify({ ...outcome, reason: undefined })), expected)
    })
  })
}

/** An endless state that counts how many bytes were read from it. */
function endless(chunkBytes = 64 * 1024) {
  const source = { pulled: 0, isEnded: false }
  async function* body() {
    try {
      for (;;) {
        source.pulled += chunkBytes
        yield Buffer.alloc(chunkBytes)
      }
    } finally {
      source.isEnded = true
    }
  }
  return Object.assign(source, { body: body() })
}

for (const [name, answer, expected] of [
  ['that it has no such hook', reply(404), 'not-offered'],
  ['that it is busy', reply(503), 'failed'],
  ['that it is restored', reply(204), 'failed'],
] as const) {
  test(`a restore stops sending the state when the application answers early ${name}`, async () => {
    await withApp('at once', answer, async ({ webhook }) => {
      const source = endless()
      const outcome = await webhook.restore({ position: 4, body: source.body, sizeBytes: 2 ** 40 })
      assert.equal(outcome.type, expected)
      assert.equal(source.isEnded, true)
    })
  })
}

test('the state is read only as fast as the application reads it, and the time-out applies when the application stops reading', async () => {
  const answer: Answer = (_response, request) => request.pause()
  await withApp('at once', answer, async ({ webhook, clock }) => {
    const source = endless(256 * 1024)
    const outcome = webhook.restore({ position: 4, body: source.body, sizeBytes: 2 ** 40 })
    await until('the reading to stand still for 1,000 turns', async () => {
      const before = source.pulled
      for (let turns = 0; turns < 1000; turns++) await new Promise(setImmediate)
      return before > 0 && source.pulled === before
    })
    // The buffers of the two sockets may hold this much.
    assert.ok(source.pulled < 64 * 1024 * 1024, `${source.pulled} bytes were read`)
    assert.deepEqual(clock.dueInMs, [timeoutMs])
    await clock.advance(timeoutMs)
    assert.match(JSON.stringify(await outcome), /"kind":"unavailable".*neither sent nor read anything for 1000 ms/)
    assert.equal(source.isEnded, true)
  })
})

test('the time-out does not include the time that the source of the state takes', async () => {
  await withApp('whole', reply(204), async ({ webhook, clock }) => {
    const releases: (() => void)[] = []
    async function* body() {
      for (let i = 0; i < 5; i++) {
        await new Promise<void>((resolve) => releases.push(resolve))
        yield Buffer.from('part')
      }
    }
    const outcome = webhook.restore({ position: 4, body: body(), sizeBytes: 20 })
    for (let i = 0; i < 5; i++) {
      await until(() => releases.length === i + 1)
      await clock.advance(100 * timeoutMs)
      releases[i]?.()
    }
    assert.deepEqual(await outcome, { type: 'restored' })
  })
})

test('the time-out applies to the answer after the whole state has been sent', async () => {
  let hasAll = false
  const answer = () => {
    hasAll = true
  }
  await withApp('whole', answer, async ({ webhook, clock }) => {
    const outcome = webhook.restore({ position: 4, body: bodyOf('state'), sizeBytes: 5 })
    await until(() => hasAll)
    await clock.advance(timeoutMs)
    assert.match(JSON.stringify(await outcome), /"kind":"unavailable".*neither sent nor read anything/)
  })
})

test('a source that fails truncates the request, and the caller gets its error', async () => {
  let request: IncomingMessage | null = null
  const answer: Answer = (_response, given) => {
    request = given
    given.on('error', () => {}).resume()
  }
  await withApp('at once', answer, async ({ webhook }) => {
    const rot = new Error('bit rot')
    async function* body() {
      yield Buffer.from('state')
      await until(() => request !== null)
      throw rot
    }
    await assert.rejects(webhook.restore({ position: 4, body: body(), sizeBytes: 20 }), rot)
    await until(() => request?.destroyed === true)
    assert.equal((request as IncomingMessage | null)?.complete, false)
  })
})

test('closing ends a restore', async () => {
  await withApp(
    'at once',
    (_response, request) => request.pause(),
    async ({ webhook }) => {
      const source = endless()
      const outcome = webhook.restore({ position: 4, body: source.body, sizeBytes: 2 ** 40 })
      await until(() => source.pulled > 0)
      await webhook.close()
      assert.match(JSON.stringify(await outcome), /"kind":"unavailable".*this node is closing/)
      assert.equal(source.isEnded, true)
    },
  )
})
