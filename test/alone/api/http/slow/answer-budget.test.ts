// Readers that are many, slow or stuck hold a bounded amount of memory, and keep out neither writes nor operators.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../src/js/client/calls/waiting.ts'
import { maxWaitingReads } from '../../../../../src/server/api/http/answer-budget.ts'
import { maxUnsentBytes } from '../../../../../src/server/api/http/unsent.ts'
import type { ApiOptions } from '../../../../../src/server/api/options.ts'
import { openEvents } from '../../../../tools/api/event-source.ts'
import { appliedAt } from '../../../../tools/api/fake-node.ts'
import { RawReader, type RawRequest } from '../../../../tools/api/raw-reader.ts'
import { jsonType, startApi } from '../../../../tools/api/running-api.ts'
import { startStoreApi } from '../../../../tools/api/store-api.ts'
import { openChannel } from '../../channel/raw-channel.ts'

const MiB = 1024 * 1024
/** Two such answers fill the budget, and leave its reserve, if the operating system takes up to 7 MiB of each. */
const hugeBytes = maxUnsentBytes / 2 + 7 * MiB
const textOf = (sizeBytes: number, letter = 'x') => `"${letter.repeat(sizeBytes)}"`

async function start(t: TestContext, overrides: Partial<ApiOptions> = {}) {
  const running = await startApi(t, { closeTimeoutMs: 1, ...overrides })
  running.node.set('huge', textOf(hugeBytes))
  running.node.set('large', textOf(2 * MiB))
  function ask(...requests: readonly RawRequest[]): RawReader {
    const reader = new RawReader(running.port, ...requests)
    t.after(() => reader.socket.destroy())
    return reader
  }
  async function fill(headers = {}): Promise<readonly RawReader[]> {
    const stuck = [0, 1].map(() => ask({ target: 'GET /v1/kv/huge', headers }))
    await until(() => stuck.every(({ status }) => status === 200))
    return stuck
  }
  return { ...running, ask, fill }
}

test('a large read gets 429 when no room comes in time, while writes, probes and smaller reads get through', async (t) => {
  const { node, send, fill } = await start(t)
  node.set('modest', textOf(MiB / 2))
  await fill()
  for (const path of ['/v1/kv/large?', '/v1/kv?prefix=large&']) {
    const { status, json, headers } = await send('GET', `${path}timeout=100ms`)
    assert.deepEqual([status, json.code, headers['retry-after']], [429, 'too-many-streams', '1'])
  }
  for (const path of ['/v1/kv/modest', '/v1/queues', '/v1/status', '/metrics', '/readyz'])
    assert.equal((await send('GET', path)).status, 200, path)
  node.onPropose = async () => appliedAt(50, { result: textOf(2 * MiB) })
  assert.equal((await send('POST', '/v1/commands', { headers: jsonType, body: '1' })).status, 200)
})

test('an operator gets a large answer when the application has used up the room', async (t) => {
  const tokens = (['application', 'operator'] as const).map((role) => ({ name: role, role, token: role }))
  const { send, fill } = await start(t, { tokens })
  await fill({ authorization: 'Bearer application' })
  const statusFor = async (token: string) =>
    (await send('GET', '/v1/kv/large?timeout=100ms', { headers: { authorization: `Bearer ${token}` } })).status
  assert.deepEqual([await statusFor('application'), await statusFor('operator')], [429, 200])
})

test('a read and a watch wait for room, and then show the present state', async (t) => {
  const { node, port, send, fill } = await start(t)
  const [stuck] = await fill()
  const read = send('GET', '/v1/kv/large?timeout=60s')
  const watch = await openEvents(t, port, '/v1/kv?prefix=large')
  assert.equal((await send('GET', '/v1/kv/large?timeout=100ms')).status, 429)
  assert.equal(watch.events.length, 0)
  node.set('large', textOf(2 * MiB, 'y'))
  stuck?.socket.destroy()
  const { json, headers } = await read
  assert.deepEqual([String(json.value)[0], headers.etag], ['y', `"${node.store.appliedIndex}"`])
  const [set, synced] = await watch.take(2)
  assert.deepEqual([JSON.parse(String(set?.data)).value[0], synced?.name], ['y', 'synced'])
})

test('clients that read nothing lose their connections, and their room goes to others', async (t) => {
  const { node, send, ask, fill } = await start(t, { streamIdleTimeoutMs: 300 })
  node.onPropose = async () => appliedAt(50, { result: textOf(12 * MiB) })
  const writer = ask({ target: 'POST /v1/commands', body: '1' })
  await until(() => writer.status === 200)
  await fill()
  assert.equal((await send('GET', '/v1/kv/large?timeout=60s')).status, 200)
  await until(() => writer.read().socket.closed)
  assert.equal(writer.isComplete, false)
})

