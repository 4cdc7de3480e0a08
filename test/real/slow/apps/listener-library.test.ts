// `createListener` behind node:http and Express, and the manual's code for listeners and their signatures.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, request as httpRequest, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { it, type TestContext } from 'node:test'
import express from 'express'
import { Webhook } from 'standardwebhooks'
import { project } from '../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createListener } from '../../../../src/js/listener/listener.ts'
import { maxRequestBytes } from '../../../../src/server/delivery/http/apply-request.ts'
import { nextSecret, secret } from '../../../tools/apps/recipes/recipe-cluster.ts'
import { runCheckHooks } from '../../../tools/cli/command-line.ts'
import { examplesOf } from '../../../tools/cluster/manual-examples.ts'
import { listens } from '../../../tools/cluster/terminals.ts'

const body = JSON.stringify({ after: 0, commands: [{ index: 1, term: 1, timestamp: '', command: 'hello' }] })
const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body }

function openCache() {
  const heard: unknown[] = []
  return { heard, listener: createListener({ secret: null, each: ({ command }) => heard.push(command), missed() {} }) }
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
  const sent = httpRequest(url, { method: 'POST', headers: { 'content-length': body.length + 1 } })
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

it('a body parser may come first only if it keeps the bytes', async (t) => {
  t.mock.method(console, 'error', () => {})
  const { heard, listener } = openCache()
  const keeping = express.json({ verify: (request, _, rawBody) => Object.assign(request, { rawBody }) })
  const app = express()
    .post('/raw', express.raw({ type: () => true }), listener)
    .post('/kept', keeping, listener)
    .post('/parsed', express.json(), listener)
  const url = await serve(t, app)
  for (const path of ['/raw', '/kept']) assert.equal((await fetch(url + path, post)).status, 204)
  const refused = await fetch(`${url}/parsed`, post)
  assert.deepEqual([refused.status, heard], [500, ['hello', 'hello']])
  assert.match(await refused.text(), /Mount the listener before any body parser/)
})

it('`verify` of comments.mjs takes two secrets, and the headers of node:http or of a Fetch request', () => {
  const [code] = /^function verify.*?^}/ms.exec(readFileSync('docs/examples/comments.mjs', 'utf8')) ?? []
  const verify = new Function('Webhook', `${code}\nreturn verify`)(Webhook)
  const now = new Date()
  const plain = {
    'webhook-id': 'batch',
    'webhook-timestamp': String(Math.floor(now.getTime() / 1000)),
    'webhook-signature': new Webhook(secret).sign('batch', now, body),
  }
  for (const headers of [plain, new Headers(plain)]) {
    for (const secrets of [secret, `${secret},${nextSecret}`, `${nextSecret} ${secret}\n`])
      assert.deepEqual(verify(secrets, body, headers), JSON.parse(body))
    assert.throws(() => verify(nextSecret, body, headers), /No matching signature/)
  }
})
