// The key-value methods of the client: which requests they send, and what they return.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ConditionFailedError } from '../../../../src/js/client/client.ts'
import { applied, failure, keysOf, noLeader, ok, problem, scene } from '../../../tools/client/client-kit.ts'

const item = (key: string) => ({ key, value: { of: key }, createdIndex: 1, modifiedIndex: 2 })

test('the client reads a key, and returns null for a missing key', async (t) => {
  const { client, sidecar } = await scene(t, ({ path }) =>
    path === '/v1/kv/none' ? problem(404, 'key-not-found') : ok(item('a/50% ü')),
  )
  assert.deepEqual(await client.kv.get('a/50% ü', { consistency: 'local', minIndex: 7 }), item('a/50% ü'))
  assert.equal(await client.kv.get('none'), null)
  const { path, query, headers } = sidecar.requests[0] ?? assert.fail()
  assert.deepEqual([path, query.consistency, headers['raft-min-index']], ['/v1/kv/a%2F50%25%20%C3%BC', 'local', '7'])
})

test('all attempts of a write have the same idempotency key', async (t) => {
  const { client, sidecar } = await scene(t, [null, noLeader, ok(applied)])
  assert.deepEqual(await client.kv.set('k', [1]), applied)
  assert.equal(keysOf(sidecar).size, 1)
  await client.kv.delete('k', { idempotencyKey: 'mine' })
  assert.deepEqual(
    sidecar.requests.map(({ method, path, body }) => `${method} ${path} ${body}`),
    ['PUT /v1/kv/k [1]', 'PUT /v1/kv/k [1]', 'PUT /v1/kv/k [1]', 'DELETE /v1/kv/k '],
  )
  assert.deepEqual([keysOf(sidecar).size, sidecar.requests[3]?.headers['idempotency-key']], [2, 'mine'])
})

test('all attempts to delete a prefix have the same idempotency key', async (t) => {
  const { client, sidecar } = await scene(t, [null, ok({ prefix: 'a/ü', deleted: 3 })])
  assert.deepEqual(await client.kv.deletePrefix('a/ü'), { prefix: 'a/ü', deleted: 3 })
  const { method, path, query } = sidecar.requests[1] ?? assert.fail()
  assert.deepEqual([method, path, query.prefix, keysOf(sidecar).size], ['DELETE', '/v1/kv', 'a/ü', 1])
})

test('conditions are sent as headers', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)])
  await client.kv.set('k', 1, { ifMatch: 41 })
  await client.kv.set('k', 1, { ifNoneMatch: '*' })
  await client.kv.delete('k', { ifMatch: 41 })
  assert.deepEqual(
    sidecar.requests.map(({ headers }) => [headers['if-match'], headers['if-none-match']]),
    [
      ['"41"', undefined],
      [undefined, '*'],
      ['"41"', undefined],
    ],
  )
})

test('a failed condition is an error with the current version of the key', async (t) => {
  for (const [more, modifiedIndex] of [
    [{ modifiedIndex: 40 }, 40],
    [{ modifiedIndex: 0 }, 0],
    [{}, null],
  ] as const) {
    const { client } = await scene(t, [
      null,
      problem(412, 'condition-failed', { outcome: 'committed', index: 42, term: 3, ...more }),
    ])
    const error = await failure(client.kv.set('k', 1, { ifMatch: 41 }))
    assert(error instanceof ConditionFailedError)
    // This answer is for the command itself, so its outcome is known although the first attempt got no answer.
    assert.deepEqual([error.code, error.outcome, error.modifiedIndex], ['condition-failed', 'committed', modifiedIndex])
  }
})

test('a listing requests each page when it is needed, and retries each page separately', async (t) => {
  const { client, sidecar } = await scene(t, [
    ok({ items: [item('a/1'), item('a/2')], next: 'a/2' }),
    noLeader,
    ok({ items: [item('a/3')], next: null }),
  ])
  const keys: string[] = []
  const asked: number[] = []
  for await (const { key } of client.kv.list({ prefix: 'a/', pageSize: 2, consistency: 'local' })) {
    keys.push(key)
    asked.push(sidecar.requests.length)
  }
  assert.deepEqual(
    [keys, asked],
    [
      ['a/1', 'a/2', 'a/3'],
      [1, 1, 3],
    ],
  )
  const { timeout: _, ...query } = sidecar.requests[2]?.query ?? {}
  assert.deepEqual(query, { prefix: 'a/', limit: '2', consistency: 'local', after: 'a/2' })
})

test('a listing that is not read further sends no more requests', async (t) => {
  const { client, sidecar } = await scene(t, [ok({ items: [item('a'), item('b')], next: 'b' })])
  for await (const _ of client.kv.list({ after: '0' })) break
  assert.equal(sidecar.requests.length, 1)
  assert.equal(sidecar.requests[0]?.query.after, '0')
})
