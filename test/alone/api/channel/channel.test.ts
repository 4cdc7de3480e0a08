// A channel has the rules of HTTP, and the fate of one call never touches the others.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { deferred } from '../../../../src/js/client/calls/waiting.ts'
import { checkEveryMs, maxCalls } from '../../../../src/server/api/channel/channel.ts'
import { roles, type Token } from '../../../../src/server/config/roles.ts'
import { appliedAt } from '../../../tools/api/fake-node.ts'
import { jsonType, startApi } from '../../../tools/api/running-api.ts'
import { startStoreApi } from '../../../tools/api/store-api.ts'
import { callMessage, message, openChannel, upgradeHeaders } from './raw-channel.ts'

const tokens: readonly Token[] = roles.map((role) => ({ name: `${role}-user`, role, token: `token-of-${role}` }))
const as = (role: string) => ({ authorization: `Bearer token-of-${role}` })
const propose = 'POST /v1/commands'
const barrier = 'GET /v1/barrier'

test('a call gets the status, the headers and the body that HTTP gives', async (t) => {
  const { port, send } = await startApi(t)
  const channel = await openChannel(t, port)
  for (const [target, body] of [
    [propose, '"ü😀"'],
    [`${propose}?wait=committed`, '1'],
    [`${propose}?unknown=1`, '1'],
    [propose, '{'],
    [propose, `"${'x'.repeat(200_000)}"`],
    ['GET /v1/kv/missing', ''],
    ['GET /v1/kv/%zz', ''],
    [barrier, ''],
  ] as const) {
    const [method = '', path = ''] = target.split(' ')
    const { status, text, headers } = await send(method, path, { headers: jsonType, ...(body && { body }) })
    const answer = await channel.end(channel.send(target, body))
    assert.deepEqual([answer.status, answer.text], [status, text])
    for (const name of ['content-type', 'raft-index', 'raft-term', 'raft-leader'])
      assert.equal(answer.headers?.[name], headers[name], `${name} of ${target}`)
  }
})

test('a repeat takes effect once, however the name of its key is spelled', async (t) => {
  const { port, ok } = await startStoreApi(t)
  const channel = await openChannel(t, port)
  await channel.call('PUT /v1/kv/a', '1', { 'Idempotency-Key': 'k' })
  assert.equal((await ok('PUT /v1/kv/a', '1', { 'idempotency-key': 'k' })).duplicate, true)
})

test('a job and the answer to its add leave in one write', async (t) => {
  const { port, ok } = await startStoreApi(t)
  const channel = await openChannel(t, port)
  const session = channel.send('POST /v1/sessions')
  const id = /"id":"(\w+)"/.exec((await channel.event(session, 'session')).text)?.[1]
  await ok(`POST /v1/jobs/q/work?slots=1&session=${id}`)
  const added = await channel.end(channel.send('POST /v1/transactions', '{"then":[{"addJob":"q","data":1}]}'))
  assert.equal(added.status, 200, added.text)
  assert.equal((await channel.event(session, 'job')).chunk, added.chunk)
})

test('a session ends when it is cancelled or its connection closes, and not with another call', async (t) => {
  const { port, ok } = await startStoreApi(t)
  const count = async () => (await ok('GET /v1/sessions')).sessions.length
  const channel = await openChannel(t, port)
  const [first, second] = [channel.send('POST /v1/sessions'), channel.send('POST /v1/sessions')]
  await Promise.all([channel.event(first, 'synced'), channel.event(second, 'synced')])
  const slow = channel.send('GET /v1/kv/a', '', { 'raft-min-index': '1000' })
  assert.equal(await channel.call('PUT /v1/kv/a', '1'), '200')
  channel.socket.write(message({ id: slow, cancel: true }))
  assert.equal((await channel.end(slow)).cancel, true)
  assert.equal(await count(), 2)
  channel.socket.write(message({ id: first, cancel: true }))
  await until(async () => (await count()) === 1)
  channel.socket.end()
  await until(async () => (await count()) === 0)
})

test('the upgrade needs a token and a permitted origin, and each call needs the role of its route', async (t) => {
  const { port } = await startApi(t, { tokens })
  await assert.rejects(openChannel(t, port), /got 401/)
  await assert.rejects(openChannel(t, port, { ...as('read'), origin: 'https://example.com' }), /got 403/)
  await assert.rejects(openChannel(t, (await startApi(t)).port, { host: 'example.com' }), /got 403/)
  const reader = await openChannel(t, port, as('read'))
  assert.equal(await reader.call(barrier), '200')
  assert.equal(await reader.call(propose, '1', as('operator')), '403 forbidden-role not_applied')
  const page = await openChannel(t, port, { ...as('application'), origin: 'http://localhost:1' })
  assert.equal(await page.call(propose, '1'), '403 forbidden-host not_applied')
})

