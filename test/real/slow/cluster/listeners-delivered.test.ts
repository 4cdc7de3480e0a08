// `wait=delivered`, the list of deliveries and the advice of the status, with real nodes and web servers.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import { type TestContext, test } from 'node:test'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { assertDescribed } from '../../../tools/api/described.ts'
import { command } from '../../../tools/cluster/command.ts'
import { startServer } from '../../../tools/delivery/test-server.ts'
import { certificateOfA } from '../../../tools/peers/certificates.ts'

const delivered = 'wait=delivered&timeout=60s'

/** Until a test replaces `route.answer`, the listeners fail at the command "bad". */
async function start(t: TestContext, size: number, settings: (url: string, id: string) => object = () => ({})) {
  const heard: string[] = []
  const route = {
    answer(_request: IncomingMessage, response: ServerResponse, commands: string[]): void {
      if (commands.includes('bad')) response.writeHead(500).write('<p>No <b>bad</b> orders')
      else heard.push(...commands)
      response.end()
    },
  }
  const server = await startServer((request, body, response) =>
    route.answer(
      request,
      response,
      body.length === 0 ? [] : (JSON.parse(String(body)).commands?.map(({ command }) => command) ?? []),
    ),
  )
  const env = (id: string) => ({
    ...patientElections,
    APP_WEBHOOK_URL: `${server.url}/${id}`,
    ...settings(server.url, id),
  })
  const cluster = await ClusterProcesses.start({ size, env })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  await cluster.serve()
  async function call(request: string, body?: string, key?: string) {
    const [method, path] = request.split(' ')
    const type = path.includes('batch') ? 'application/x-ndjson' : 'application/json'
    const headers = { ...(body && { 'content-type': type }), ...(key && { 'idempotency-key': key }) }
    const response = await fetch(`${cluster.get('n1').apiUrl}${path}`, { method, headers, body })
    const [{ status }, text] = [response, await response.text()]
    await assertDescribed({ method, path, status, headers: Object.fromEntries(response.headers), text })
    return { ...JSON.parse(text), status }
  }
  const problem = (pattern: RegExp) =>
    until(`a problem like ${pattern}`, async () =>
      (await cluster.status('n1'))?.problems
        .map(({ what, next }) => `${what} ${next}`)
        .find((text) => pattern.test(text)),
    )
  return { cluster, heard, route, call, problem }
}

test('barriers wait for the listener, proposals do so on request, and the deliveries show what it answered', async (t) => {
  const { heard, call, problem } = await start(t, 1)
  assert.equal((await call(`GET /v1/barrier?${delivered}`)).position, 0)
  assert.equal((await call('GET /v1/status')).listener.lastAnswer, null)
  const first = await call(`POST /v1/commands?${delivered}`, '"a"')
  assert.deepEqual([first.status, heard], [200, ['a']])

  const { index } = await call('POST /v1/commands?timeout=60s', '"bad"', 'k/1')
  await problem(new RegExp(`skip ${index}\``))
  const late = await call('POST /v1/commands?wait=delivered&timeout=100ms', '"bad"', 'k/1')
  assert.deepEqual([late.status, late.code, late.outcome, late.index], [504, 'apply-pending', 'committed', index])
  assert.match(late.detail, /answered 500 "No bad orders"/)
  assert.equal((await call('GET /v1/barrier?wait=applied&timeout=60s')).status, 200)
  assert.equal((await call('GET /v1/barrier?timeout=100ms')).code, 'read-timeout')
  await until('a repeated failure', async () => (await call('GET /v1/deliveries')).deliveries[0].attempts > 2)
  assert.deepEqual(
    (await call('GET /v1/deliveries')).deliveries.map((each) => [
      each.firstIndex,
      each.outcome,
      each.status,
      each.answer,
    ]),
    [
      [index, 'failed', 500, 'No bad orders'],
      [first.index, 'taken', 200, null],
    ],
  )

  const batch = call(`POST /v1/commands/batch?${delivered}`, '"bad"\n"b"', 'k')
  assert.equal((await call(`POST /v1/commands/${index}/skip?strict=true&force=true`)).status, 400)
  assert.deepEqual((await call(`POST /v1/commands/${index}/skip?timeout=60s`)).applications, {
    n1: 'waiting',
  })
  const [skipped, second] = (await batch).results
  assert.deepEqual([skipped.code, heard], ['command-skipped', ['a', 'b']])
  assert.equal((await call(`POST /v1/commands?${delivered}`, '"bad"', 'k/1')).status, 422)

  assert.match((await call('POST /v1/deliveries/redeliver?after=1')).detail, /The oldest choice is 0\./)
  assert.equal((await call('POST /v1/deliveries/redeliver?after=0&timeout=60s')).outcome, 'taken')
  assert.equal((await call('GET /v1/barrier?timeout=60s')).position, second.index)
  assert.deepEqual(heard, ['a', 'b', 'a', 'b'])
  for (let count = 0; count < 100; count++) await call(`POST /v1/commands?${delivered}`, '"c"')
  assert.equal((await call('GET /v1/deliveries')).deliveries.length, 100)
})

