// The key-value routes. The store is real.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ReadError } from '../../../../../src/server/base/errors.ts'
import { maxDeletedKeys, parseStoreCommand } from '../../../../../src/server/store/command.ts'
import { openEvents } from '../../../../tools/api/event-source.ts'
import { appliedAt, type FakeNode } from '../../../../tools/api/fake-node.ts'
import { expectingBugs, jsonType, type RunningApi, startApi } from '../../../../tools/api/running-api.ts'

/** The store holds `a/k`, created at 42 and modified at 43. */
async function startWithKey(t: TestContext): Promise<RunningApi> {
  const running = await startApi(t)
  running.node.set('a/k', '1')
  running.node.set('a/k', '{"n": 12345678901234567890}')
  return running
}

const puts: readonly [path: string, value: string, key: string][] = [
  ['/v1/kv/k', '{"a": 1.0}', 'k'],
  ['/v1/kv/a/k', ' 1 ', 'a/k'],
  ['/v1/kv/a%2Fk', 'null', 'a/k'],
  ['/v1/kv/50%25', '1', '50%'],
  ['/v1/kv/a%252Fk', '1', 'a%2Fk'],
  ['/v1/kv/gr%C3%BC%C3%9Fe%20%22x%22', '1', 'grüße "x"'],
  ['/v1/kv/a%3Fb%23c?timeout=1s', '1', 'a?b#c'],
  [`/v1/kv/${'k'.repeat(500)}`, '1', 'k'.repeat(500)],
]
for (const [path, value, key] of puts) {
  test(`PUT ${path.slice(0, 40)} stores the value byte for byte`, async (t) => {
    const { node, send } = await startApi(t)
    const reply = await send('PUT', path, { headers: jsonType, body: value })
    assert.equal(reply.status, 200, reply.text)
    assert.deepEqual(reply.json, { key, createdIndex: 42, modifiedIndex: 42 })
    assert.equal(reply.headers.etag, '"42"')
    assert.equal(reply.headers['raft-index'], '42')
    assert.equal(node.proposals[0]?.command.kind, 'store')
    assert.equal(node.store.get(key)?.valueJson, value)
  })
}

test('a value that is not sent as JSON is stored as a string, so curl needs no header', async (t) => {
  const { node, send } = await startApi(t)
  const form = 'application/x-www-form-urlencoded'
  for (const [contentType, body] of [
    [form, 'hello'],
    [form, '41'],
    [form, ''],
    ['text/plain; charset=utf-8', 'grüße "x"\n'],
    [null, 'hello'],
  ] as const) {
    const headers: Record<string, string> = contentType === null ? {} : { 'content-type': contentType }
    const reply = await send('PUT', '/v1/kv/greeting', { headers, body })
    assert.equal(reply.status, 200, reply.text)
    assert.deepEqual(JSON.parse(node.store.get('greeting')?.valueJson ?? ''), body)
  }
})

test('an invalid value is refused, and no command is proposed', async (t) => {
  const { node, send } = await startApi(t)
  for (const body of ['1,"key":"other"', '1}', '1},{', '{"a":1', '', '['.repeat(501) + ']'.repeat(501)]) {
    const reply = await send('PUT', '/v1/kv/k', { headers: jsonType, body })
    assert.deepEqual([reply.status, reply.json.code, reply.json.outcome], [400, 'invalid-command', 'not_applied'])
  }
  const latin1 = { headers: { 'content-type': 'text/plain' }, body: Buffer.from([0xff]) }
  assert.equal((await send('PUT', '/v1/kv/k', latin1)).json.code, 'invalid-command')
  assert.equal((await send('PUT', '/v1/kv/k')).json.code, 'invalid-command')
  const octets = { headers: { 'content-type': 'application/octet-stream' }, body: '1' }
  assert.equal((await send('PUT', '/v1/kv/k', octets)).status, 415)
  const large = await send('PUT', '/v1/kv/k', { headers: jsonType, body: `"${'x'.repeat(1_020)}"` })
  assert.deepEqual([large.status, large.json.code], [413, 'command-too-large'])
  assert.equal(node.proposals.length, 0)
})

test('an invalid key is refused by every method', async (t) => {
  const { node, send } = await startApi(t)
  for (const [key, problem] of [
    ['', /is empty/],
    ['k'.repeat(1_025), /more than 1024 bytes/],
  ] as const) {
    for (const method of ['GET', 'PUT', 'DELETE']) {
      const reply = await send(method, `/v1/kv/${key}`, method === 'PUT' ? { headers: jsonType, body: '1' } : {})
      assert.deepEqual([reply.status, reply.json.code], [400, 'invalid-parameter'], `${method} ${key}`)
      assert.match(String(reply.json.detail), problem)
    }
  }
  assert.equal(node.proposals.length, 0)
})

