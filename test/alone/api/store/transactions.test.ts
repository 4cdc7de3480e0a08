// Transactions, keys with a lifetime, numbered keys, and reads of many keys.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasLines } from '../../../../src/server/store/transaction-lines.ts'
import { openEvents } from '../../../tools/api/event-source.ts'
import { linesType, startStoreApi } from '../../../tools/api/store-api.ts'

const transact = 'POST /v1/transactions'
const batch = 'POST /v1/transactions/batch'
const create = { if: [{ key: 'a', modifiedIndex: 0 }], then: [{ set: 'a', value: null }] }

function numbered(end: string) {
  return { 'idempotency-key': `~0123456789abcdef.${end}` }
}

function lines(...values: readonly unknown[]): string {
  return values.map((value) => JSON.stringify(value)).join('\n')
}

test('a transaction answers with its results or its failed condition, and a repeat gets the first answer', async (t) => {
  const { ok } = await startStoreApi(t)
  const first = await ok(transact, create, { 'idempotency-key': 'k' })
  const { index } = first
  assert.deepEqual(first, { succeeded: true, index, results: [{ createdIndex: index, modifiedIndex: index }] })
  assert.deepEqual(await ok(transact, create, { 'idempotency-key': 'k' }), { ...first, duplicate: true })
  assert.deepEqual(await ok(transact, create), {
    succeeded: false,
    index: index + 1,
    results: [],
    failed: { condition: 0, modifiedIndex: index, term: 1 },
  })
})

test('a file from Windows is read, and its values stay as they were written', async (t) => {
  const { ok, call } = await startStoreApi(t)
  const value = '{"__proto__":{"value":12345678901234567890},\t"price":1.10,"text":"\\ud800 😀 },"}'
  const body = `{\r\n  "then": [\r\n    { "set": "__proto__", "value" :\r\n ${value}\r\n }\r\n  ]\r\n}\r\n`
  await ok(transact, body, { 'content-type': 'application/x-www-form-urlencoded' })
  await ok('PUT /v1/kv/b?ttl=1m', `${value}\r\n`)
  const { text } = await call('POST /v1/reads', { keys: ['__proto__', 'constructor', 'b'] })
  assert.deepEqual([text.split(`"value":${value},`).length - 1, JSON.parse(text).items[1]], [2, null])
})

test('a wrong transaction is refused with its cause, and nothing is proposed', async (t) => {
  const { refuses, kit } = await startStoreApi(t)
  const { lastIndex } = kit
  const finish = { finishJob: 'j', token: 1 }
  for (const [cause, body] of [
    [/^400 .*ends before a value/, ''],
    [/^400 .*without a byte order mark/, '\uFEFF{"then":[]}'],
    [/^400 .*not valid JSON/, '{"then":[{"set":"a","value":01}]}'],
    [/^400 .*is not a JSON object/, []],
    [/^400 .*lacks the field `then`/, {}],
    [/^400 .*unknown field "__proto__"/, '{"then":[],"__proto__":{}}'],
    [/^400 .*condition 1 has a wrong `fencingToken`/, { if: [{ lock: 'l', fencingToken: 2 ** 53 }], then: [] }],
    [/^400 .*change 1 has none of the fields/, { then: [null] }],
    [/^400 .*none of the fields .* begins with "addjob"/, { then: [{ addjob: 'q', data: 1 }] }],
    [/^400 .*lacks the field `value`/, { then: [{ set: 'a' }] }],
    [/^400 .*`ttl`.*such as "30s"/, { then: [{ set: 'a', value: 1, ttl: 30 }] }],
    [/^400 .*unpaired surrogate/, { then: [{ delete: '\ud800' }] }],
    [/^400 .*the key "a" twice/, { then: [{ delete: 'a' }, { extend: 'a', ttl: '1s' }] }],
    [/^400 .*the job "j" twice/, { then: [finish, { ...finish, queue: 'q' }] }],
    [/^400 .*the job "j" twice/, { then: [1, 2].map((token) => ({ finishJob: 'j', queue: 'q', token })) }],
    [/^400 .*the job "j" twice/, { then: [{ cancelJob: 'j', queue: 'q' }, finish] }],
    [/^400 .*128/, { then: Array(129).fill({ addJob: 'q', data: 1 }) }],
    [/^413 /, { then: [{ set: 'a', value: 'x'.repeat(70_000) }] }],
  ] as const) {
    await refuses(cause, transact, body)
  }
  await refuses(/^415 /, transact, create, { 'content-type': 'text/plain' })
  await refuses(/^400 .*If-Match/, transact, create, { 'if-match': '"1"' })
  await refuses(/^400 .*Line 2 lacks/, batch, lines(create, {}), linesType)
  await refuses(/^400 .*A key is empty/, 'POST /v1/reads', { keys: [''] })
  assert.equal(kit.lastIndex, lastIndex)
})

test('one transaction finishes jobs that have the same id in different queues', async (t) => {
  const { ok, open } = await startStoreApi(t)
  const queues = ['a', 'b', 'c']
  const finishes = []
  for (const queue of queues) {
    const worker = await open(`/v1/jobs/${queue}/work`)
    await ok(`POST /v1/jobs/${queue}?id=j`, 1)
    const { token } = await worker.next('job')
    // The token alone identifies the last one.
    finishes.push({ finishJob: 'j', token, result: queue, ...(queue !== 'c' && { queue }) })
  }
  await ok(transact, { then: finishes })
  for (const queue of queues) {
    const { state, result } = await ok(`GET /v1/jobs/${queue}/j`)
    assert.deepEqual([state, result], ['done', queue])
  }
})

