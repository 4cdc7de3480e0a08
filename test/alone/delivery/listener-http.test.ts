// Requests to the application over real sockets: their headers, closed connections, and answers that suggest a mistake.

import assert from 'node:assert/strict'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { type TestContext, test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { HookClient, type HookRequest } from '../../../src/server/delivery/http/hook-client.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { connectListener } from '../../../src/server/delivery/listener/connect.ts'
import type { DeliveryAttempt } from '../../../src/server/node/ports.ts'
import { realClock, startServer } from '../../tools/delivery/test-server.ts'
import { command, recordLog, setUpWith } from './kit.ts'
import { setUp } from './listener-kit.ts'

type Handler = (request: IncomingMessage, body: Buffer, response: ServerResponse) => void

async function serve(t: TestContext, handle: Handler) {
  const server = await startServer(handle)
  t.after(() => server.stop())
  return server
}

/** Connects a listener that has the commands through 6. */
async function listen(t: TestContext, handle: Handler, options: object = {}) {
  const { url } = await serve(t, handle)
  const { log, clock, disk } = setUp(6)
  const logged: string[] = []
  const attempts: DeliveryAttempt[] = []
  const listener = connectListener({
    ...{ url, healthPath: null, cluster: 'shop', node: 'n1', timeoutMs: 30_000, secrets: [], clock, probes: 'auto' },
    ...{ random: () => 1, logger: recordLog(logged), onFatal: assert.fail, maxBatchCommands: 9, maxBatchBytes: 999 },
    place: { load: () => ({ ...disk.saved, renumberedAfter: 0, renumberedThrough: 0 }), save: async () => {} },
    ...options,
  })
  listener.start(log, { answered: (attempt) => attempts.push(attempt), listenerMoved: () => {} })
  listener.commit(6)
  t.after(() => Promise.all([listener.close(), clock.advance(10_000)]))
  function commit(index: number) {
    log.append(command(index))
    listener.commit(index)
  }
  async function deliver(index: number) {
    commit(index)
    await until(`command ${index}`, () => listener.acknowledgedIndex === index)
  }
  return { listener, clock, logged, attempts, commit, deliver }
}

/** Answers the first request of each connection, and closes the connection at the second. */
function closingOnReuse(answer: Handler): Handler {
  const used = new WeakSet()
  return (request, body, response) => {
    if (used.has(request.socket)) return void request.socket.destroy()
    used.add(request.socket)
    answer(request, body, response)
  }
}

test('a probe is signed, says what it is, and has a position that no listener has', async (t) => {
  const requests: { body: unknown; id: unknown }[] = []
  const { listener } = await listen(
    t,
    ({ headers }, body, response) => {
      requests.push({ body: JSON.parse(String(body)), id: headers['webhook-id'] })
      response.end()
    },
    { probes: true, secrets: [`whsec_${Buffer.alloc(24).toString('base64')}`] },
  )
  await until('the probe', () => listener.acknowledgedIndex === 6)
  assert.deepEqual(requests[0].body, { cluster: 'shop', node: 'n1', after: 2 ** 53 - 1, probe: true, commands: [] })
  assert.match(String(requests[0].id), /^shop-n1-probe-\d+$/)
})

test('every request has a User-Agent, which APP_HEADERS can replace', async (t) => {
  for (const [headers, expected] of [
    [{}, 'raft-sidecar'],
    [{ 'user-agent': 'shop' }, 'shop'],
  ] as const) {
    const agents = new Map()
    const note: Handler = ({ method, url, headers }, _body, response) => {
      agents.set(`${method} ${url}`, headers['user-agent'])
      response.writeHead(url === '/snapshot' ? 404 : 204).end()
    }
    await (await listen(t, note, { healthPath: '/healthz', headers })).deliver(7)
    const hooks = new Webhook({ url: (await serve(t, note)).url, cluster: 'a', node: 'b', clock: realClock, headers })
    await hooks.snapshot()
    await hooks.close()
    assert.deepEqual([...agents.values()], [expected, expected, expected])
  }
})

test('a connection that the server closes as it is reused fails no health check and no batch', async (t) => {
  let checks = 0
  const answer: Handler = ({ url }, _body, response) => {
    if (url === '/healthz') checks++
    response.end()
  }
  const { clock, logged, attempts, deliver, listener } = await listen(t, closingOnReuse(answer), {
    healthPath: '/healthz',
  })
  for (const index of [7, 8, 9]) await deliver(index)
  await clock.advance(1000)
  await until('the second check', () => checks === 2)
  assert.deepEqual([logged, attempts.map(({ outcome }) => outcome)], [[], ['applied', 'applied', 'applied']])
  assert.equal(listener.progress.isHealthy, true)
})

test('a connection that the server closes as it is reused fails no request for the position of hooks', async (t) => {
  const { url } = await serve(
    t,
    closingOnReuse((_request, _body, response) => response.end('{"position":4}')),
  )
  const hooks = new Webhook({ url, cluster: 'shop', node: 'n1', clock: realClock })
  t.after(() => hooks.close())
  assert.deepEqual([await hooks.position(), await hooks.position()], [4, 4])
})

test('hooks are asked for their position again only after the Retry-After of a rate limit', async (t) => {
  let asked = 0
  const { url } = await serve(t, (_request, _body, response) => {
    asked++
    response.writeHead(429, { 'retry-after': '7' }).end()
  })
  const hooks = new Webhook({ url, cluster: 'shop', node: 'n1', clock: realClock })
  t.after(() => hooks.close())
  const { clock, delivery, start } = setUpWith(hooks, {})
  start()
  await until('the refusal', () => delivery.isRunning)
  assert.deepEqual([asked, Math.min(...clock.dueInMs)], [1, 7000])
})

test('a lost answer stays a failure if the connection was new, or if the repeat leaves the outcome open', async (t) => {
  const script = ['close', 204, 'close', 500, 'close', 'close']
  const { url } = await serve(t, ({ socket }, _body, response) => {
    const next = script.shift()
    if (typeof next === 'number') response.writeHead(next).end()
    else socket.destroy()
  })
  const client = new HookClient({
    origin: url,
    clock: realClock,
    timeoutMs: 30_000,
    maxResponseBytes: 99,
    signer: null,
  })
  t.after(() => client.close())
  const request: HookRequest = { method: 'POST', path: '/', name: '1-1', body: Buffer.from('{}'), mayRepeat: true }
  await assert.rejects(client.request(request), /got no answer/)
  assert.equal((await client.request(request)).status, 204)
  await assert.rejects(client.request(request), /got no answer/)
  await assert.rejects(client.request(request), /got no answer/)
  assert.deepEqual(script, [])
})

const page = '<html lang="en"><head><title>Shopfront</title></head><body></body></html>'

for (const [kind, send] of Object.entries<(response: ServerResponse) => void>({
  'a web page': (response) => response.end(`<!DOCTYPE html>${page}`),
  'a web page after comments': (response) =>
    response.end(`\ufeff\r\n<?xml ?><!--[if IE]> ${'x'.repeat(3000)} -->\n${page}`),
  'an error page of PHP': (response) => response.end('<br />\n<b>Fatal error</b>: Shopfront has no database'),
  'the shell of an application': (response) => response.end('<div id="root">Shopfront</div>'),
  'a web page that is too long to read': (response) => response.end(`${page}${' '.repeat(3_000_000)}`),
  'a web page that breaks off': (response) => response.write(page, () => response.destroy()),
}))
  test(`${kind} acknowledges nothing, is retried after 30 s, and keeps a skip from saying that no listener has the command`, async (t) => {
    let isFixed = false
    const { listener, clock, attempts, commit } = await listen(t, (_request, _body, response) =>
      isFixed ? response.writeHead(204).end() : send(response),
    )
    commit(7)
    assert.match(await until('the failure', () => listener.blocked), /Shopfront.*is a web page.*APP_WEBHOOK_URL/)
    assert.deepEqual([listener.acknowledgedIndex, listener.stopsAt, attempts[0].outcome], [6, null, 'failed'])
    await assert.rejects(listener.stateOfCommand(7), /may have taken the command/)
    assert.ok(clock.dueInMs.includes(30_000))
    isFixed = true
    await clock.advance(30_000)
    await until('the acknowledgement', () => listener.acknowledgedIndex === 7)
  })

test('an answer that only holds HTML, or has its content type, acknowledges the commands', async (t) => {
  const answers = ['OK', `{"echo":"${page}"}`, `Saved ${page}`, '<html-export/>', '<!---->'.repeat(5000)]
  const { deliver, logged } = await listen(t, (_request, _body, response) =>
    response.writeHead(200, { 'content-type': 'text/html' }).end(answers.shift()),
  )
  for (const index of [7, 8, 9, 10, 11]) await deliver(index)
  assert.deepEqual([answers, logged], [[], []])
})

test('the header raft-probe asks for probes, whose `after` is harmless to save', async (t) => {
  const bodies: unknown[] = []
  const { listener, clock, deliver } = await listen(t, (_request, body, response) => {
    bodies.push(JSON.parse(String(body)))
    response.writeHead(204, { 'raft-probe': 'true' }).end()
  })
  await deliver(7)
  listener.probeSoon()
  await clock.advance(1000)
  assert.deepEqual(await until('the probe', () => bodies[1]), {
    cluster: 'shop',
    node: 'n1',
    after: 1,
    probe: true,
    commands: [],
  })
})

test('an answer that does not end is logged long before its timeout', async (t) => {
  const open: ServerResponse[] = []
  const { listener, clock, logged, commit } = await listen(t, (_request, _body, response) => {
    open.push(response)
    response.write('{')
  })
  commit(7)
  await until('the headers', () => clock.dueInMs.filter((ms) => ms === 5000).length === 2)
  await clock.advance(5000)
  assert.match(logged.join('\n'), /^listener-answer-unfinished: /)
  open[0].end('}')
  await until('the acknowledgement', () => listener.acknowledgedIndex === 7)
})
