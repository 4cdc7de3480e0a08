// The client repeats a proposal under one idempotency key until its outcome is known or the deadline has passed.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { SidecarError } from '../../../../src/js/client/client.ts'
import { type FakeAnswer, startFakeSidecar } from '../../../tools/cli/fake-sidecar.ts'
import {
  applied,
  connect,
  failure,
  keysOf,
  noLeader,
  numberedKey,
  ok,
  place,
  problem,
  scene,
  stopClock,
  timeOutAfter,
} from '../../../tools/client/client-kit.ts'

const unknown = { outcome: 'unknown' }
const notApplied = { outcome: 'not_applied' }
const here = { outcome: 'committed', index: 42, term: 3 }

for (const [what, fetch] of [
  ['node:http', {}],
  ['a given fetch', { fetch: globalThis.fetch }],
] as const) {
  test(`with ${what}, the client proposes JSON and bytes, and can wait for the commit only`, async (t) => {
    const { client, sidecar } = await scene(
      t,
      ({ query }) => (query.wait === 'committed' ? ok(place, 202) : ok(applied)),
      fetch,
    )
    assert.deepEqual(await client.propose({ a: 'ü' }), applied)
    assert.deepEqual(await client.propose('x', { wait: 'committed' }), place)
    await client.propose(Uint8Array.of(0, 255))
    assert.deepEqual(
      sidecar.requests.map(({ method, path, contentType, body }) => [method, path, contentType, body]),
      [
        ['POST', '/v1/commands', 'application/json', Buffer.from('{"a":"ü"}').toString('latin1')],
        ['POST', '/v1/commands', 'application/json', '"x"'],
        ['POST', '/v1/commands', 'application/octet-stream', '\x00\xff'],
      ],
    )
  })
}

test('each call has a new idempotency key unless the caller gives one, and can have a trace context', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)])
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  await client.propose(1)
  await client.propose(1)
  await client.propose(1, { key: 'order-7', traceparent, minIndex: 40 })
  const [first, second, third] = sidecar.requests.map((request) => request.headers)
  assert.match(String(first?.['idempotency-key']), numberedKey)
  assert.notEqual(first?.['idempotency-key'], second?.['idempotency-key'])
  assert.deepEqual(
    [third?.['idempotency-key'], third?.traceparent, third?.['raft-min-index'], first?.traceparent],
    ['order-7', traceparent, '40', undefined],
  )
  assert.equal(keysOf(sidecar).size, 3)
})

const passing: readonly (readonly [what: string, answer: Parameters<typeof scene>[1]])[] = [
  ['no-leader', [noLeader]],
  ['shutting-down', [problem(503, 'shutting-down', notApplied, { 'retry-after': '0' })]],
  ['too-many-proposals', [problem(429, 'too-many-proposals', notApplied, { 'retry-after': '0' })]],
  ['commit-timeout', [problem(504, 'commit-timeout', unknown)]],
  ['leadership-lost', [problem(503, 'leadership-lost', unknown)]],
  ['apply-pending', [problem(504, 'apply-pending', here)]],
  ['a closed connection', [null]],
  ['a truncated answer', [(response) => void response.writeHead(200, { 'content-length': '99' }).end('{').destroy()]],
]
for (const [what, answers] of passing) {
  test(`after ${what}, the command is proposed again under the same idempotency key`, async (t) => {
    const { client, sidecar } = await scene(t, [...(answers as []), ...(answers as []), ok(applied)])
    assert.deepEqual(await client.propose({ a: 1 }), applied)
    assert.equal(sidecar.requests.length, 3)
    assert.equal(keysOf(sidecar).size, 1)
    assert.deepEqual(new Set(sidecar.requests.map(({ body }) => body)), new Set(['{"a":1}']))
  })
}

test('the client waits for a sidecar that is still starting', async (t) => {
  const first = await startFakeSidecar(() => null)
  const port = Number(new URL(first.url).port)
  await first.close()
  const client = connect(t, { url: first.url })
  const proposed = client.propose(1)
  const second = await startFakeSidecar(() => ok(applied), port)
  t.after(() => second.close())
  assert.deepEqual(await proposed, applied)
})

