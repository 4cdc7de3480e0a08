// When the client takes its channel, when it falls back to HTTP, and what a channel that breaks does to its calls.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import http from 'node:http'
import { syncBuiltinESMExports } from 'node:module'
import { type AddressInfo, connect as connectTcp, createServer, type Server, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import type { Client, ClientOptions } from '../../../../../src/js/client/client.ts'
import { startApi } from '../../../../tools/api/running-api.ts'
import { startStoreApi } from '../../../../tools/api/store-api.ts'
import { connect, failure } from '../../../../tools/client/client-kit.ts'

async function listen(t: TestContext, server: Server): Promise<string> {
  const sockets: Socket[] = []
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Passes bytes on. `left` is how many more a channel gets in each direction before it breaks. */
async function tap(t: TestContext, port: number, options: ClientOptions = {}) {
  const seen = { http: '', channel: '', upgrades: 0, open: 0, isSilent: false }
  const left = { up: Number.POSITIVE_INFINITY, down: Number.POSITIVE_INFINITY }
  const server = createServer({ noDelay: true }, (near) => {
    const far = connectTcp({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {})
    let isChannel = false
    const pass = (way: 'up' | 'down', to: Socket) => (bytes: Buffer) => {
      if (way === 'up') seen[isChannel ? 'channel' : 'http'] += bytes
      if (isChannel && seen.isSilent) return
      if (isChannel && bytes.length > left[way]) {
        to.end(bytes.subarray(0, left[way]))
        left[way] = Number.POSITIVE_INFINITY
        return
      }
      if (isChannel) left[way] -= bytes.length
      to.write(bytes)
      if (!String(bytes).startsWith('HTTP/1.1 101')) return
      isChannel = true
      seen.upgrades++
      seen.open++
      near.on('close', () => seen.open--)
    }
    near.on('data', pass('up', far)).on('close', () => far.destroy())
    far.on('data', pass('down', near)).on('close', () => near.destroy())
  })
  const url = await listen(t, server)
  const client = connect(t, { url, onError: () => {}, ...options })
  /** Makes calls until one takes the channel. */
  async function warm(): Promise<void> {
    seen.channel = ''
    await until(async () => (await client.kv.get('none')) === null && seen.channel !== '')
    seen.http = ''
    seen.channel = ''
  }
  return { url, client, seen, left, warm }
}

async function useEverything(client: Client): Promise<void> {
  const queue = client.queue('q')
  const done = new Promise((resolve) => queue.work(({ data }) => resolve(data), { stopOnSignals: false }))
  await queue.add('ü😀')
  assert.equal(await done, 'ü😀')
  await Promise.all([client.kv.set('a', 1), client.kv.set('b', 2)])
  const items = await Promise.all([client.kv.get('a'), client.kv.get('b')])
  assert.deepEqual(
    items.map((item) => item?.value),
    [1, 2],
  )
  await client.close()
}

test('transactions, reads and the session share one connection, which closes with the client', async (t) => {
  const { port } = await startStoreApi(t, {}, { token: 'secret' })
  const { client, seen, warm } = await tap(t, port, { token: 'secret', pings: true })
  await warm()
  await useEverything(client)
  for (const path of ['/v1/sessions?', '/v1/transactions?', '/v1/transactions/batch', '/v1/reads'])
    assert.deepEqual([seen.channel.includes(path), seen.http.includes(path)], [true, false], path)
  assert.equal(seen.upgrades, 1)
  await until(() => seen.open === 0)
})

test('a client with the option `fetch` asks for no channel', async (t) => {
  const { client, seen } = await tap(t, (await startStoreApi(t)).port, { fetch })
  await useEverything(client)
  assert.doesNotMatch(seen.http, /v1\/channel/)
})

test('a tool that adds headers to the requests of node:http sees every call', async (t) => {
  const { client, seen } = await tap(t, (await startStoreApi(t)).port)
  const { request } = http
  const replaced = t.mock.method(http, 'request', (...given: Parameters<typeof request>) =>
    request(...given).setHeader('x-trace', '1'),
  )
  syncBuiltinESMExports()
  t.after(() => {
    replaced.mock.restore()
    syncBuiltinESMExports()
  })
  await useEverything(client)
  assert.equal(seen.channel, '')
})

test('a listener for the requests of node:http sees the session, even when a channel is open', async (t) => {
  const { client, seen, warm } = await tap(t, (await startStoreApi(t)).port)
  await warm()
  const listener = () => {}
  subscribe('http.client.request.start', listener)
  t.after(() => unsubscribe('http.client.request.start', listener))
  await useEverything(client)
  assert.equal(seen.channel, '')
})

const switching = 'HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\n'
const upgradeAnswers: Readonly<Record<string, string | null>> = {
  'a proxy does not know the path': 'HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n',
  'a proxy forbids upgrades': 'HTTP/1.1 403 Forbidden\r\n\r\n',
  'a proxy drops the header': 'HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}',
  'a proxy names itself in the upgrade': `${switching}upgrade: raft-channel\r\nvia: 1.1 proxy\r\n\r\n`,
  'the upgrade is to another protocol': `${switching}upgrade: websocket\r\n\r\n`,
  'the upgrade gets no answer': '',
  'the upgrade loses its connection': null,
}
for (const [when, answer] of Object.entries(upgradeAnswers)) {
  test(`everything goes through HTTP when ${when}`, async (t) => {
    const { port } = await startStoreApi(t)
    const proxy = http.createServer((asked, response) => {
      const { method, url: path, headers } = asked
      const sent = http.request({ host: '127.0.0.1', port, method, path, headers, agent: false }, (got) =>
        got.pipe(response.writeHead(Number(got.statusCode), got.headers)),
      )
      response.on('close', () => sent.destroy())
      asked.pipe(sent.on('error', () => response.destroy()))
    })
    let upgrades = 0
    proxy.on('upgrade', (_asked, socket) => {
      upgrades++
      if (answer === null) socket.destroy()
      else socket.write(answer)
    })
    await useEverything(connect(t, { url: await listen(t, proxy) }))
    assert.ok(upgrades > 0)
  })
}

test('what a channel cannot take goes through HTTP, and leaves the channel open', async (t) => {
  const { port } = await startStoreApi(t, {}, { maxCommandBytes: 1024 * 1024 })
  const { client, seen, warm } = await tap(t, port)
  await warm()
  await client.kv.set('large', 'x'.repeat(600_000))
  assert.equal((await failure(client.kv.get('k'.repeat(20_000)))).code, 'headers-too-large')
  await assert.rejects(client.propose(1, { traceparent: 'a\r\nb: c' }), TypeError)
  assert.equal(seen.channel, '')
  await Promise.all(Array.from({ length: 300 }, (_, at) => client.kv.set('a', at, { idempotencyKey: `k${at}` })))
  assert.deepEqual([seen.channel !== '', seen.upgrades, seen.open], [true, 1, 1])
})

for (const way of ['up', 'down'] as const) {
  test(`a write takes effect once, at whichever byte its channel breaks on the way ${way}`, async (t) => {
    const { port, kit } = await startStoreApi(t)
    // Without the jitter, a repeat does not wait.
    t.mock.method(Math, 'random', () => 0)
    const { client, left, warm } = await tap(t, port)
    for (let bytes = 0; ; bytes++) {
      await warm()
      const before = kit.node.store.appliedIndex
      left[way] = bytes
      const { modifiedIndex, duplicate } = await client.kv.set('a', bytes)
      assert.deepEqual([modifiedIndex, kit.node.store.appliedIndex], [before + 1, before + 1])
      if (Number.isFinite(left[way])) return assert.ok(bytes > 100)
      assert.equal(duplicate === true, way === 'down', `after ${bytes} bytes`)
    }
  })
}

test('a call that is given up ends neither the session nor other calls', async (t) => {
  const { port } = await startStoreApi(t)
  const { client, seen } = await tap(t, port, { pings: true })
  const session = await client.session()
  const abort = new AbortController()
  const slow = client.kv.get('a', { minIndex: 1000, signal: abort.signal })
  await client.kv.set('a', 1)
  abort.abort(new Error('given up'))
  await assert.rejects(slow, /given up/)
  await client.kv.set('a', 2, { session: true })
  assert.match(seen.channel, /"cancel":true/)
  assert.deepEqual([session.signal.aborted, seen.upgrades, seen.open], [false, 1, 1])
})

test('a time-out on a silent channel has an unknown outcome, and later calls take another connection', async (t) => {
  const { client, seen, warm } = await tap(t, (await startStoreApi(t)).port)
  await warm()
  seen.isSilent = true
  const { code, outcome } = await failure(client.kv.set('a', 1, { timeoutMs: 100 }))
  assert.deepEqual([code, outcome], ['no-answer', 'unknown'])
  await until(() => seen.open === 0)
  assert.equal(await client.kv.get('a'), null)
})

test('a call that times out on a silent channel leaves the session on it open', async (t) => {
  const { port, ok } = await startStoreApi(t)
  const client = connect(t, { url: `http://127.0.0.1:${port}` })
  const session = await client.session()
  // The node's clock stands still, so it neither ends this wait nor confirms the session.
  assert.equal((await failure(client.kv.get('a', { minIndex: 1000, timeoutMs: 100 }))).code, 'no-answer')
  await client.kv.set('a', 1, { session: true })
  assert.deepEqual([session.signal.aborted, (await ok('GET /v1/sessions')).sessions.length], [false, 1])
})

test('closing the client ends a call on the channel', async (t) => {
  const { port, node } = await startApi(t)
  const { client, seen, warm } = await tap(t, port)
  await warm()
  node.onPropose = () => new Promise(() => {})
  const failed = failure(client.propose(1))
  await until(() => node.proposals.length === 1)
  await client.close()
  assert.deepEqual([(await failed).code, (await failed).outcome], ['client-closed', 'unknown'])
  await until(() => seen.open === 0)
})

test('a process waits for its answers, and an idle channel does not keep it alive', async (t) => {
  const { url, seen } = await tap(t, (await startStoreApi(t)).port)
  const source = new URL('../../../../../src/js/client/client.ts', import.meta.url).href
  const program = `const raft = (await import('${source}')).createClient({ url: '${url}' })
    for (let i = 0; i < 50; i++) await raft.kv.set('a', i)`
  const child = spawn(process.execPath, ['--import', 'tsx', '--input-type=module', '-e', program], { stdio: 'inherit' })
  t.after(() => child.kill())
  assert.deepEqual(await once(child, 'exit'), [0, null])
  assert.match(seen.channel, /2:49,$/)
})
