// A watch returns every committed command once and in order, whatever happens to its connections.

import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { CompactedError, createClient, type LoggedCommand } from '../../../../src/js/client/client.ts'
import type { Request } from '../../../tools/cli/fake-sidecar.ts'
import { failure, noLeader, problem, scene } from '../../../tools/client/client-kit.ts'

const timestamp = '2026-11-23T05:00:00.123Z'

function event(index: number, more: object = { command: { n: index } }): string {
  return `id: ${index}\nevent: command\ndata: ${JSON.stringify({ index, term: 3, timestamp, ...more })}\n\n`
}

/** Sends the text, and then aborts, ends or keeps the response. */
function stream(text: string, then: 'break' | 'end' | 'stay'): (response: ServerResponse) => void {
  return (response) => {
    response.writeHead(200, { 'content-type': 'text/event-stream' })
    response.write(text, () => {
      if (then === 'break') response.destroy()
      if (then === 'end') response.end()
    })
  }
}

async function take(watched: AsyncIterable<LoggedCommand>, count: number): Promise<LoggedCommand[]> {
  const commands: LoggedCommand[] = []
  for await (const command of watched) if (commands.push(command) === count) break
  return commands
}

const askedAfter = ({ path, query, headers }: Request) => [path, query.after, headers['last-event-id']]

for (const [what, options] of [
  ['node:http', {}],
  ['a given fetch', { fetch: globalThis.fetch }],
] as const) {
  test(`with ${what}, a watch returns each command once over connections that break, end or repeat commands`, async (t) => {
    const { client, sidecar } = await scene(
      t,
      [
        stream(event(5) + event(7), 'break'),
        null,
        noLeader,
        stream(`: hello\n\n${event(7)}${event(8)}id: 9\ndata: {"index":9,`, 'end'),
        stream(event(9), 'stay'),
      ],
      options,
    )
    const commands = await take(client.watch({ after: 4 }), 4)
    assert.deepEqual(
      commands.map(({ index, command }) => [index, command]),
      [5, 7, 8, 9].map((n) => [n, { n }]),
    )
    assert.deepEqual(sidecar.requests.map(askedAfter), [
      ['/v1/commands', '4', undefined],
      ['/v1/commands', '4', '7'],
      ['/v1/commands', '4', '7'],
      ['/v1/commands', '4', '7'],
      ['/v1/commands', '4', '8'],
    ])
    assert.ok(sidecar.requests.every(({ headers }) => headers.accept === 'text/event-stream'))
  })
}

test('an id without a command advances the position from which a watch resumes', async (t) => {
  const { client, sidecar } = await scene(t, [stream(`${event(5)}id: 90\n\n`, 'break'), stream(event(91), 'stay')])
  assert.equal((await take(client.watch(), 2)).length, 2)
  assert.deepEqual(sidecar.requests.map(askedAfter), [
    ['/v1/commands', '0', undefined],
    ['/v1/commands', '0', '90'],
  ])
})

test('a watched command has its idempotency key, trace context and skip, and binary commands are a Buffer', async (t) => {
  const more = { key: 'k', traceparent: '00-a', skipped: true, bytes: 'AP8=' }
  const { client } = await scene(t, [stream(event(1, more) + event(2), 'stay')])
  const command = Buffer.from([0, 255])
  assert.deepEqual(await take(client.watch(), 2), [
    { index: 1, term: 3, timestamp, key: 'k', traceparent: '00-a', command, skipped: true },
    { index: 2, term: 3, timestamp, key: null, traceparent: null, command: { n: 2 }, skipped: false },
  ])
})

test('a watch fails with the first index of the log when its position is compacted, even after a reconnect', async (t) => {
  const gone = problem(410, 'compacted', { firstIndex: 100 })
  const told = `event: error\ndata: ${JSON.stringify(gone.body)}\n\n`
  for (const answers of [[gone], [stream(event(5), 'break'), gone], [stream(event(5) + told, 'end')]]) {
    const { client } = await scene(t, answers)
    const error = await failure(take(client.watch({ after: 4 }), 9))
    assert(error instanceof CompactedError)
    assert.deepEqual([error.code, error.firstIndex, error.status], ['compacted', 100, 410])
  }
})