const final: readonly (readonly [status: number, code: string, more: object])[] = [
  [400, 'invalid-command', notApplied],
  [401, 'unauthorized', notApplied],
  [403, 'forbidden-host', notApplied],
  [413, 'command-too-large', notApplied],
  [415, 'unsupported-media-type', notApplied],
  [422, 'idempotency-key-reused', notApplied],
  [507, 'storage-full', notApplied],
  [500, 'internal-error', unknown],
  [504, 'result-unknown', here],
]
for (const [status, code, more] of final) {
  test(`${status} ${code} is thrown without a retry`, async (t) => {
    const { client, sidecar } = await scene(t, [problem(status, code, more)])
    const error = await failure(client.propose(1))
    const { outcome } = more as { outcome: string }
    assert.deepEqual([error.code, error.outcome, error.status, error.message], [code, outcome, status, 'Why.'])
    assert.deepEqual(error.committed, outcome === 'committed' ? { index: 42, term: 3 } : null)
    assert.equal(sidecar.requests.length, 1)
  })
}

/** The error of a proposal whose time is over after these answers. */
async function worst(t: TestContext, answers: readonly (FakeAnswer | null)[]): Promise<SidecarError> {
  const { client, sidecar } = await scene(t, answers)
  timeOutAfter(t, sidecar, answers.length)
  const error = await failure(client.propose(1))
  t.mock.reset()
  assert.equal(sidecar.requests.length, answers.length)
  return error
}

test('at the deadline, a command that was never in the log has the outcome not_applied', async (t) => {
  const error = await worst(t, [noLeader, noLeader])
  assert.deepEqual([error.code, error.outcome], ['no-leader', 'not_applied'])
})

test('an unknown outcome stays unknown after a later refusal', async (t) => {
  for (const last of [
    noLeader,
    problem(413, 'command-too-large', notApplied),
    problem(401, 'unauthorized', notApplied),
  ]) {
    const error = await worst(t, [problem(504, 'commit-timeout', unknown), last])
    assert.deepEqual([error.code, error.outcome], [last.body && (last.body as { code: string }).code, 'unknown'])
  }
})

test('a committed command stays committed after a later failure, with its index and term', async (t) => {
  const error = await worst(t, [problem(504, 'apply-pending', here), null])
  assert.deepEqual([error.code, error.outcome, error.committed], ['no-answer', 'committed', { index: 42, term: 3 }])
})

test('a later answer for the command itself replaces an unknown outcome', async (t) => {
  const error = await worst(t, [null, problem(504, 'apply-pending', here)])
  assert.deepEqual([error.code, error.outcome, error.committed], ['apply-pending', 'committed', { index: 42, term: 3 }])
})

test('a committed command that was skipped later has the outcome not_applied', async (t) => {
  const error = await worst(t, [problem(504, 'apply-pending', here), problem(422, 'command-skipped', notApplied)])
  assert.deepEqual([error.code, error.outcome, error.committed], ['command-skipped', 'not_applied', null])
})

test('a command for an unreachable sidecar has the outcome not_applied', async (t) => {
  const sidecar = await startFakeSidecar(() => null)
  await sidecar.close()
  const error = await failure(connect(t, { url: sidecar.url }).propose(1, { timeoutMs: 200 }))
  assert.deepEqual([error.code, error.outcome, error.status], ['unreachable', 'not_applied', 0])
  const error2 = await failure(connect(t, { url: 'unix:/nowhere/api.sock' }).propose(1, { timeoutMs: 200 }))
  assert.deepEqual([error2.code, error2.outcome], ['unreachable', 'not_applied'])
})

test('calls that wait for an unreachable sidecar report it once for each outage', async (t) => {
  const errors: unknown[] = []
  let isAway = true
  let attempts = 0
  const realNow = performance.now.bind(performance)
  t.mock.method(Object.getPrototypeOf(performance), 'now', () => realNow() + 1000 * attempts)
  t.mock.method(Math, 'random', () => 0)
  const client = connect(t, {
    onError: (error) => errors.push(Object(error).code),
    async fetch() {
      attempts++
      if (isAway) throw Object.assign(new Error('refused'), { code: 'ECONNREFUSED' })
      return Response.json(applied)
    },
  })
  for (const outages of [1, 2]) {
    isAway = true
    await Promise.all(['a', 'b'].map((key) => failure(client.propose(1, { key }))))
    isAway = false
    await client.propose(1)
    assert.deepEqual(errors, Array(outages).fill('unreachable'))
  }
})