test('wait=delivered is refused without an application, and is the usual wait with hooks', async (t) => {
  const none = await start(t, 1, () => ({ APP_WEBHOOK_URL: '' }))
  for (const [request, body] of [['POST /v1/commands', '1'], ['POST /v1/commands/batch', '1'], ['GET /v1/barrier']])
    assert.match((await none.call(`${request}?${delivered}`, body)).detail, /Set APP_WEBHOOK_URL/)
  assert.deepEqual((await none.call('GET /v1/commands?after=0')).commands, [])
  assert.match((await none.call('POST /v1/commands?wait=deliver', '1')).detail, /applied.*committed.*delivered/)

  let position = 0
  const hooks = await startServer(({ url }, body, response) => {
    if (url !== '/apply') return response.writeHead(404).end()
    const { after, commands } = JSON.parse(String(body))
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    position = commands.at(-1).index
    return response.end('{"results":[7]}')
  })
  t.after(() => hooks.stop())
  const { call } = await start(t, 1, () => ({ APP_WEBHOOK_URL: '', APP_URL: hooks.url }))
  const { index, result } = await call(`POST /v1/commands?${delivered}`, '1')
  assert.deepEqual([result, (await call(`GET /v1/barrier?${delivered}`)).position], [7, index])
  const { receiver, deliveries } = await call('GET /v1/deliveries')
  assert.deepEqual([receiver, deliveries[0].lastIndex, deliveries[0].status], ['hooks', index, 200])
  assert.equal((await call('POST /v1/deliveries/redeliver?after=0')).code, 'cannot-redeliver')
})

test('a command that other listeners have taken is not offered for skipping, and a skip refuses it', async (t) => {
  const { cluster, route, call, problem } = await start(t, 3)
  route.answer = ({ url }, response) => response.writeHead(url === '/n1' ? 500 : 204).end()
  const { index } = await call('POST /v1/commands?timeout=60s', '1')
  assert.doesNotMatch(await problem(/n2 and n3 have already delivered/), /skip/)
  const skip = (query: string) => call(`POST /v1/commands/${index}/skip?timeout=60s${query}`)
  assert.match((await skip('')).detail, /the listener of n2, n3 has applied it.*--no-strict/)
  await cluster.kill('n3', 'SIGTERM')
  const { applications, repair } = await skip('&strict=false')
  assert.deepEqual([applications.n1, applications.n3], ['waiting', 'unknown'])
  assert.match(repair, /The listener of n2.* may differ now/)
})

test('a health check that waits for itself is told so by the status', async (t) => {
  const { route, call, problem } = await start(t, 1, () => ({ APP_HEALTH: '/health' }))
  // Once the check has failed, as at every start, the barrier waits for it.
  route.answer = (_request, response) => void response.writeHead(503).end()
  assert.doesNotMatch(await problem(/answered 503/), /wait=applied/)
  route.answer = async (_request, response) => {
    // The node stops during the last call.
    const { status } = await call('GET /v1/barrier?timeout=1s').catch(() => ({ status: 503 }))
    response.writeHead(status).end()
  }
  await problem(/If the health check calls the barrier, give that call `wait=applied`/)
})

test('a listener that waits for itself is told so by the timeout and by the status', async (t) => {
  const { route, call, problem } = await start(t, 1)
  const errors: string[] = []
  route.answer = async () => void errors.push((await call('GET /v1/barrier?timeout=3s')).detail)
  await call('POST /v1/commands?timeout=60s', '1')
  assert.match(await until('the timeout', () => errors[0]), /a pool of its own. Inside that route, .* `wait=applied`/)
  await problem(/a pool of its own/)
})

