// The client behind a proxy on the machine of its sidecar.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer as createHttpServer, request } from 'node:http'
import { type AddressInfo, connect as connectTcp, createServer, type Server, type Socket } from 'node:net'
import { after, before, type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { deferred } from '../../../../../src/js/client/calls/waiting.ts'
import type { ClientOptions } from '../../../../../src/js/client/client.ts'
import { connect, failure } from '../../../../tools/client/client-kit.ts'

let cluster: ClusterProcesses
let apiUrl = ''

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  await cluster.serve()
  apiUrl = cluster.get('n1').apiUrl
})
after(() => cluster.close())

async function listen(t: TestContext, server: Server, options: ClientOptions) {
  const sockets: Socket[] = []
  server.on('connection', (socket) => sockets.push(socket))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const raft = connect(t, { url, onError: () => {}, ...options })
  function stop(): void {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  t.after(stop)
  return { raft, stop }
}

function tcpProxy(): Server {
  return createServer((near) => {
    const far = connectTcp(Number(new URL(apiUrl).port), '127.0.0.1')
    near.on('error', () => {}).on('close', () => far.destroy())
    near.pipe(far.on('error', () => {})).pipe(near)
  })
}

/** Answers with the page while `isDown`. `targets` has the paths of all requests, with their queries. */
function httpProxy(status: number, page: string) {
  const state = { isDown: true, targets: [] as string[] }
  const server = createHttpServer((asked, answer) => {
    state.targets.push(String(asked.url))
    if (state.isDown) return void asked.resume().on('end', () => answer.writeHead(status).end(page))
    const sent = request(apiUrl + asked.url, { method: asked.method, headers: asked.headers }, (got) =>
      got.pipe(answer.writeHead(Number(got.statusCode), got.headers)),
    )
    answer.on('close', () => sent.destroy())
    asked.pipe(sent.on('error', () => answer.destroy()))
  })
  return { state, server }
}

for (const [status, page] of [
  [502, '<h1>Bad Gateway</h1>'],
  [503, '{"code":"Unavailable","message":"no healthy upstream"}'],
  [504, ''],
  [429, '{"code":429}'],
] as const) {
  test(`calls, locks, watches and workers outlast the page ${status} of a proxy`, async (t) => {
    const { state, server } = httpProxy(status, page)
    const { raft } = await listen(t, server, {})
    const queue = raft.queue(`page-${status}`)
    const worker = queue.work(({ data }) => data, { stopOnSignals: false })
    async function watch(): Promise<unknown> {
      for await (const { type } of raft.kv.watch('none')) return type
      return null
    }
    const results = [1, 2].map(async (data) => queue.result((await queue.add(data)).id))
    const ends = Promise.all([...results, raft.lock(queue.name, () => 'held'), watch(), raft.kv.get('none')])
    const paths = ['/v1/sessions', '/v1/transactions/batch', '/v1/kv?', '/v1/kv/none']
    await until(() => paths.every((path) => state.targets.filter((target) => target.startsWith(path)).length > 1))
    state.isDown = false
    assert.deepEqual(await ends, [1, 2, 'held', 'synced', null])
    await worker.stop()
  })
}

test('the page of a proxy is final for a client that does not wait for its sidecar', async (t) => {
  const { state, server } = httpProxy(502, '<h1>Bad Gateway</h1>')
  const { raft } = await listen(t, server, { retryUnreachable: false })
  const { code, status, outcome, message } = await failure(raft.kv.set('k', 1))
  assert.deepEqual([code, status, outcome, state.targets.length], ['malformed-answer', 502, 'unknown', 1])
  assert.match(message, /502 is not from a sidecar/)
})

test('a request without an idempotency key is not repeated after the page of a proxy', async (t) => {
  const { state, server } = httpProxy(504, '')
  const { raft } = await listen(t, server, {})
  assert.equal((await failure(raft.queue('q').removeAll('waiting'))).outcome, 'unknown')
  assert.equal(state.targets.length, 1)
})

for (const [name, options] of [
  ['own connections', {}],
  ['a given fetch', { fetch }],
] as const) {
  test(`the signal of a lock aborts before the next holder starts, when a TCP proxy stops (${name})`, async (t) => {
    const { raft, stop } = await listen(t, tcpProxy(), options)
    const held = deferred<AbortSignal>()
    const work = ({ signal }: { readonly signal: AbortSignal }) => {
      held.resolve(signal)
      return once(signal, 'abort')
    }
    const lost = failure(raft.lock(name, work, { again: false }))
    const signal = await held.promise
    stop()
    assert.equal(await connect(t, { url: apiUrl }).lock(name, () => signal.aborted), true)
    assert.equal((await lost).code, 'lock-lost')
  })
}

for (const [when, options] of [
  ['the option `pings` asks for it', { pings: true }],
  ['it cannot see its own port', { fetch }],
] as const) {
  test(`a client without a proxy pings when ${when}`, async (t) => {
    const { id } = await connect(t, { url: apiUrl, ...options }).session()
    assert.equal((await fetch(`${apiUrl}/v1/sessions/${id}/ping`, { method: 'POST' })).status, 200)
  })
}

test('a client without a proxy does not ping', async (t) => {
  const { id } = await connect(t, { url: apiUrl }).session()
  // The sidecar refuses the ping of a session that needs none.
  assert.equal((await fetch(`${apiUrl}/v1/sessions/${id}/ping`, { method: 'POST' })).status, 410)
})