for (const change of ['removed', 'lowered'] as const) {
  test(`a ${change} token loses its session's stream at once, and its lock only after its time`, async (t) => {
    const { api, port, ok, pass } = await startStoreApi(t, {}, { tokens })
    const held = async () => (await ok('GET /v1/locks', undefined, as('read'))).locks.length
    const channel = await openChannel(t, port, as('application'))
    const session = channel.send('POST /v1/sessions')
    const id = /"id":"(\w+)"/.exec((await channel.event(session, 'session')).text)?.[1]
    await ok(`POST /v1/locks/a?session=${id}`, undefined, as('application'))
    await channel.event(session, 'held')
    const others = tokens.filter(({ role }) => role !== 'application')
    const lowered = { name: 'ada', role: 'read', token: 'token-of-application' } as const
    api.renewTokens(change === 'removed' ? others : [...others, lowered])
    if (change === 'removed') await channel.closed()
    else {
      assert.equal((await channel.end(session)).cancel, true)
      assert.equal(await channel.call('PUT /v1/kv/a', '1'), '403 forbidden-role not_applied')
    }
    for (let second = 0; second < 9; second++) await pass(1000)
    assert.equal(await held(), 1)
    for (let second = 0; second < 2; second++) await pass(1000)
    await until(async () => (await held()) === 0)
  })
}

test('an invalid call, another route and one call too many are refused alone', async (t) => {
  const { port, node } = await startApi(t)
  const channel = await openChannel(t, port)
  assert.equal(await channel.call('GET /v1/events'), '404 not-found')
  assert.equal(await channel.call(propose, '1', { traceparent: 7 }), '400 invalid-request not_applied')
  assert.equal(await channel.call('PUT /v1/kv/ü', '1'), '400 invalid-request not_applied')
  const applied = deferred<ReturnType<typeof appliedAt>>()
  node.onPropose = () => applied.promise
  const waiting = Array.from({ length: maxCalls }, () => channel.send(propose, '1'))
  assert.equal(await channel.call(propose, '1'), '429 too-many-streams not_applied')
  applied.resolve(appliedAt(42))
  for (const id of waiting) assert.equal(await channel.summary(id), '200')
  assert.equal(await channel.call(propose, '1'), '200')
})

test('bytes that are not messages close the channel, with the cause', async (t) => {
  const { port, node } = await startApi(t)
  node.onBarrier = () => new Promise(() => {})
  const twice = callMessage(1, barrier).repeat(2)
  for (const bytes of ['GET /', '01:', '1234567890', '16385:', '2:{};', message(null), message({ id: 0.5 }), twice]) {
    const channel = await openChannel(t, port)
    channel.socket.write(bytes)
    assert.equal(await channel.summary(0), '400 invalid-request', bytes)
    await channel.closed()
  }
})

test('an arriving body counts in the budget of all connections, until its connection breaks', async (t) => {
  const { port, send } = await startApi(t, { maxCommandBytes: 20_000, maxPendingBytes: 10_000 })
  const lines = { 'content-type': 'application/x-ndjson' }
  const batch = async () =>
    (await send('POST', '/v1/commands/batch', { headers: lines, body: '1'.repeat(5000) })).status
  const channel = await openChannel(t, port)
  channel.socket.write(callMessage(1, propose, '1'.repeat(9000)).slice(0, -100))
  await until(async () => (await batch()) === 429)
  const other = await openChannel(t, port)
  const late = callMessage(9, propose, '1'.repeat(9000))
  other.socket.write(late.slice(0, -100))
  assert.equal(await other.summary(9), '429 too-many-proposals not_applied')
  other.socket.write(late.slice(-100))
  assert.equal(await other.call(barrier), '200')
  channel.socket.destroy()
  await until(async () => (await batch()) === 200)
})

test('a call that is cut off at any byte proposes nothing', async (t) => {
  const { port, node } = await startApi(t)
  const whole = callMessage(1, propose, '1234')
  for (let length = 0; length < whole.length; length++) {
    const { socket } = await openChannel(t, port)
    await once(socket.end(whole.slice(0, length)), 'close')
  }
  assert.equal(await (await openChannel(t, port)).call(propose, '5'), '200')
  assert.deepEqual(
    node.proposals.map(({ command }) => String(command.payload)),
    ['5'],
  )
})