test('DELETE says whether the key existed', async (t) => {
  const { node, send } = await startWithKey(t)
  const deleted = await send('DELETE', '/v1/kv/a/k', { headers: jsonType })
  assert.deepEqual([deleted.status, deleted.json], [200, { key: 'a/k', existed: true }])
  assert.equal(node.store.get('a/k'), null)
  assert.deepEqual((await send('DELETE', '/v1/kv/a/k')).json, { key: 'a/k', existed: false })
  assert.equal((await send('DELETE', '/v1/kv/k', { headers: jsonType, body: '{}' })).status, 400)
})

test('DELETE with a prefix deletes all its keys, once per Idempotency-Key', async (t) => {
  const { node, send } = await startApi(t)
  for (const key of ['a/1', 'a/2', 'b']) node.set(key, '1')
  const remove = () => send('DELETE', '/v1/kv?prefix=a/', { headers: { 'idempotency-key': 'k-1' } })
  const deleted = await remove()
  assert.deepEqual([deleted.status, deleted.json], [200, { prefix: 'a/', deleted: 2 }])
  assert.equal(deleted.headers['raft-index'], '45')
  node.set('a/3', '1')
  assert.deepEqual((await remove()).json, { prefix: 'a/', deleted: 2, duplicate: true })
  assert.equal(node.store.size, 2)
})

test('DELETE with a prefix of too many keys is refused, and deletes none', async (t) => {
  const { node, send } = await startApi(t)
  for (let i = 0; i <= maxDeletedKeys; i++) node.set(`k${i}`, '1')
  const { status, json } = await send('DELETE', '/v1/kv?prefix=k')
  assert.deepEqual([status, json.code, json.outcome], [409, 'too-many-matches', 'committed'])
  assert.match(String(json.detail), /more than 10000 keys begin with "k": use longer prefixes/)
  assert.equal(node.store.size, maxDeletedKeys + 1)
})

test('DELETE without a prefix is refused, so that no mistake deletes every key', async (t) => {
  const { node, send } = await startApi(t)
  for (const [query, problem] of [
    ['', /`prefix` is missing/],
    ['?prefix=', /The prefix is empty/],
    [`?prefix=${'k'.repeat(1_025)}`, /more than 1024 bytes/],
  ] as const) {
    const { status, json } = await send('DELETE', `/v1/kv${query}`)
    assert.deepEqual([status, json.code, json.outcome], [400, 'invalid-parameter', 'not_applied'])
    assert.match(String(json.detail), problem)
  }
  assert.equal(node.proposals.length, 0)
})

test('GET is linearizable unless the request has consistency=local, and returns the value as it was sent', async (t) => {
  const { node, send } = await startWithKey(t)
  for (const [path, barriers] of [
    ['/v1/kv/a/k', 1],
    ['/v1/kv/a%2Fk?consistency=linearizable', 2],
    ['/v1/kv/a/k?consistency=local', 2],
  ] as const) {
    const reply = await send('GET', path)
    assert.equal(reply.status, 200)
    const value = '{"n": 12345678901234567890}'
    assert.equal(reply.text, `{"key":"a/k","value":${value},"createdIndex":42,"modifiedIndex":43}`)
    assert.deepEqual([reply.headers.etag, reply.headers['raft-index']], ['"43"', '43'])
    assert.equal(node.barriers.length, barriers)
  }
  assert.equal(node.localReads, 1)
  assert.ok(node.barriers.every(({ reader }) => reader === 'store'))
  node.onBarrier = () => Promise.reject(new ReadError('no-leader', 'There is no leader.'))
  assert.equal((await send('GET', '/v1/kv/a/k')).status, 503)
  assert.equal((await send('GET', '/v1/kv/a/k?consistency=local')).status, 200)
})

test('the digits of a number come back as they were sent, from a read, a listing and a watch', async (t) => {
  const { port, send } = await startApi(t)
  const value = '[9007199254740993,1.10,-0,1e400,12345678901234567890.0]'
  assert.equal((await send('PUT', '/v1/kv/n', { headers: jsonType, body: value })).status, 200)
  for (const path of ['/v1/kv/n', '/v1/kv']) assert.ok((await send('GET', path)).text.includes(`"value":${value}`))
  const stream = await openEvents(t, port, '/v1/kv')
  await stream.take(2)
  assert.ok(stream.text().includes(`"value":${value}`))
})

test('a key that does not exist is answered with 404 key-not-found', async (t) => {
  const { send } = await startApi(t)
  const missing = await send('GET', '/v1/kv/other')
  assert.deepEqual([missing.status, missing.json.code], [404, 'key-not-found'])
})

