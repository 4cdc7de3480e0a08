// GET /v1/events: the current state first, then every change.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import type { NodeChange } from '../../../../src/server/node/contract.ts'
import { assertFits, readDocument } from '../../../tools/api/described.ts'
import { openEvents } from '../../../tools/api/event-source.ts'
import { fullDisk } from '../../../tools/api/problems.ts'
import { startApi } from '../../../tools/api/running-api.ts'

const members = [{ id: 'n1', peerAddress: '127.0.0.1:4000', role: 'voter' }] as const
const leader = { id: 'n1', term: 3, self: true, appUrl: null }
const snapshot = { index: 40, term: 2, sizeBytes: 1_234 }

test('a stream begins with the current leader, membership, snapshot and health', async (t) => {
  const { port } = await startApi(t)
  const events = await openEvents(t, port, '/v1/events')
  assert.equal(events.response.headers['content-type'], 'text/event-stream; charset=utf-8')
  const first = await events.take(4)
  assert.deepEqual(
    first.map(({ name, data }) => [name, JSON.parse(String(data))]),
    [
      ['leader', { leader, term: 3 }],
      ['membership', { index: null, members }],
      ['snapshot', { snapshot, installedFrom: null }],
      [
        'health',
        {
          ready: true,
          checks: ['leader', 'storage', 'caught-up', 'application', 'shutdown'].map((name) => ({
            name,
            ok: true,
            why: null,
          })),
        },
      ],
    ],
  )
})

const changes: readonly [change: NodeChange, name: string, data: object][] = [
  [{ type: 'leader', leader: null, term: 4 }, 'leader', { leader: null, term: 4 }],
  [
    { type: 'leader', leader: { id: 'n2', term: 4, self: false, appUrl: 'http://x' }, term: 4 },
    'leader',
    { leader: { id: 'n2', term: 4, self: false, appUrl: 'http://x' }, term: 4 },
  ],
  [{ type: 'membership', index: 50, configuration: { members } }, 'membership', { index: 50, members }],
  [{ type: 'snapshot', snapshot, installedFrom: null }, 'snapshot', { snapshot, installedFrom: null }],
  [{ type: 'snapshot', snapshot, installedFrom: 'n2' }, 'snapshot', { snapshot, installedFrom: 'n2' }],
]

test('every client receives each change in order, and each event matches its schema', async (t) => {
  const { node, port } = await startApi(t)
  const listeners = [await openEvents(t, port, '/v1/events'), await openEvents(t, port, '/v1/events')]
  for (const listener of listeners) await listener.take(4)
  for (const [change] of changes) node.tell(change)
  // This change is for the leadership hook of the application. The API does not send it.
  node.tell({ type: 'leadership', leadership: { event: 'lost', leader: null, term: 4 } })
  node.tell({ type: 'leader', leader, term: 9 })
  const document = await readDocument()
  for (const listener of listeners) {
    const told = (await listener.take(4 + changes.length + 1)).slice(4, -1)
    assert.deepEqual(
      told.map(({ name, data }) => [name, JSON.parse(String(data))]),
      changes.map(([, name, data]) => [name, data]),
    )
    for (const { name, data } of listener.events) {
      const schema = `${String(name)[0]?.toUpperCase()}${String(name).slice(1)}Event`
      assertFits(document, { $ref: `#/components/schemas/${schema}` }, JSON.parse(String(data)), `event ${name}`)
    }
  }
  assert.equal(node.subscribers.size, 1, 'one subscription serves all clients')
})

test('a client receives a changed health check with its reason', async (t) => {
  let isFull = false
  const { port } = await startApi(t, { problems: () => (isFull ? [fullDisk] : []) })
  const events = await openEvents(t, port, '/v1/events')
  await events.take(4)
  isFull = true
  const [failed] = (await events.take(5)).slice(4)
  assert.equal(failed?.name, 'health')
  const { ready, checks } = JSON.parse(String(failed?.data))
  assert.equal(ready, false)
  assert.deepEqual(checks[1], { name: 'storage', ok: false, why: `${fullDisk.what} ${fullDisk.next}` })
  isFull = false
  assert.equal(JSON.parse(String((await events.take(6))[5]?.data)).ready, true)
})

test('the API subscribes to the node and runs health checks only while a client is connected', async (t) => {
  let checks = 0
  const { node, port } = await startApi(t, {
    problems: () => {
      checks++
      return []
    },
  })
  assert.deepEqual([node.subscribers.size, checks], [0, 0])
  const events = await openEvents(t, port, '/v1/events')
  await until('health checks run while a client is connected', () => checks > 2)
  events.response.destroy()
  await until('the subscription ends', () => node.subscribers.size === 0)
})

test('a client that does not read is disconnected, so that the events that wait for it stay bounded', async (t) => {
  const { node, port } = await startApi(t)
  const deaf = await openEvents(t, port, '/v1/events')
  await deaf.take(4)
  deaf.response.pause()
  const appUrl = `http://${'x'.repeat(32 * 1024)}`
  let told = 0
  await until('the client is disconnected', () => {
    // The socket buffers take megabytes before anything waits.
    for (let more = 0; more < 10; more++) node.tell({ type: 'leader', leader: { ...leader, appUrl }, term: ++told })
    return node.subscribers.size === 0
  })
  // The bound leaves room for the socket buffers, whose size the system chooses.
  assert.ok(told * appUrl.length < 32 * 1024 * 1024, `${told} events were held for the client`)
  deaf.response.resume()
  await until('the client notices', deaf.ended)
  assert.equal(deaf.response.complete, false)
})

test('events end when the API closes', async (t) => {
  const { api, node, port } = await startApi(t, { closeTimeoutMs: 60_000 })
  const events = await openEvents(t, port, '/v1/events')
  await events.take(4)
  await api.close()
  await until('the stream ends', events.ended)
  assert.equal(events.response.complete, true)
  assert.equal(node.subscribers.size, 0)
})

test('events need the token, and are not served on STATUS_LISTEN', async (t) => {
  const { port, send, sendStatus } = await startApi(t, {
    token: 'a-long-enough-token',
    statusListen: { host: '127.0.0.1', port: 0 },
  })
  assert.equal((await send('GET', '/v1/events')).status, 401)
  assert.equal((await sendStatus('GET', '/v1/events')).status, 404)
  const events = await openEvents(t, port, '/v1/events', { authorization: 'Bearer a-long-enough-token' })
  await events.take(4)
})