test('each line of a batch has its own answer, and lines share an entry until a key repeats', async (t) => {
  const { ok, kit } = await startStoreApi(t)
  const body =
    `${lines(create, { then: [{ extend: 'x', ttl: '1s' }] }, { then: [{ delete: 'b' }] }, create)}\n\n`.replaceAll(
      '\n',
      '\r\n',
    )
  const index = kit.lastIndex + 1
  for (const duplicate of [undefined, true]) {
    const { results } = await ok(batch, body, { ...linesType, ...numbered('1.1') })
    const answers = results.map((one: Record<string, unknown>) => one.code ?? [one.succeeded, one.index, one.duplicate])
    assert.deepEqual(answers, [
      [true, index, duplicate],
      'key-not-found',
      [true, index, duplicate],
      [false, index + 1, duplicate],
    ])
  }
})

test('a numbered key that is retired, or belongs to another kind of request, changes nothing', async (t) => {
  const { ok, refuses, call } = await startStoreApi(t)
  const reused = /^422 idempotency-key-reused/
  await refuses(/^412 /, 'PUT /v1/kv/a', 1, { ...numbered('1.1'), 'if-match': '"1"' })
  await refuses(reused, 'DELETE /v1/locks/l', undefined, numbered('1.1'))
  await refuses(reused, transact, create, numbered('1.1'))
  await refuses(/^404 /, 'POST /v1/jobs/q/j/retry', undefined, numbered('2.1'))
  await refuses(reused, 'PUT /v1/kv/a', 1, numbered('2.1'))
  await ok('PUT /v1/kv/b', 1, numbered('4.4'))
  const { json } = await call(transact, create, numbered('3.1'))
  assert.deepEqual([json.code, json.outcome], ['idempotency-key-reused', 'unknown'])
  await refuses(/^404 /, 'GET /v1/kv/a')
})

// Seed 885878403 of the fuzzer: the wait for a job without an id ended the process.
test('a numbered key that has set a value cannot add a job, and vice versa', async (t) => {
  const { ok, refuses } = await startStoreApi(t)
  const reused = /^422 idempotency-key-reused/
  await ok('PUT /v1/kv/a?ttl=1h', 1, numbered('1.0'))
  await refuses(reused, 'POST /v1/jobs/q', 1, numbered('1.0'))
  const { id } = await ok('POST /v1/jobs/q', 1, numbered('2.0'))
  await refuses(reused, 'POST /v1/jobs/q?wait=finished', 1, numbered('1.0'))
  await refuses(reused, 'PUT /v1/kv/b?ttl=1h', 1, numbered('2.0'))
  assert.deepEqual(await ok('POST /v1/jobs/q', 1, numbered('2.0')), { id, existed: false, duplicate: true })
})

test('a key shows its lifetime but not the secret of its session, and a watcher sees it expire', async (t) => {
  const { ok, refuses, open, pass, port } = await startStoreApi(t)
  const session = await open()
  await ok('PUT /v1/kv/a?ttl=1.5s', 1, { 'if-none-match': '*' })
  await refuses(/^412 condition-failed/, 'PUT /v1/kv/a?ttl=1h', 2, { 'if-none-match': '*' })
  await ok(`PUT /v1/kv/b?session=${session.id}`, 1)
  const { items } = await ok('GET /v1/kv')
  assert.deepEqual([items[0].expiresAt, typeof items[1].session], ['2027-01-01T00:00:01.500Z', 'number'])
  const watch = await openEvents(t, port, '/v1/kv')
  await watch.take(3)
  await pass(1600)
  session.close()
  for (const { name, data } of (await watch.take(5)).slice(3)) assert.match(`${name} ${data}`, /expired/)
  await refuses(/^410 session-ended/, `PUT /v1/kv/b?session=${session.id}`, 1)
})

const growing = [
  ['PUT /v1/kv/a?ttl=1s', 1],
  [transact, create],
  ['POST /v1/jobs/q', 1],
  ['PUT /v1/schedules/n', { every: '1s', command: 1 }],
] as const

test('a full store answers 507, and takes writes again after a delete', async (t) => {
  const { ok, refuses } = await startStoreApi(t, { limits: { maxStoreBytes: 300 } })
  await ok('PUT /v1/kv/first', 1)
  for (const [request, body] of [...growing, ['PUT /v1/kv/a', 1] as const])
    await refuses(/^507 store-full: .*MAX_STORE_BYTES/, request, body)
  await ok('DELETE /v1/kv/first')
  await ok('POST /v1/jobs/q', 1)
})

test('transactions enter the log in the short form, but never with an ordinary key', async (t) => {
  const { ok, kit } = await startStoreApi(t)
  for (const target of [transact, batch]) {
    const type = target === batch ? linesType : {}
    const keys = [{}, numbered(`${kit.lastIndex}.1`), { 'idempotency-key': `k${kit.lastIndex}` }]
    for (const key of keys) await ok(target, { then: [{ set: 'a', value: 1 }] }, { ...type, ...key })
    const entries = kit.storage.saves.flatMap(({ entries }) => entries).slice(-3)
    assert.deepEqual(
      entries.map(({ payload }) => hasLines(payload)),
      [true, true, false],
    )
  }
})