test('key-value requests wait until the store, not the application, has reached raft-min-index', async (t) => {
  const { node, send } = await startApi(t)
  node.applied.application = 7
  const waited: unknown[] = []
  node.onWait = async (reader, index) => {
    waited.push([reader, index])
  }
  for (const [method, path, body] of [
    ['GET', '/v1/kv', {}],
    ['PUT', '/v1/kv/k', { body: '1' }],
    ['GET', '/v1/kv/k', {}],
    ['DELETE', '/v1/kv/k', {}],
    ['DELETE', '/v1/kv?prefix=k', {}],
  ] as const) {
    assert.equal((await send(method, path, { ...body, headers: { 'raft-min-index': '41' } })).status, 200)
    assert.equal((await send(method, path, { ...body, headers: { 'raft-min-index': '50' } })).status, 200)
  }
  assert.deepEqual(waited, Array(5).fill(['store', 50]))
})

test('a refusal names the unknown consistency or the header that has no meaning', async (t) => {
  const { node, send } = await startApi(t)
  const meaningless: readonly [method: string, path: string, header: string][] = [
    ['DELETE', '/v1/kv/k', 'if-none-match'],
    ['DELETE', '/v1/kv?prefix=k', 'if-match'],
    ['GET', '/v1/kv/k', 'if-match'],
    ['GET', '/v1/kv/k', 'idempotency-key'],
    ['GET', '/v1/kv', 'idempotency-key'],
    ['GET', '/v1/kv', 'if-none-match'],
  ]
  for (const [method, path, header] of meaningless) {
    const reply = await send(method, path, { headers: { [header]: '"1"' } })
    assert.equal(reply.json.code, 'invalid-parameter', `${method} ${path} with ${header}`)
    assert.match(String(reply.json.detail), /has no meaning here/)
  }
  const reply = await send('GET', '/v1/kv/k?consistency=lease')
  assert.match(String(reply.json.detail), /"lease".*linearizable or local/)
  assert.equal(node.proposals.length + node.barriers.length, 0)
})

const conditions: readonly [header: string, value: string, ifModifiedIndex: number | null][] = [
  ['if-match', '"9"', 9],
  ['if-match', ' "9" ', 9],
  ['if-match', 'W/"9"', 9],
  ['if-none-match', '*', 0],
  ['if-match', '9', null],
  ['if-match', '"0"', null],
  ['if-match', '"x"', null],
  ['if-match', '*', null],
  ['if-match', '"9", "10"', null],
  ['if-match', '"99999999999999999"', null],
  ['if-none-match', '"9"', null],
]
for (const [header, value, ifModifiedIndex] of conditions) {
  test(`${header}: ${value} ${ifModifiedIndex === null ? 'is refused' : `requires the modified index ${ifModifiedIndex}`}`, async (t) => {
    const { node, send } = await startApi(t)
    const put = await send('PUT', '/v1/kv/k', { headers: { ...jsonType, [header]: value }, body: '1' })
    if (ifModifiedIndex === null) {
      assert.equal(put.status, 400)
      assert.equal(put.json.code, 'invalid-parameter')
      assert.equal(node.proposals.length, 0)
      return
    }
    assert.equal(conditionOf(node), ifModifiedIndex)
    if (header === 'if-none-match') return
    await send('DELETE', '/v1/kv/k', { headers: { [header]: value } })
    assert.equal(conditionOf(node), ifModifiedIndex)
    assert.equal(node.proposals.length, 2)
  })
}

test('two conditions at once are refused', async (t) => {
  const { node, send } = await startApi(t)
  const headers = { ...jsonType, 'if-match': '"9"', 'if-none-match': '*' }
  assert.equal((await send('PUT', '/v1/kv/k', { headers, body: '1' })).status, 400)
  assert.equal(node.proposals.length, 0)
})

test('a failed condition is answered with 412 and the current version, and its command is in the log', async (t) => {
  const { send } = await startWithKey(t)
  const headers = { 'if-match': '"9"' }
  for (const [key, modifiedIndex, etag] of [
    ['a/k', 43, '"43"'],
    ['other', 0, undefined],
  ] as const) {
    const put = await send('PUT', `/v1/kv/${key}`, { headers: { ...jsonType, ...headers }, body: '1' })
    for (const reply of [put, await send('DELETE', `/v1/kv/${key}`, { headers })]) {
      const { detail, index, ...body } = reply.json
      assert.match(String(detail), /^Nothing was changed, because the key/)
      assert.equal(typeof index, 'number')
      assert.deepEqual(body, {
        type: 'about:blank',
        title: 'Precondition Failed',
        status: 412,
        code: 'condition-failed',
        outcome: 'committed',
        term: 3,
        modifiedIndex,
        succeeded: false,
      })
      assert.equal(reply.headers.etag, etag)
    }
  }
})