test('a body that stalls times out alone, and only a channel without calls is closed as idle', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const { port, node } = await startApi(t)
  const applied = deferred<ReturnType<typeof appliedAt>>()
  node.onPropose = () => applied.promise
  const [idle, channel] = [await openChannel(t, port), await openChannel(t, port)]
  const waiting = channel.send(propose, '1')
  const stalled = callMessage(9, propose, '1234')
  channel.socket.write(stalled.slice(0, -3))
  await until(() => {
    t.mock.timers.tick(checkEveryMs)
    return channel.messages.length > 0
  })
  assert.equal(await channel.summary(9), '408 request-timeout not_applied')
  for (let check = 0; check < 20; check++) t.mock.timers.tick(checkEveryMs)
  await idle.closed()
  channel.socket.write(stalled.slice(-3))
  applied.resolve(appliedAt(42))
  assert.deepEqual([await channel.summary(waiting), await channel.call(barrier)], ['200', '200'])
  assert.equal(node.proposals.length, 1)
})

test('no calls are read from a client that reads no answers', async (t) => {
  const { port, node, send } = await startApi(t)
  node.onPropose = async () => appliedAt(42, { result: `"${'x'.repeat(1024 * 1024)}"` })
  const channel = await openChannel(t, port)
  channel.socket.pause()
  const ids: number[] = []
  // An answer through HTTP shows that the node has had the time to read the call.
  for (let count = 0; count < 60; count++) {
    ids.push(channel.send(propose, '1'))
    await send('GET', '/livez')
  }
  assert.ok(node.proposals.length < 50, `${node.proposals.length} calls were read`)
  channel.socket.resume()
  for (const id of ids) assert.equal((await channel.end(id)).status, 200)
})

test('a stop answers the calls in progress, refuses new ones, and then closes the channel', async (t) => {
  const { api, port, node } = await startApi(t, { closeTimeoutMs: 600_000 })
  const applied = deferred<ReturnType<typeof appliedAt>>()
  node.onPropose = () => applied.promise
  const [idle, channel] = [await openChannel(t, port), await openChannel(t, port)]
  const waiting = channel.send(propose, '1')
  await until(() => node.proposals.length === 1)
  const closed = api.close()
  await idle.closed()
  assert.equal(await channel.call(propose, '2'), '503 shutting-down not_applied')
  applied.resolve(appliedAt(42))
  assert.equal(await channel.summary(waiting), '200')
  await Promise.all([closed, channel.closed()])
})

test('a stop cuts a channel whose call gets no answer', async (t) => {
  const { api, port, node } = await startApi(t, { closeTimeoutMs: 1 })
  node.onPropose = () => new Promise(() => {})
  const channel = await openChannel(t, port)
  channel.send(propose, '1')
  await until(() => node.proposals.length === 1)
  await Promise.all([api.close(), channel.closed()])
})

test('a full listener closes an idle channel for a new connection, and never a busy one', async (t) => {
  const { port, node, send } = await startApi(t, { openFileLimit: () => 4 })
  node.onPropose = () => new Promise(() => {})
  const [busy, idle] = [await openChannel(t, port), await openChannel(t, port)]
  busy.send(propose, '1')
  await until(() => node.proposals.length === 1)
  assert.equal((await send('GET', '/livez')).status, 200)
  await idle.closed()
  assert.equal(await busy.call(barrier), '200')
})

test('a request that offers another upgrade is served as before, with its body', async (t) => {
  const { port, node } = await startApi(t)
  for (const offer of [{ connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c' }, upgradeHeaders]) {
    const headers = { ...jsonType, ...offer }
    const sent = request({ host: '127.0.0.1', port, method: 'POST', path: '/v1/commands', headers, agent: false })
    const [response] = (await once(sent.end('7'), 'response')) as [IncomingMessage]
    assert.equal(response.statusCode, 200, await text(response))
    assert.equal(String(node.proposals.pop()?.command.payload), '7')
  }
})

test('calls may follow the upgrade at once, but the upgrade may not overtake an answer', async (t) => {
  const { port, node } = await startApi(t)
  const upgrade = 'GET /v1/channel HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: raft-channel\r\n\r\n'
  const eager = connect(port, '127.0.0.1')
  t.after(() => eager.destroy())
  eager.write(upgrade + callMessage(1, propose, '1'))
  await until(() => node.proposals.length === 1)
  node.onBarrier = () => new Promise(() => {})
  const early = connect(port, '127.0.0.1')
  early.write(`GET /v1/barrier HTTP/1.1\r\nhost: localhost\r\n\r\n${upgrade}`)
  assert.equal(await text(early), '')
})
