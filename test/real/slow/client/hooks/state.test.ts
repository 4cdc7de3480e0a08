// A snapshot holds the whole state at its position, or it fails.

import assert from 'node:assert/strict'
import { request as httpRequest } from 'node:http'
import { PassThrough, Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { describe, it, type TestContext, test } from 'node:test'
import { runInNewContext } from 'node:vm'
import { until } from '../../../../../scripts/harness/until.ts'
import { exactJson, type Json } from '../../../../../src/js/client/hooks.ts'
import { deliver } from '../../../../tools/client/hook-kit.ts'
import { type Serve, servers } from '../../../../tools/client/hook-servers.ts'

const serveHttp = servers[0]?.[1] as Serve
const inert = { apply: () => null, restore: () => {} }

async function snapshotOf(t: TestContext, state: unknown, json?: Json) {
  const served = await serveHttp(t, { ...inert, snapshot: () => state, ...(json && { json }) })
  const answer = await served.send('POST', '/snapshot')
  return { ...answer, error: String(Object(answer.json).error), errors: served.errors }
}

function replacing(replacer: (key: string, value: unknown) => unknown): Json {
  return { parse: JSON.parse, stringify: (value) => JSON.stringify(value, replacer) }
}

const writesMaps = replacing((_, value) => (value instanceof Map ? [...value] : value))
const users = new Map([['ada', 1]])

class Cache extends Map<string, number> {
  readonly limit = 5
}

class Registry {
  readonly users = users
}

const losing: readonly (readonly [what: string, state: unknown, found: string, json?: Json])[] = [
  ['a Map in a field', { count: 1, users }, 'state.users is a Map'],
  ['a Map', users, 'state is a Map'],
  ['a Set of texts', new Set(['a', 'b']), 'state is a Set'],
  ['a Set deep inside', { a: [0, { 'b c': { roles: new Set([1]) } }] }, 'state.a[1]["b c"].roles is a Set'],
  ['a Map in an instance of a class', [new Registry()], 'state[0].users is a Map'],
  ['a Map with fields of its own', { cache: new Cache(users) }, 'state.cache is a Map'],
  ['a Map that toJSON returns', { a: { toJSON: () => ({ users }) } }, 'state.a.users is a Map'],
  ['a Map from another realm', runInNewContext('({ users: new Map([[1, 2]]) })'), 'state.users is a Map'],
  ['a Map beside a bigint, with exactJson', { id: 2n ** 60n, users }, 'state.users is a Map', exactJson],
  ['a Set in a Map that `json` can write', new Map([['a', new Set([1])]]), 'state[0][1] is a Set', writesMaps],
]
for (const [what, state, found, json] of losing) {
  test(`the snapshot of ${what} fails with its path and the remedy`, async (t) => {
    const { status, error, errors } = await snapshotOf(t, state, json)
    assert.equal(status, 500)
    assert.ok(error.startsWith(`Cannot take a snapshot: ${found}, and JSON would lose its contents. Return it`), error)
    assert.equal(errors.length, 1)
  })
}

const shared = { a: 1 }
const cyclic: { self?: object } = {}
cyclic.self = cyclic

const complete: readonly (readonly [what: string, state: unknown, text: string, json?: Json])[] = [
  ['empty collections', { a: new Map(), b: new Set() }, '{"a":{},"b":{}}'],
  ['an empty Set', new Set(), '{}'],
  ['a Map with toJSON', Object.assign(new Map(users), { toJSON: () => [...users] }), '[["ada",1]]'],
  ['an object whose toJSON converts its Map', { users, toJSON: () => [...users] }, '[["ada",1]]'],
  ['a date', { at: new Date(0) }, '{"at":"1970-01-01T00:00:00.000Z"}'],
  ['an object that is reachable twice', [shared, shared], '[{"a":1},{"a":1}]'],
  ['a Map that `json` can write', users, '[["ada",1]]', writesMaps],
  [
    'a Map that `json` writes by the name of its field',
    { users },
    '{"users":{"ada":1}}',
    replacing((key, value) => (key === 'users' && value instanceof Map ? Object.fromEntries(value) : value)),
  ],
  ['a cycle that `json` can write', cyclic, '{"self":0}', replacing((key, value) => (key === 'self' ? 0 : value))],
]
for (const [what, state, expected, json] of complete) {
  test(`the snapshot of ${what} succeeds`, async (t) => {
    const { status, text } = await snapshotOf(t, state, json)
    assert.deepEqual([status, text], [200, expected])
  })
}

test('large integers keep their digits through a snapshot and a restore', async (t) => {
  const ids = [1234567890123456789n, 1234567890123456790n, 1.8e18, 5]
  let restored: unknown
  const served = await serveHttp(t, {
    apply: () => null,
    snapshot: () => ids,
    restore: async (state) => {
      restored = await state.json()
    },
  })
  const { text } = await served.send('POST', '/snapshot')
  const headers = { 'raft-position': '9', 'raft-length': String(Buffer.byteLength(text)) }
  await served.send('PUT', '/snapshot', { headers, body: Buffer.from(text) })
  assert.deepEqual(restored, ids)
})

test('a bigint that would be restored as a number fails the snapshot with the remedy', async (t) => {
  for (const [id, json] of [[5n], [18n * 10n ** 17n], [1234567890123456789n, JSON]] as const) {
    const { status, error } = await snapshotOf(t, { id }, json)
    assert.equal(status, 500)
    assert.match(error, /^Cannot take a snapshot: the state holds a bigint, .* as a text/)
  }
  assert.match((await snapshotOf(t, cyclic)).error, /circular/)
})

for (const [name, serve] of servers) {
  describe(`hooks with ${name}`, () => {
    for (const [what, wrap] of [
      ['a generator', (parts: AsyncIterable<string>) => parts],
      ['a stream', (parts: AsyncIterable<string>) => Readable.from(parts)],
    ] as const) {
      it(`a copy that ${what} makes before its first part has no later command`, async (t) => {
        const applied: unknown[] = []
        let release = () => {}
        const held = new Promise<void>((resolve) => {
          release = resolve
        })
        async function* parts() {
          await held
          const copy = [...applied]
          for (const command of copy) yield `${command};`
        }
        const served = await serve(t, { ...inert, apply: (each) => applied.push(each), snapshot: () => wrap(parts()) })
        await deliver(served, 0, [1, 2])
        const response = await served.open('POST', '/snapshot')
        const later = deliver(served, 2, [3])
        // The answers to these later requests show that the batch has arrived.
        for (const _ of [1, 2, 3]) assert.equal((await served.send('POST', '/apply', { body: '{}' })).status, 400)
        release()
        assert.deepEqual([response.headers['raft-position'], await response.body.text()], ['2', '1;2;'])
        assert.equal((await later).status, 200)
      })
    }

    it('a snapshot has its length, or ends with the text that the sidecar asks for', async (t) => {
      async function take(state: unknown, headers: Record<string, string> = { 'raft-end': 'END' }) {
        const served = await serve(t, { ...inert, snapshot: () => state })
        const answer = await served.send('POST', '/snapshot', { headers })
        return [answer.headers['content-length'], answer.headers['raft-end'], answer.text]
      }
      assert.deepEqual(await take([1]), ['3', undefined, '[1]'])
      assert.deepEqual(await take(['st', 'ate'].values()), [undefined, 'END', 'stateEND'])
      assert.deepEqual(await take([].values()), [undefined, 'END', 'END'])
      assert.deepEqual(await take(['st', 'ate'].values(), {}), [undefined, undefined, 'state'])
    })

    it('a snapshot that breaks off lacks the text of its end', async (t) => {
      const wraps = [(stream: Readable) => stream, (stream: Readable) => stream[Symbol.asyncIterator]()]
      for (const wrap of wraps) {
        for (const error of [new Error('disk'), undefined]) {
          const stream = new PassThrough()
          stream.write('st')
          const served = await serve(t, { ...inert, snapshot: () => wrap(stream) })
          const { body } = await served.open('POST', '/snapshot', { headers: { 'raft-end': 'END' } })
          let text = ''
          body.on('data', (part) => {
            text += part
            stream.destroy(error)
          })
          await assert.rejects(finished(body))
          assert.equal(text, 'st')
        }
      }
    })

    it('commands continue after a snapshot without parts, and after one that fails before its first part', async (t) => {
      const empty = await serve(t, { ...inert, snapshot: () => [].values() })
      assert.equal((await empty.send('POST', '/snapshot')).text, '')
      assert.equal((await deliver(empty, 0, [1])).status, 200)
      const failing = await serve(t, { ...inert, snapshot: () => new PassThrough().destroy(new Error('not now')) })
      await assert.rejects(failing.send('POST', '/snapshot'))
      assert.equal((await deliver(failing, 0, [1])).status, 200)
      await until('the error is reported', () => failing.errors.length === 1)
    })

    it('commands continue, and the stream is closed, when the sidecar stops waiting for the first part', async (t) => {
      const silent = new PassThrough()
      const served = await serve(t, { ...inert, snapshot: () => silent })
      const request = httpRequest(`${served.url}/snapshot`, { method: 'POST' }).end()
      request.on('error', () => {}).on('response', () => request.destroy())
      await until('the stream is closed', () => silent.destroyed)
      assert.equal((await deliver(served, 0, [1])).status, 200)
      assert.deepEqual(served.errors, [])
    })
  })
}