test('a repeated request with the same Idempotency-Key gets the first answer, even if that was a refusal', async (t) => {
  const { node, send } = await startWithKey(t)
  const put = () => send('PUT', '/v1/kv/k', { headers: { ...jsonType, 'idempotency-key': '"k-1"' }, body: '1' })
  assert.deepEqual((await put()).json, { key: 'k', createdIndex: 44, modifiedIndex: 44 })
  node.set('k', '2')
  const repeated = await put()
  assert.deepEqual(repeated.json, { key: 'k', createdIndex: 44, modifiedIndex: 44, duplicate: true })
  assert.equal(repeated.headers.etag, '"44"')

  const remove = () => send('DELETE', '/v1/kv/k', { headers: { 'idempotency-key': 'k-2' } })
  assert.deepEqual((await remove()).json, { key: 'k', existed: true })
  assert.deepEqual((await remove()).json, { key: 'k', existed: true, duplicate: true })

  const refused = () => send('DELETE', '/v1/kv/a/k', { headers: { 'idempotency-key': 'k-3', 'if-match': '"9"' } })
  const { index } = (await refused()).json
  const { json, status } = await refused()
  assert.deepEqual([status, json.index, json.duplicate, json.modifiedIndex], [412, index, true, 43])
})

test('a key-value write with an impossible result is answered with 500', async (t) => {
  const { node, send } = await startApi(t, expectingBugs)
  node.onPropose = async () => appliedAt(42, { result: { ok: false, code: 'invalid-command' } })
  const reply = await send('PUT', '/v1/kv/k', { headers: jsonType, body: '1' })
  assert.deepEqual([reply.status, reply.json.outcome], [500, 'unknown'])
})

for (const [held, status] of [
  ['"43"', 304],
  ['W/"43"', 304],
  ['"42", "43"', 304],
  ['*', 304],
  ['"42"', 200],
] as const) {
  test(`GET with If-None-Match: ${held} is ${status}`, async (t) => {
    const { send } = await startWithKey(t)
    const reply = await send('GET', '/v1/kv/a/k', { headers: { 'if-none-match': held } })
    assert.equal(reply.status, status)
    assert.equal(reply.headers.etag, '"43"')
    assert.equal(reply.text === '', status === 304)
  })
}

const pages: readonly [query: string, keys: readonly string[], next: string | null][] = [
  ['', ['a/1', 'a/2', 'a/3', 'b'], null],
  ['?prefix=a/', ['a/1', 'a/2', 'a/3'], null],
  ['?prefix=a%2F&limit=2', ['a/1', 'a/2'], 'a/2'],
  ['?prefix=a/&limit=2&after=a/2', ['a/3'], null],
  ['?after=a/3&limit=1', ['b'], null],
  ['?prefix=c', [], null],
]
for (const [query, keys, next] of pages) {
  test(`GET /v1/kv${query} lists ${keys.join(', ') || 'nothing'}`, async (t) => {
    const { node, send } = await startApi(t)
    for (const key of ['b', 'a/2', 'a/1', 'a/3']) node.set(key, '1')
    const reply = await send('GET', `/v1/kv${query}`)
    assert.equal(reply.status, 200)
    const { items, more } = reply.json as { items: { key: string }[]; more: boolean }
    assert.deepEqual([items.map(({ key }) => key), more, reply.json.next], [keys, next !== null, next])
    assert.equal(node.barriers.length, 1)
  })
}

test('a listing is linearizable unless the request has consistency=local, and its limit is from 1 to 1000', async (t) => {
  const { node, send } = await startApi(t)
  node.onBarrier = () => Promise.reject(new ReadError('no-leader', 'There is no leader.'))
  assert.equal((await send('GET', '/v1/kv')).status, 503)
  assert.equal((await send('GET', '/v1/kv?consistency=local')).status, 200)
  for (const limit of ['0', '1001', 'x', '-1', '']) {
    const reply = await send('GET', `/v1/kv?limit=${limit}`)
    assert.equal(reply.json.code, 'invalid-parameter', limit)
    assert.match(String(reply.json.detail), /`limit`.*from 1 to 1000/)
  }
})

test('a page of large items ends early, and the next page continues after it', async (t) => {
  const { node, send } = await startApi(t)
  const value = JSON.stringify('x'.repeat(3_000_000))
  for (const key of ['a', 'b', 'c']) node.set(key, value)
  const keys: string[] = []
  for (let after: unknown = ''; after !== null;) {
    const { json } = await send('GET', `/v1/kv?after=${String(after)}`)
    const page = json.items as { key: string }[]
    assert.equal(page.length, 1)
    keys.push(...page.map(({ key }) => key))
    after = json.next
  }
  assert.deepEqual(keys, ['a', 'b', 'c'])
})

/** Returns the condition of the last proposal. */
function conditionOf(node: FakeNode): unknown {
  const command = parseStoreCommand(node.proposals.at(-1)?.command.payload ?? Buffer.alloc(0))
  return command !== null && 'ifModifiedIndex' in command ? command.ifModifiedIndex : undefined
}