test('a slow but steady client reads for longer than the timeout', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const { ask, send } = await start(t)
  const reader = ask({ target: 'GET /v1/kv/huge' })
  for (let steps = 1; !reader.isComplete; steps++) {
    reader.read(4 * MiB)
    await until(() => reader.receivedBytes >= steps * 4 * MiB || reader.isComplete || reader.socket.closed)
    assert.equal(reader.socket.closed, false)
    await send('GET', '/livez')
    t.mock.timers.tick(120_000)
  }
})

test('a channel with a session stays open while its client reads nothing, unless it keeps others waiting', async (t) => {
  const { port, ok, call, kit } = await startStoreApi(t, {}, { streamIdleTimeoutMs: 60, maxCommandBytes: 16 * MiB })
  await ok('PUT /v1/kv/a', textOf(15 * MiB))
  async function freeze() {
    const channel = await openChannel(t, port)
    await channel.event(channel.send('POST /v1/sessions'), 'session')
    channel.send('GET /v1/kv/a?timeout=60s')
    await new Promise((resolve) => channel.socket.once('data', resolve))
    channel.socket.pause()
    return channel
  }
  const first = await freeze()
  // This reader stops later than the channel, so its end shows that the timeout is over.
  const witness = new RawReader(port, { target: 'GET /v1/kv/a' })
  await until(() => !witness.socket.write('\r\n') && witness.socket.closed)
  first.socket.resume()
  assert.equal(await first.summary(2), '200')

  const frozen = []
  for (let count = 0; count < 8; count++) frozen.push(await freeze())
  assert.equal((await call('GET /v1/kv/a?timeout=60s')).status, 200)
  frozen[0]?.socket.resume()
  await frozen[0]?.closed()
  // Its client may still rely on its locks, so the session does not end at once.
  await kit.advance(100)
  assert.equal((await ok('GET /v1/sessions')).sessions.length, 9)
})

test('pipelined requests get their large answers one at a time', async (t) => {
  const { node, ask, send } = await start(t)
  const count = 50
  const reader = ask(...Array.from({ length: count }, () => ({ target: 'GET /v1/kv/large?timeout=60s' })))
  await until(() => node.barriers.length === count)
  assert.equal((await send('GET', '/v1/kv/large?timeout=100ms')).status, 200)
  await until(() => reader.read().receivedBytes > count * 2 * MiB)
})

test('a burst of lists takes many turns, and the read of another route does not wait for its end', async (t) => {
  const { node, ask, send } = await start(t)
  const confirmed = deferred<number>()
  node.onBarrier = () => confirmed.promise
  const order: string[] = []
  t.mock.method(node.store, 'list', () => {
    // Each list takes longer than a turn allows.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12)
    order.push('list')
    setImmediate(() => order.push('turn'))
    return []
  })
  const readers = Array.from({ length: 20 }, () => ask({ target: 'GET /v1/kv' }))
  await until(() => node.barriers.length === readers.length)
  const all = t.mock.method(node.store.queues, 'all', () => order.push('queues') && [])
  const other = send('GET', '/v1/queues')
  await until(() => node.barriers.length > readers.length)
  confirmed.resolve(42)
  await other
  await until(() => readers.every(({ status }) => status === 200))
  assert.equal(all.mock.callCount(), 1)
  assert.doesNotMatch(order.join(), /list,list,list/)
  assert.ok(order.slice(0, order.indexOf('queues')).filter((each) => each === 'list').length <= 2, order.join())
})

test('reads beyond the limit of those that wait for room get 429 at once, and small ones still get through', async (t) => {
  const { node, ask, send, fill } = await start(t, { maxCommandBytes: 2 * MiB })
  await fill()
  const body = '{"keys":["large"]}'.padEnd(MiB)
  const count = Math.ceil(maxWaitingReads / 257)
  for (let asked = 1; asked <= count; asked++) {
    ask({ target: 'POST /v1/reads?timeout=60s', body })
    await until(() => node.barriers.length === 2 + asked)
  }
  const read = (body: string) => send('POST', '/v1/reads?timeout=60s', { headers: jsonType, body })
  assert.match(String((await read(body)).json.detail), /^Too many reads/)
  assert.equal((await read('{"keys":["other"]}')).status, 200)
})

test('watches that take all their places leave searches and changes of many jobs possible', async (t) => {
  const { port, ok, refuses } = await startStoreApi(t, {}, { maxStreams: 1 })
  await ok('POST /v1/jobs/mails?id=a', '"needle"')
  await openEvents(t, port, '/v1/kv')
  await refuses(/^429 too-many-streams/, 'GET /v1/jobs/mails/a?wait=1s')
  assert.equal((await ok('GET /v1/jobs/mails?search=needle')).jobs.length, 1)
  assert.equal((await ok('GET /v1/jobs?search=needle')).queues.length, 1)
  assert.equal((await ok('POST /v1/jobs/mails/cancel?search=needle')).count, 1)
})