test('with retryUnreachable=false, a refused connection is not retried, but a connection that closes during the request is', async (t) => {
  // The connection must not stay open. Otherwise the next request may use a closed connection, and would count as sent.
  const last = { ...ok(applied), headers: { connection: 'close' } }
  const { client, sidecar } = await scene(t, [null, last], { retryUnreachable: false })
  assert.deepEqual(await client.propose(1), applied)
  await sidecar.close()
  assert.equal((await failure(client.propose(1, { timeoutMs: 600_000 }))).code, 'unreachable')
})

test('the client does not wait for a retry that would come after the deadline', async (t) => {
  const { client, sidecar } = await scene(t, [problem(503, 'no-leader', notApplied, { 'retry-after': '700' })])
  assert.equal((await failure(client.propose(1, { timeoutMs: 600_000 }))).retryAfterMs, 700_000)
  assert.equal(sidecar.requests.length, 1)
})

test('each attempt asks the sidecar for a time-out of 100 ms to 10 s', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)])
  stopClock(t)
  for (const timeoutMs of [60_000, 1_234, 1]) await client.propose(1, { timeoutMs })
  assert.deepEqual(
    sidecar.requests.map(({ query }) => query.timeout),
    ['10000ms', '1234ms', '100ms'],
  )
})

test('an idempotency key that begins with a quote is sent as a quoted string', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)])
  for (const key of ['"a"', '"a\\', 'a"b']) await client.propose(1, { key })
  assert.deepEqual([...keysOf(sidecar)], ['"\\"a\\""', '"\\"a\\\\"', 'a"b'])
})

test('a signal ends a call before, during and between its attempts', async (t) => {
  const stop = new Error('enough')
  const { client, sidecar } = await scene(t, [noLeader])
  await assert.rejects(client.propose(1, { signal: AbortSignal.abort(stop) }), stop)
  assert.equal(sidecar.requests.length, 0)

  const onTheWay = new AbortController()
  const hanging = await scene(t, () => () => onTheWay.abort(stop))
  await assert.rejects(hanging.client.propose(1, { signal: onTheWay.signal }), stop)

  const between = new AbortController()
  const waiting = await scene(t, () => {
    setImmediate(() => between.abort(stop))
    return problem(503, 'no-leader', notApplied, { 'retry-after': '700' })
  })
  await assert.rejects(waiting.client.propose(1, { signal: between.signal, timeoutMs: 1_000_000 }), stop)
})

test('closing the client ends a call in progress with an unknown outcome', async (t) => {
  const { client } = await scene(t, () => () => void client.close())
  const error = await failure(client.propose(1))
  assert.deepEqual([error.code, error.outcome], ['client-closed', 'unknown'])
})

test('an invalid command, idempotency key or trace context is refused before a request is sent', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)])
  await assert.rejects(client.propose(undefined), /no JSON form/)
  for (const key of ['', 'a b', 'ü', 'x'.repeat(256)]) {
    await assert.rejects(client.propose(1, { key }), /1 to 255 visible ASCII characters/)
  }
  await assert.rejects(client.proposeBatch([1], { key: 'x'.repeat(250) }), /1 to 249 visible ASCII characters/)
  await assert.rejects(client.propose(1, { traceparent: 'a\nb' }), (error) => !(error instanceof SidecarError))
  assert.equal(sidecar.requests.length, 0)
})

test('a request that a given fetch finds invalid is the error of its caller', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)], { fetch: globalThis.fetch })
  const proposed = client.propose(1, { traceparent: 'a\u0001', timeoutMs: 500 })
  await assert.rejects(proposed, (error) => !(error instanceof SidecarError))
  assert.equal(sidecar.requests.length, 0)
})
