// Connections that misbehave, and connections that are open when the API closes.

import assert from 'node:assert/strict'
import { connect, type Socket } from 'node:net'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { ProposalError } from '../../../../../src/server/base/errors.ts'
import type { AppliedCommand } from '../../../../../src/server/node/contract.ts'
import { appliedAt } from '../../../../tools/api/fake-node.ts'
import { jsonType, startApi } from '../../../../tools/api/running-api.ts'

function raw(port: number): { socket: Socket; received: () => string; ended: Promise<string> } {
  const socket = connect(port, '127.0.0.1')
  let text = ''
  socket.on('data', (chunk) => {
    text += String(chunk)
  })
  const ended = new Promise<string>((resolve) => {
    socket.on('error', () => {})
    socket.on('close', () => resolve(text))
  })
  return { socket, received: () => text, ended }
}

const post = (body: string) =>
  `POST /v1/commands HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`

const garbage: readonly [what: string, bytes: string, status: number][] = [
  ['a request that is not HTTP', '\x16\x03\x01\x02\x00\x01\x00\x01', 400],
  ['an unknown method', 'FLY /v1/commands HTTP/1.1\r\n\r\n', 400],
  ['a broken header', 'GET /livez HTTP/1.1\r\nhost localhost\r\n\r\n', 400],
  ['two lengths', `${post('1').replace('content-length: 1', 'content-length: 1\r\ncontent-length: 2')}`, 400],
  ['a broken chunk', `${post('').replace('content-length: 0', 'transfer-encoding: chunked')}zz\r\n`, 400],
  ['a header that is too long', `GET /livez HTTP/1.1\r\nx: ${'x'.repeat(20_000)}\r\n\r\n`, 431],
  ['an HTTP/1.1 request without Host', 'GET /livez HTTP/1.1\r\n\r\n', 400],
]
for (const [what, bytes, status] of garbage) {
  test(`${what} is answered with ${status} and a closed connection, and other clients are served`, async (t) => {
    const { port, node, send } = await startApi(t)
    const { socket, ended } = raw(port)
    socket.write(bytes)
    const text = await ended
    assert.match(text, new RegExp(`^HTTP/1\\.1 ${status} `))
    assert.doesNotMatch(text, /node_modules|\.ts\b/)
    assert.equal((await send('POST', '/v1/commands', { headers: jsonType, body: '1' })).status, 200)
    assert.equal(node.proposals.length, 1)
  })
}

test('garbage after a pending command is not answered, because the client would take the answer for that of the command', async (t) => {
  const { port, node } = await startApi(t)
  node.onPropose = () => new Promise(() => {})
  const { socket, ended } = raw(port)
  socket.write(`${post('1')}garbage\r\n\r\n`)
  assert.doesNotMatch(await ended, /400/)
  assert.equal(node.proposals.length, 1)
})

// Node.js answers these requests itself, and tells no listener of them.
for (const [what, first, status] of [
  ['without a Host', 'GET /livez HTTP/1.1\r\n\r\n', 400],
  ['with an unknown Expect', 'GET /livez HTTP/1.1\r\nhost: localhost\r\nexpect: foo\r\n\r\n', 417],
] as const) {
  test(`an upgrade right after a request ${what} only closes its connection`, async (t) => {
    const { port, send } = await startApi(t)
    const { socket, ended } = raw(port)
    socket.write(
      `${first}GET /v1/channel HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: raft-channel\r\n\r\n`,
    )
    assert.match(await ended, new RegExp(`^(HTTP/1\\.1 ${status} |$)`))
    assert.doesNotMatch(await ended, / 101 /)
    assert.equal((await send('POST', '/v1/commands', { headers: jsonType, body: '1' })).status, 200)
  })
}

test('pipelined commands are answered in order', async (t) => {
  const { port, node } = await startApi(t)
  const release: ((command: AppliedCommand) => void)[] = []
  node.onPropose = () => new Promise((resolve) => release.push(resolve))
  const { socket, received } = raw(port)
  socket.write(post('1') + post('2'))
  await until('both are proposed', () => release.length === 2)
  release[1]?.(appliedAt(2))
  release[0]?.(appliedAt(1))
  await until('both are answered', () => received().includes('"index":2'))
  assert.ok(received().indexOf('"index":1') < received().indexOf('"index":2'))
  socket.destroy()
})