test("the listener's URL reaches no log or status, and its answers do not reach the open port", async (t) => {
  const [port] = await freePorts(1)
  const { cluster, route, call, problem } = await start(t, 1, (url) => ({
    APP_WEBHOOK_URL: `${url}/hook/s3cretpath?key=s3cretquery`,
    APP_HEALTH: '/hook/s3cretpath/health',
    STATUS_LISTEN: `127.0.0.1:${port}`,
  }))
  const ofPost = (answer) => (request, response) =>
    request.method === 'GET' ? response.end() : answer(request, response)
  for (const [answer, pattern] of [
    [ofPost(({ url }, response) => response.writeHead(404).end(`Private page: ${url}`)), /404 "Private page/],
    [ofPost((_, response) => response.writeContinue()), /100 Continue(?!.*skip)/],
    [ofPost((_, response) => response.destroy()), /POST http:\S+ got no answer: other side closed/],
    [(_, response) => response.writeHead(500).end(), /APP_HEALTH\) answered 500/],
  ]) {
    route.answer = answer
    await call('POST /v1/commands?timeout=60s', '1')
    await problem(pattern)
    assert.doesNotMatch(JSON.stringify([await call('GET /v1/status'), await call('GET /v1/deliveries')]), /s3cret/)
    for (const path of ['v1/status', 'v1/activity', 'v1/deliveries', 'readyz?verbose', 'metrics'])
      assert.doesNotMatch(await (await fetch(`http://127.0.0.1:${port}/${path}`)).text(), /s3cret|Private page/)
  }
  assert.doesNotMatch(cluster.get('n1').log.join(''), /s3cret/)
})

test('an unknown authority names NODE_EXTRA_CA_CERTS, and blames no command', async (t) => {
  const server = createServer({ cert: certificateOfA.certificate, key: certificateOfA.key }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close())
  const { call, problem } = await start(t, 1, () => ({ APP_WEBHOOK_URL: `https://127.0.0.1:${server.address().port}` }))
  await call('POST /v1/commands?timeout=60s', '1')
  assert.doesNotMatch(await problem(/NODE_EXTRA_CA_CERTS/), /skip|stops at/)
})

test('a recovery keeps the command that a listener lacks, although a snapshot has passed it', async (t) => {
  const { cluster, call, problem, route } = await start(t, 1, () => ({ MAX_LOG_ENTRIES: '1' }))
  const node = cluster.get('n1')
  // While the first segment exists, a recovery keeps the whole log.
  for (let count = 0; count < 25; count++) await call('PUT /v1/kv/a?timeout=60s', `"${'x'.repeat(200_000)}"`)
  const first = await call(`POST /v1/commands?${delivered}`, '"a"')
  const { index } = await call('POST /v1/commands?timeout=60s', '"bad"')
  await call('POST /v1/snapshot')
  await until('a shorter log', async () => (await call('GET /v1/status')).firstIndex >= first.index)
  await cluster.kill('n1', 'SIGTERM')
  const { out } = await command(node, 'recover', node.dataDir, `${node.dataDir}.new`, '--accept-loss')
  assert.doesNotMatch(out, /listener/)
  node.env = { ...node.env, DATA_DIR: `${node.dataDir}.new` }
  cluster.start('n1')
  await cluster.serve()
  await problem(new RegExp(`${index}`))
  const heard: string[] = []
  route.answer = (_request, response, commands) => {
    heard.push(...commands)
    response.end()
  }
  await call(`POST /v1/commands?${delivered}`, '"b"')
  assert.deepEqual(heard, ['bad', 'b'])
})

test('after a restore, the status explains why the barriers of a listener wait', async (t) => {
  const { cluster, call, problem } = await start(t, 1)
  const node = cluster.get('n1')
  await call(`POST /v1/commands?${delivered}`, '"a"')
  await command(node, 'snapshot', `${node.dataDir}.snapshot`)
  await cluster.kill('n1', 'SIGTERM')
  const { error } = await command(node, 'restore', `${node.dataDir}.snapshot`, '--replace')
  assert.match(error, /A dump from this history fits if its position is \d+\./)
  cluster.start('n1')
  await cluster.serve()
  await until('the advice', async () =>
    /Propose a command/.test((await call('GET /v1/barrier?wait=delivered&timeout=200ms')).detail),
  )
  await problem(/Propose a command/)
  await call(`POST /v1/commands?${delivered}`, '"b"')
  assert.equal((await call('GET /v1/status')).listener.blocked, null)
})
