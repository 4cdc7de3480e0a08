// `createListener` behind node:http, Express and Fastify, and the manual's code for listeners and their signatures.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, request as httpRequest, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { it, type TestContext } from 'node:test'
import express from 'express'
import { type FastifyInstance, fastify } from 'fastify'
import { Webhook } from 'standardwebhooks'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createHooks } from '../../../../src/js/client/hooks.ts'
import { createListener } from '../../../../src/js/listener/listener.ts'
import { maxRequestBytes } from '../../../../src/server/delivery/http/apply-request.ts'
import { nextSecret, secret } from '../../../tools/apps/recipes/recipe-cluster.ts'
import { runCheckHooks } from '../../../tools/cli/command-line.ts'
import { examplesOf } from '../../../tools/cluster/manual-examples.ts'
import { listens } from '../../../tools/cluster/terminals.ts'

const body = JSON.stringify({ after: 0, commands: [{ index: 1, term: 1, timestamp: '', command: 'héllo' }] })
const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body }

function signed(text = body) {
  const now = new Date()
  const headers = {
    ...post.headers,
    'webhook-id': 'batch',
    'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
    'webhook-signature': new Webhook(secret).sign('batch', now, text),
  }
  return { ...post, headers, body: text }
}

function openCache(secret: string | null = null) {
  const heard: unknown[] = []
  return { heard, listener: createListener({ secret, each: ({ command }) => heard.push(command), missed() {} }) }
}