test('a permanent error ends a watch', async (t) => {
  const refused = await scene(t, [problem(401, 'unauthorized')])
  assert.equal((await failure(take(refused.client.watch(), 1))).code, 'unauthorized')
  const page = await scene(t, [{ status: 200, body: [] }])
  assert.equal((await failure(take(page.client.watch(), 1))).code, 'malformed-answer')
  const garbage = await scene(t, [stream('event: command\ndata: {"index":1}\n\n', 'stay')])
  assert.equal((await failure(take(garbage.client.watch(), 1))).code, 'malformed-answer')
})

test('a signal ends a waiting watch, and so does closing the client', async (t) => {
  const abort = new AbortController()
  const { client } = await scene(t, [stream(event(1), 'stay')])
  const watched = client.watch({ signal: abort.signal })[Symbol.asyncIterator]()
  assert.equal((await watched.next()).value.index, 1)
  const reason = new Error('enough')
  const waiting = watched.next()
  abort.abort(reason)
  await assert.rejects(waiting, reason)

  const other = client.watch()[Symbol.asyncIterator]()
  await other.next()
  const closed = failure(other.next())
  await client.close()
  assert.equal((await closed).code, 'client-closed')
})

test('the connection closes when a watch is left early, and when the answer is not an event stream', async (t) => {
  let closed = 0
  let isStream = true
  const { client } = await scene(t, () => (response) => {
    response.on('close', () => {
      closed++
    })
    if (isStream) stream(event(1), 'stay')(response)
    else response.writeHead(200, { 'content-type': 'text/html' }).flushHeaders()
  })
  await take(client.watch(), 1)
  await until('the connection is closed', () => closed === 1)
  isStream = false
  await failure(take(client.watch(), 1))
  await until('the other connection is closed', () => closed === 2)
})

test('a watch does not read ahead of its reader', async () => {
  let chunksRead = 0
  const body = (async function* () {
    for (let n = 0; ; n += 2) {
      chunksRead++
      yield Buffer.from(event(n + 1) + event(n + 2))
    }
  })()
  const headers = new Headers({ 'content-type': 'text/event-stream' })
  const fetch = async () => ({ status: 200, headers, body, text: () => assert.fail() })
  const watched = createClient({ fetch }).watch()[Symbol.asyncIterator]()
  for (const [index, chunks] of [
    [1, 1],
    [2, 1],
    [3, 2],
  ]) {
    assert.equal((await watched.next()).value?.index, index)
    assert.equal(chunksRead, chunks)
  }
  await watched.return?.()
})

test('events have their type, and continue after a broken connection', async (t) => {
  const { client, sidecar } = await scene(t, [
    stream('retry: 1000\n\nevent: leader\ndata: {"leader":null,"term":3}\n\n', 'break'),
    stream('event: weather\ndata: 1\n\nevent: health\ndata: {"ready":true,"checks":[]}\n\n', 'stay'),
  ])
  const events: unknown[] = []
  for await (const event of client.events()) if (events.push(event) === 2) break
  assert.deepEqual(events, [
    { type: 'leader', data: { leader: null, term: 3 } },
    { type: 'health', data: { ready: true, checks: [] } },
  ])
  assert.deepEqual(
    sidecar.requests.map(({ path }) => path),
    ['/v1/events', '/v1/events'],
  )
})

test('a watch of keys starts again when its connection breaks before all current items have arrived', async (t) => {
  const set = (key: string) => `event: set\ndata: {"key":"${key}","value":1,"createdIndex":1,"modifiedIndex":1}\n\n`
  const synced = 'id: 9\nevent: synced\ndata: {"index":9}\n\n'
  const { client, sidecar } = await scene(t, [
    stream(set('deleted later'), 'break'),
    stream(set('a') + synced, 'break'),
    stream(`event: reset\ndata: {"index":20}\n\n${set('b')}`, 'break'),
    stream(set('c') + synced, 'stay'),
  ])
  const events: unknown[] = []
  for await (const { type, data } of client.kv.watch('')) {
    events.push('key' in data ? data.key : type)
    if (events.length === 9) break
  }
  assert.deepEqual(events, ['deleted later', 'reset', 'a', 'synced', 'reset', 'b', 'reset', 'c', 'synced'])
  const ids = sidecar.requests.map(({ headers }) => headers['last-event-id'])
  assert.deepEqual(ids, [undefined, undefined, '9', undefined])
})