test('commands that arrive together are proposed in one turn of the event loop', async (t) => {
  const { port, node } = await startApi(t)
  let turn = 0
  const count = () => {
    turn++
    counting = setImmediate(count)
  }
  let counting = setImmediate(count)
  t.after(() => clearImmediate(counting))
  const turns: number[] = []
  node.onPropose = async () => {
    turns.push(turn)
    return appliedAt(1)
  }
  const { socket } = raw(port)
  socket.write(post('[1]').repeat(3))
  await until('the commands are proposed', () => turns.length === 3)
  assert.equal(new Set(turns).size, 1)
  socket.destroy()
})

test('ten slow clients do not hold up the others, and get their answers', async (t) => {
  const { port, node, send } = await startApi(t)
  const slow = Array.from({ length: 10 }, () => raw(port))
  const text = post('[1,2,3]')
  for (const { socket } of slow) socket.write(text.slice(0, 30))
  for (let at = 30; at < text.length; at += 20) {
    for (const { socket } of slow) socket.write(text.slice(at, at + 20))
    assert.equal((await send('POST', '/v1/commands', { headers: jsonType, body: '1' })).status, 200)
  }
  await until('the slow ones are answered', () => slow.every(({ received }) => received().startsWith('HTTP/1.1 200')))
  assert.equal(node.proposals.filter(({ command }) => command.payload.length === 7).length, 10)
  for (const { socket } of slow) socket.destroy()
})

test('the API continues to serve after a client disconnects before its answer', async (t) => {
  const { port, node, send } = await startApi(t)
  let release = (_command: AppliedCommand) => {}
  node.onPropose = () =>
    new Promise((resolve) => {
      release = resolve
    })
  const { socket, ended } = raw(port)
  socket.write(post('1'))
  await until('the command is proposed', () => node.proposals.length === 1)
  socket.destroy()
  await ended
  release(appliedAt(1))
  assert.equal((await send('GET', '/livez')).status, 200)
})

test('closing the API answers the pending commands, closes all connections and accepts no new ones', async (t) => {
  const { api, port, node } = await startApi(t)
  const settle: { resolve: (command: AppliedCommand) => void; reject: (error: Error) => void }[] = []
  node.onPropose = () => new Promise((resolve, reject) => settle.push({ resolve, reject }))
  const clients = [raw(port), raw(port)]
  const silent = raw(port)
  const idle = raw(port)
  idle.socket.write('GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n')
  for (const { socket } of clients) socket.write(post('1'))
  await until('the commands are proposed', () => settle.length === 2 && idle.received() !== '')
  const closed = api.close()
  await Promise.all([idle.ended, silent.ended])
  await assert.rejects(
    new Promise((resolve, reject) => connect(port, '127.0.0.1').once('connect', resolve).once('error', reject)),
  )
  settle[0]?.resolve(appliedAt(42))
  settle[1]?.reject(new ProposalError('shutting-down', 'not_applied', 'This node is shutting down.'))
  const texts = await Promise.all(clients.map(({ ended }) => ended))
  const [ok, refused] = texts[0]?.includes('"index":42') ? texts : texts.toReversed()
  assert.match(ok ?? '', /^HTTP\/1\.1 200 [\s\S]*connection: close/i)
  assert.match(refused ?? '', /^HTTP\/1\.1 503 [\s\S]*connection: close[\s\S]*shutting-down/i)
  await closed
  await api.close()
})

test('a command that arrives on an open connection during the close is not proposed', async (t) => {
  const { api, port, node } = await startApi(t)
  let release = (_command: AppliedCommand) => {}
  node.onPropose = () =>
    new Promise((resolve) => {
      release = resolve
    })
  const { socket, ended } = raw(port)
  socket.write(post('1'))
  await until('the first is proposed', () => node.proposals.length === 1)
  const closed = api.close()
  socket.write(post('2'))
  const before = node.proposals.length
  setImmediate(() => release(appliedAt(42)))
  const text = await ended
  assert.match(text, /^HTTP\/1\.1 200 /)
  assert.equal(node.proposals.length, before)
  await closed
})

test('closing the API ends after closeTimeoutMs when the node never answers', async (t) => {
  const { api, port, node } = await startApi(t, { closeTimeoutMs: 50 })
  node.onPropose = () => new Promise(() => {})
  const { socket, ended } = raw(port)
  socket.write(post('1'))
  await until('the command is proposed', () => node.proposals.length === 1)
  await api.close()
  assert.equal(await ended, '')
})