async function serve(t: TestContext, handler: RequestListener): Promise<string> {
  const server = createServer(handler).listen(0, '127.0.0.1')
  t.after(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

for (const [name, program] of Object.entries({
  'the cache with the library': [
    '--input-type=module',
    '--eval',
    String(examplesOf('docs/webhooks/commands.md')[2]?.code),
  ],
  'the plain cache': ['docs/examples/cache.mjs'],
}))
  it(`${name} passes check-hooks during a rotation, and may get probes`, async (t) => {
    const [port = 0] = await freePorts(1)
    const application = new Subprocess(name)
    t.after(() => application.stop())
    const env = { PORT: String(port), APP_SECRET: `${nextSecret},${secret}` }
    application.run([process.execPath, ...program], { cwd: project, env })
    await until('the cache to listen', () => listens(port))
    const options = ['--allow-reset', '--secret', secret, '--timeout-ms', '60000', '--command', '{"drop":"page {n}"}']
    const { exitCode, stdout } = await runCheckHooks([
      '--listener',
      `http://127.0.0.1:${port}/raft/commands`,
      ...options,
    ])
    assert.equal(exitCode, 0, stdout)
    assert.deepEqual(stdout.match(/(?<=^skipped +)[\w-]+/gm), ['position'])
    assert.match(stdout, /^ok +probe: /m)
  })

it('a request that is aborted in its body reaches no function, and prints nothing', async (t) => {
  const printed = t.mock.method(console, 'error')
  const { heard, listener } = openCache()
  const handled: Promise<void>[] = []
  const url = await serve(t, (request, response) => handled.push(listener(request, response)))
  const sent = httpRequest(url, { method: 'POST', headers: { 'content-length': Buffer.byteLength(body) + 1 } })
  sent.on('error', () => {}).write(body)
  await until('the request to arrive', () => handled.length > 0)
  sent.destroy()
  await handled[0]
  assert.deepEqual([heard, printed.mock.callCount()], [[], 0])
  assert.equal((await fetch(url, post)).status, 204)
})

it('a body that is too large gets its 413 over node:http', async (t) => {
  const sent = httpRequest(await serve(t, openCache().listener), { method: 'POST' })
  sent.on('error', () => {}).write(Buffer.alloc(maxRequestBytes + 1))
  const [response] = await once(sent, 'response')
  sent.destroy()
  assert.equal(response.statusCode, 413)
})

it('a body parser of Express may come first only if it keeps the bytes or their text', async (t) => {
  t.mock.method(console, 'error', () => {})
  const { heard, listener } = openCache(secret)
  const keeping = (keep: (bytes: Buffer) => unknown) =>
    express.json({ verify: (request, _, bytes) => Object.assign(request, { rawBody: keep(bytes) }) })
  const parsers = [
    express.raw({ type: () => true }),
    express.text({ type: () => true }),
    keeping((bytes) => bytes),
    keeping(String),
  ]
  const app = express().post('/parsed', express.json(), listener)
  for (const [at, parser] of parsers.entries()) app.post(`/${at}`, parser, listener)
  const url = await serve(t, app)
  for (const at of parsers.keys()) assert.equal((await fetch(`${url}/${at}`, signed())).status, 204)
  const refused = await fetch(`${url}/parsed`, signed())
  assert.deepEqual([refused.status, heard], [500, parsers.map(() => 'héllo')])
  assert.match(await refused.text(), /Mount the listener before any body parser/)
})

it('a listener and hooks answer if `body` is a getter that throws', async (t) => {
  t.mock.method(console, 'error', () => {})
  const hooks = createHooks({ secret: null, apply() {} })
  const batch = body.replace('"timestamp":""', '"timestamp":"2030-01-01T08:00:00.000Z"')
  for (const handler of [openCache().listener, hooks]) {
    const url = await serve(t, async (request, response) => {
      Object.defineProperty(request, 'body', { get: () => JSON.parse('{') })
      if (request.url === '/kept/apply') Object.assign(request, { rawBody: await text(request) })
      if (request.url === '/gone/apply') await text(request)
      await handler(request, response).catch(() => response.writeHead(599).end())
    })
    const send = (how: string) => fetch(`${url}/${how}/apply`, { ...post, body: batch })
    assert.ok((await send('kept')).ok)
    // The hooks have applied the batch by now.
    assert.equal((await send('unread')).status, handler === hooks ? 409 : 204)
    const refused = await send('gone')
    assert.equal(refused.status, 500)
    assert.match(await refused.text(), /req\.rawBody/)
  }
})

async function serveFastify(t: TestContext, app: FastifyInstance): Promise<string> {
  await app.ready()
  return await serve(t, app.routing)
}

it('a listener mounts in Fastify, takes a batch above its body limit, and leaves the other routes alone', async (t) => {
  const { heard, listener } = openCache(secret)
  const app = fastify()
  app.register(listener.fastify, { prefix: '/raft' })
  app.post('/orders', async (request) => typeof request.body)
  const url = await serveFastify(t, app)
  for (const path of ['/raft', '/raft/', '/raft/commands?key=1']) {
    const { status, headers } = await fetch(url + path, signed(body.padEnd(2 * 1024 * 1024)))
    assert.deepEqual([status, headers.get('raft-probe')], [204, 'true'])
  }
  assert.equal((await fetch(`${url}/raft`, post)).status, 401)
  assert.deepEqual(heard, ['héllo', 'héllo', 'héllo'])
  assert.equal(await (await fetch(`${url}/orders`, post)).text(), 'object')
})

it('a plain route of Fastify says how to mount the listener, unless it has kept the raw body', async (t) => {
  t.mock.method(console, 'error', () => {})
  const { heard, listener } = openCache(secret)
  const app = fastify()
  app.post('/parsed', listener)
  app.register(async (scope) => {
    scope.addContentTypeParser('application/json', { parseAs: 'string' }, (request, rawBody, done) => {
      Object.assign(request, { rawBody })
      done(null, JSON.parse(String(rawBody)))
    })
    scope.post('/kept', listener)
  })
  const url = await serveFastify(t, app)
  const refused = await fetch(`${url}/parsed`, signed())
  assert.equal(refused.status, 500)
  assert.match(await refused.text(), /app\.register\(listener\.fastify/)
  assert.deepEqual([(await fetch(`${url}/kept`, signed())).status, heard], [204, ['héllo']])
})

it('`verify` of comments.mjs takes two secrets, and the headers of node:http or of a Fetch request', () => {
  const [code] = /^function verify.*?^}/ms.exec(readFileSync('docs/examples/comments.mjs', 'utf8')) ?? []
  const verify = new Function('Webhook', `${code}\nreturn verify`)(Webhook)
  const plain = signed().headers
  for (const headers of [plain, new Headers(plain)]) {
    for (const secrets of [secret, `${secret},${nextSecret}`, `${nextSecret} ${secret}\n`])
      assert.deepEqual(verify(secrets, body, headers), JSON.parse(body))
    assert.throws(() => verify(nextSecret, body, headers), /No matching signature/)
  }
})
