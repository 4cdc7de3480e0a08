// The hooks in a server that closes, and in one that limits the time of requests. The sidecar asks for the position
// every second, on a connection that stays open.

import assert from 'node:assert/strict'
import { createServer, type Server, type ServerOptions, type ServerResponse } from 'node:http'
import { type AddressInfo, createConnection } from 'node:net'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import express from 'express'
import { fastify } from 'fastify'
import { Client } from 'undici'
import { until } from '../../../../../scripts/harness/until.ts'
import { createHooks, type Hooks, type HooksOptions } from '../../../../../src/js/client/hooks.ts'
import { batch } from '../../../../tools/client/hook-kit.ts'

const limits = { requestTimeout: 50, headersTimeout: 50, connectionsCheckingInterval: 10 } satisfies ServerOptions

const mounts: readonly (readonly [name: string, mount: (hooks: Hooks) => Promise<Server>])[] = [
  ['node:http', async (hooks) => createServer(limits, hooks)],
  ['Express', async (hooks) => createServer(limits, express().use('/raft', hooks))],
  [
    'Fastify',
    async (hooks) => {
      const app = fastify({ serverFactory: (handler) => createServer(limits, handler) })
      await app.register(hooks.fastify, { prefix: '/raft' })
      await app.ready()
      return app.server
    },
  ],
]

/** Requests on one connection, as the sidecar sends them. */
function connect(t: TestContext, port: number) {
  const client = new Client(`http://127.0.0.1:${port}`)
  t.after(() => client.destroy())
  return async (method: 'GET' | 'POST' | 'PUT', path: string, body: string | AsyncIterable<string> | null = null) => {
    const headers = { 'raft-position': '9', 'raft-length': '5' }
    const response = await client.request({ method, path: `/raft/${path}`, headers, body: body as string })
    return { status: response.statusCode, text: await response.body.text() }
  }
}

async function listen(t: TestContext, server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return (server.address() as AddressInfo).port
}

/** Resolves when the server has closed the connection because a request took too long. */
async function expire(port: number): Promise<void> {
  const socket = createConnection(port, '127.0.0.1')
  socket.write('PUT / HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\nbegin')
  assert.match(await text(socket), /^HTTP\/1.1 408 /)
}

for (const [name, mount] of mounts) {
  test(`with ${name}, a state may take longer to arrive than the server allows for other requests`, async (t) => {
    let state = ''
    const options: HooksOptions = {
      apply: () => null,
      snapshot: () => state,
      restore: async (incoming) => {
        state = await incoming.text()
      },
    }
    const server = await mount(createHooks({ ...options, secret: null }))
    const send = connect(t, await listen(t, server))
    // On a busy machine, a new connection may reach the limit before its first request.
    await until('a connection', () =>
      send('GET', 'position').then(
        ({ status }) => status === 200 || null,
        () => null,
      ),
    )
    const other = await listen(t, createServer(limits))
    const slowly = async function* () {
      yield 'be'
      // Requests that began later reach the same limit, so this one has reached it, too.
      for (let n = 0; n < 2; n++) await expire(other)
      yield 'gin'
    }
    assert.equal((await send('PUT', 'snapshot', slowly())).status, 204)
    assert.equal(state, 'begin')
    await until('the limit of the server', () => server.requestTimeout === limits.requestTimeout)
  })
}

/**
 * An application whose `apply` waits until the test ends it. `next` resolves when a command has arrived, with the
 * function that ends it.
 */
function pausing() {
  const waiting: (() => void)[] = []
  const apply = (command: unknown) => new Promise((resolve) => waiting.push(() => resolve(command)))
  return { apply, next: () => until('a command', () => waiting.shift()) }
}

/** Asks for the position again and again, as the sidecar does, until the connection is closed. */
function refused(send: ReturnType<typeof connect>): Promise<true> {
  const isRefused = () =>
    send('GET', 'position').then(
      () => null,
      () => true as const,
    )
  return until('the end of the connection', isRefused)
}

test('hooks with their own server close as soon as the command in progress is applied', async (t) => {
  const { apply, next } = pausing()
  const hooks = createHooks({ apply, secret: null })
  const port = await hooks.listen(0)
  const send = connect(t, port)
  const answer = send('POST', 'apply', batch(0, [1]))
  const command = await next()
  const closed = hooks.close()
  command()
  assert.deepEqual(JSON.parse((await answer).text), { results: [1] })
  await refused(send)
  await closed
  await hooks.close()
})

test('an application server that closes gets the results that its requests in progress wait for, and then ends', async (t) => {
  const { apply, next } = pausing()
  const hooks = createHooks({ apply, secret: null })
  const others: ServerResponse[] = []
  const server = createServer((request, response) => {
    if (request.url === '/raft/mine') others.push(response)
    else void hooks(request, response)
  })
  const port = await listen(t, server)
  const [sidecar, client] = [connect(t, port), connect(t, port)]
  assert.equal((await sidecar('GET', 'position')).status, 200)
  const answered = client('GET', 'mine')
  await until('the other request', () => others[0])
  const closed = new Promise((resolve) => server.close(resolve))
  for (const index of [1, 2]) {
    const result = sidecar('POST', 'apply', batch(index - 1, [index]))
    const endCommand = await next()
    endCommand()
    assert.deepEqual(JSON.parse((await result).text), { results: [index] })
  }
  others[0]?.end('done')
  assert.equal((await answered).text, 'done')
  await refused(sidecar)
  await closed
})

test('an application server closes although its clients send one request after the other', async (t) => {
  const hooks = createHooks({ apply: () => null, secret: null })
  let last: ServerResponse | null = null
  const server = createServer((request, response) => {
    if (request.url !== '/raft/mine') return void hooks(request, response)
    // There is always a request in progress, because each one waits for the next one.
    last?.end()
    last = response
  })
  const port = await listen(t, server)
  assert.equal((await connect(t, port)('GET', 'position')).status, 200)
  let answers = 0
  const clients = [connect(t, port), connect(t, port)].map(async (send) => {
    while (await send('GET', 'mine').catch(() => null)) answers++
    last?.end()
  })
  await until('some answers', () => answers > 4)
  let isClosed = false
  server.close(() => {
    isClosed = true
  })
  await until('the end of the server', () => isClosed)
  await Promise.all(clients)
})
