// Direct connections, against a server that answers with the exact bytes of each test.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import http from 'node:http'
import { syncBuiltinESMExports } from 'node:module'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { until } from '../../../scripts/harness/until.ts'
import type { Client } from '../../../src/client/client.ts'
import { connect, failure, place } from '../client-kit.ts'

const body = JSON.stringify({ results: ['ü', '😀'].map((result) => ({ ...place, result })) })
const length = Buffer.byteLength(body)
const head = `HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: ${length}\r\nraft-index: 42\r\n`
const usual = `${head}Connection: keep-alive\r\n\r\n${body}`

/** Each request gets the next of `answers`. The last answer is repeated. */
async function serve(t: TestContext, ...answers: readonly (string | ((socket: Socket) => unknown))[]) {
  const sockets: Socket[] = []
  const requests: string[] = []
  const server = createServer({ noDelay: true }, (socket) => {
    let text = ''
    sockets.push(socket.on('error', () => {}))
    socket.on('data', (part) => {
      text += part
      if (!text.endsWith('1\n2')) return
      const answer = answers[Math.min(requests.push(text), answers.length) - 1] ?? ''
      text = ''
      if (typeof answer === 'string') socket.write(answer)
      else answer(socket)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return { url, server, sockets, requests, client: connect(t, { url, token: 'secret' }) }
}

async function proposeTwo(client: Client): Promise<void> {
  const answers = await Promise.all([client.propose(1), client.propose(2)])
  assert.deepEqual(
    answers.map(({ result }) => result),
    ['ü', '😀'],
  )
}

/** The client reads the first part before the second one leaves, because it is in this process. */
function inTwoParts(at: number) {
  const bytes = Buffer.from(usual)
  return (socket: Socket) =>
    socket.write(bytes.subarray(0, at), () => setTimeout(() => socket.write(bytes.subarray(at))))
}

test('requests follow each other on one connection, and carry the token', async (t) => {
  const { client, url, sockets, requests } = await serve(t, usual, inTwoParts(Buffer.byteLength(usual) - 6), usual)
  for (let i = 0; i < 3; i++) await proposeTwo(client)
  assert.deepEqual([sockets.length, requests.length], [1, 3])
  const start = `POST /v1/commands/batch?timeout=10000ms HTTP/1.1\r\nhost: ${new URL(url).host}\r\ncontent-length: 3\r\n`
  assert(requests[0]?.startsWith(`${start}authorization: Bearer secret\r\n`), requests[0])
})

const unusual = {
  'in chunks': `HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n${length.toString(16)}\r\n${body}\r\n0\r\n\r\n`,
  'that ends with its connection': (socket: Socket) => socket.end(`HTTP/1.0 200 OK\r\n\r\n${body}`),
  'after which the connection closes': `${head}connection: close\r\n\r\n${body}`,
  'after an interim one': `HTTP/1.1 103 Early Hints\r\n\r\n${usual}`,
  'whose head arrives in parts': inTwoParts(30),
}
for (const [what, answer] of Object.entries(unusual)) {
  test(`an answer ${what} is read without a repeat of its request`, async (t) => {
    const { client, sockets, requests } = await serve(t, answer, usual)
    for (let i = 0; i < 3; i++) await proposeTwo(client)
    assert.deepEqual([sockets.length, requests.length], [2, 3])
    await until(() => sockets[0]?.destroyed)
  })
}

const broken = {
  'is missing': (socket: Socket) => socket.destroy(),
  'breaks off in its head': (socket: Socket) => socket.end(usual.slice(0, 30)),
  'breaks off in its body': (socket: Socket) => socket.end(usual.slice(0, -1)),
  'is reset in its chunks': (socket: Socket) =>
    socket.write(unusual['in chunks'].slice(0, -20), () => setTimeout(() => socket.resetAndDestroy())),
  'is not HTTP': 'SSH-2.0-OpenSSH\r\n',
}
for (const [what, answer] of Object.entries(broken)) {
  test(`a request is repeated with the same key when its answer ${what}`, async (t) => {
    const { client, sockets, requests } = await serve(t, answer, usual)
    await proposeTwo(client)
    await until(() => sockets[0]?.destroyed)
    const keys = requests.map((request) => /idempotency-key: (.+)/.exec(request)?.[1])
    assert.deepEqual(keys, [keys[0] ?? 'a key', keys[0]])
  })
}

test('a connection is not used again after the server has closed it, or has sent bytes that answer nothing', async (t) => {
  const { client, sockets, requests } = await serve(t, usual)
  await proposeTwo(client)
  await once(sockets[0]?.end() as Socket, 'close')
  await proposeTwo(client)
  await new Promise((resolve) => sockets[1]?.write(usual.replace('ü', 'ö'), resolve))
  // The client reads its socket between these two.
  await nextTurn()
  await nextTurn()
  await proposeTwo(client)
  assert.deepEqual([sockets.length, requests.length], [3, 3])
})

test('a refused connection is reported as a request that had no effect', async (t) => {
  const { url, server } = await serve(t)
  await once(server.close(), 'close')
  const { code, outcome } = await failure(proposeTwo(connect(t, { url, retryUnreachable: false })))
  assert.deepEqual([code, outcome], ['unreachable', 'not_applied'])
})

const unfinished = {
  nothing: '',
  'a part of a head': 'HTTP/1.1 200',
  'a part of a chunk': unusual['in chunks'].slice(0, -20),
  'a head without a length': 'HTTP/1.1 200 OK\r\n\r\n',
}
for (const [what, answer] of Object.entries(unfinished)) {
  test(`closing the client ends a request that has got ${what}`, async (t) => {
    const { client, sockets, requests } = await serve(t, answer)
    const failed = failure(proposeTwo(client))
    await until(() => requests.length === 1)
    await nextTurn()
    await nextTurn()
    await client.close()
    assert.deepEqual([(await failed).code, (await failed).outcome], ['client-closed', 'unknown'])
    await until(() => sockets[0]?.destroyed)
  })
}

test('a token with a line break is refused, and adds no header', async (t) => {
  const { url, requests } = await serve(t, usual)
  await assert.rejects(proposeTwo(connect(t, { url, token: 'a\r\nx-more: 1' })), TypeError)
  assert.deepEqual(requests, [])
})

test('a tool that replaces the function `request` of node:http sees gathered writes', async (t) => {
  const { client } = await serve(t, usual)
  const replaced = t.mock.method(http, 'request')
  syncBuiltinESMExports()
  t.after(() => {
    replaced.mock.restore()
    syncBuiltinESMExports()
  })
  await proposeTwo(client)
  assert.match(Object(replaced.mock.calls[0]?.arguments[0]).path, /^\/v1\/commands\/batch/)
})

test('a process waits for its answer, and an idle connection does not keep it alive', async (t) => {
  const { url } = await serve(t, usual)
  const source = new URL('../../../src/client/client.ts', import.meta.url).href
  const program = `const raft = (await import('${source}')).createClient({ url: '${url}' })
    for (let i = 0; i < 2; i++) await Promise.all([raft.propose(1), raft.propose(2)])`
  const child = spawn(process.execPath, ['--import', 'tsx', '--input-type=module', '-e', program], { stdio: 'inherit' })
  t.after(() => child.kill())
  assert.deepEqual(await once(child, 'exit'), [0, null])
})
