// docs/examples/cache.mjs under `dev`, as docs/webhooks/commands.md and docs/webhooks/leadership.md print it. A fake
// node gives the answers that are hard to get from a real one. The example's lookup has a timeout of one second.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { Webhook } from 'standardwebhooks'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { holderOf } from '../../../../src/server/storage/directory/directory-lock.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { type Example, examplesOf, installInto } from '../../../tools/cluster/manual-examples.ts'
import { assertAsShown } from '../../../tools/cluster/shown-output.ts'
import { listens, startDev, type } from '../../../tools/cluster/terminals.ts'

it('the example proposes, listens and redirects under dev, as the manual shows', async (t) => {
  const [start, drop] = examplesOf('docs/webhooks/commands.md')
  const [withLeader, withoutLeader, visits] = examplesOf('docs/webhooks/leadership.md')
  const [copy = '', dev = ''] = start?.code.split('\n') ?? []
  const directory = await mkdtemp(join(tmpdir(), 'raft-cache-'))
  await installInto(directory)
  await type(copy, directory, [])
  const terminal = startDev(dev.replace('npx ', ''), directory)
  const frozen: number[] = []
  t.after(async () => {
    for (const pid of frozen) process.kill(pid, 'SIGCONT')
    await terminal.stop()
    await rm(directory, { recursive: true })
  })
  const places = await terminal.places('and n3 at')
  const [app1, app2, app3] = places.map(({ appPort }) => `http://127.0.0.1:${appPort}`)
  const leaderAt = async (url = '') => ((await (await fetch(`${url}/v1/leader`)).json()) as { id?: string }).id
  async function follow(example: Example | undefined): Promise<string> {
    const printed = await type(String(example?.code), directory, places)
    assertAsShown(printed, String(example?.output))
    return printed
  }

  await t.test('a repeated proposal reaches each listener once', async () => {
    const first = await follow(drop)
    const repeat = await fetch(`${app2}/pages/home`, { method: 'DELETE', headers: { 'idempotency-key': 'edit-17' } })
    assert.equal(await repeat.text(), first)
    const last = await (await fetch(`${app3}/pages/home`, { method: 'DELETE' })).text()
    const indexes = [first, last].map((text) => /\d+/.exec(text)?.[0])
    for (const app of ['app1', 'app2', 'app3']) {
      await terminal.printed(`${app} | Dropped home at index ${indexes[1]}`)
      assert.deepEqual(terminal.output().match(RegExp(`(?<=${app} \\| Dropped home at index )\\d+`, 'g')), indexes)
    }
  })
  await t.test('the followers redirect to the leader, unless the request was already redirected', async () => {
    for (const { url } of places) await fetch(`${url}/v1/leader/transfer`, postOf({ to: 'n1' }))
    for (const { url } of places) await until('n1 to lead', async () => (await leaderAt(url)) === 'n1')
    await follow(withLeader)
    await follow(visits)
    assert.equal(await visit(`${app2}/visits?a=b`), `307 ${app1}/visits?a=b&redirected=1`)
    assert.equal(await visit(`${app2}/visits?redirected=1`), '200 Visit 1\n')
  })
  await t.test('the listener refuses a forged webhook', async () => {
    const forged = signed(secretOf('forger'), { commands: [] })
    assert.equal((await fetch(`${app1}/raft/commands`, forged)).status, 401)
  })
  await t.test('an instance serves a request itself when its node knows no leader, or hangs', async () => {
    const data = String(readdirSync(directory).find((name) => name.startsWith('raft-sidecar-dev-')))
    for (const id of ['n1', 'n3']) frozen.push((await holderOf(join(directory, data, id))) ?? assert.fail(id))
    for (const pid of frozen) process.kill(pid, 'SIGSTOP')
    await until('n2 to give up its leader', async () => (await leaderAt(places[1]?.url)) === undefined)
    await follow(withoutLeader)
    assert.equal(await visit(`${app2}/visits`), '200 Visit 2\n')
    assert.equal(await visit(`${app3}/visits`), '200 Visit 1\n')
  })
})

it('the example retries with its key and its token, and stops at a refusal or an unknown result', async (t) => {
  const { url, nextCall } = await startWithFakeNode(t)
  const proposal = fetch(`${url}/pages/home`, { method: 'DELETE' })
  const calls = [await nextCall()]
  calls[0]?.response.destroy()
  for (const status of [503, 504, 200]) calls.push(await nextCall(status, { index: 7 }))
  assert.equal(await (await proposal).text(), 'Committed at index 7\n')
  const key = calls[0]?.headers['idempotency-key'] ?? assert.fail('no key')
  for (const { headers } of calls)
    assert.deepEqual([headers['idempotency-key'], headers.authorization], [key, 'Bearer token-of-the-example'])

  for (const [status, code] of [
    [504, 'result-unknown'],
    [422, 'idempotency-key-reused'],
  ] as const) {
    const refused = fetch(`${url}/pages/home`, { method: 'DELETE' })
    await nextCall(status, { code, detail: code })
    assert.deepEqual([(await refused).status, await (await refused).text()], [status, `${code}\n`])
  }
})

it('the example serves a request itself when the leader has no appUrl, or the lookup fails', async (t) => {
  const { url, nextCall } = await startWithFakeNode(t)
  const [first] = await Promise.all([visit(`${url}/visits`), nextCall(200, { self: false, appUrl: null })])
  const [second] = await Promise.all([visit(`${url}/visits`), nextCall().then(({ response }) => response.destroy())])
  assert.deepEqual([first, second], ['200 Visit 1\n', '200 Visit 2\n'])
})

it('the listener accepts both secrets and any command, and survives other input', async (t) => {
  const { url } = await startWithFakeNode(t)
  const statusOf = async (request: RequestInit) => (await fetch(`${url}/raft/commands`, request)).status
  const page = async () => await (await fetch(`${url}/pages/home`)).text()
  const commands = [null, 1, 'drop', [], { drop: { toString: 1 } }, undefined].map((command) => ({ command }))
  const probe = { after: Number.MAX_SAFE_INTEGER, probe: true, missed: true, commands: [] }
  const cached = await page()
  for (const name of ['new', 'old']) assert.equal(await statusOf(signed(secretOf(name), { commands })), 200)
  assert.equal(await statusOf(signed(secretOf('new'), { commands }, new Date(Date.now() - 600_000))), 401)
  assert.equal(await statusOf(postOf({ commands })), 401)
  assert.equal(await statusOf(signed(secretOf('new'), null)), 500)
  assert.equal(await statusOf({ method: 'POST', body: new Blob(['{}']).stream(), duplex: 'half' }), 413)
  assert.equal((await fetch(`${url}//%`)).status, 404)
  assert.equal(await page(), cached)
  for (const batch of [{ commands: [{ command: { drop: 'home' } }] }, { commands, missed: true }, probe]) {
    const before = await page()
    await until('the clock to advance', () => !before.includes(new Date().toISOString()))
    assert.equal(await statusOf(signed(secretOf('new'), batch)), 200)
    assert.notEqual(await page(), before)
  }
})

it('the example answers a request in progress at SIGTERM, and then ends', async (t) => {
  const { url, port, child, nextCall } = await startWithFakeNode(t)
  const ended = once(child, 'exit')
  const proposal = fetch(`${url}/pages/home`, { method: 'DELETE' })
  const { response } = await nextCall()
  child.kill('SIGTERM')
  await until('the port to close', async () => !(await listens(port)))
  response.end('{"index":7}')
  const { status, headers } = await proposal
  assert.deepEqual([status, headers.get('connection'), await ended], [200, 'close', [0, null]])
})

/** The example gets its credentials as from systemd, during a rotation of the secret. */
async function startWithFakeNode(t: TestContext) {
  const calls: { readonly headers: IncomingHttpHeaders; readonly response: ServerResponse }[] = []
  const node = createServer(({ headers }, response) => calls.push({ headers, response })).listen(0, '127.0.0.1')
  await once(node, 'listening')
  const directory = await temporaryDirectory(t)
  await writeFile(join(directory, 'API_TOKEN'), 'token-of-the-example\n')
  await writeFile(join(directory, 'APP_SECRET'), `${secretOf('new')} ${secretOf('old')}\n`)
  const [port = 0] = await freePorts(1)
  const RAFT_SIDECAR_URL = `http://127.0.0.1:${(node.address() as AddressInfo).port}`
  const env = { PORT: String(port), RAFT_SIDECAR_URL, CREDENTIALS_DIRECTORY: directory }
  const child = spawn(process.execPath, ['docs/examples/cache.mjs'], { env, stdio: ['ignore', 'ignore', 'inherit'] })
  t.after(() => {
    child.kill('SIGKILL')
    node.close().closeAllConnections()
  })
  await until('the example to listen', () => listens(port))
  /** Without a status, the call stays unanswered. */
  async function nextCall(status?: number, body?: unknown) {
    const call = await until('a call of the node', () => calls.shift())
    if (status !== undefined) call.response.writeHead(status).end(JSON.stringify(body))
    return call
  }
  return { url: `http://127.0.0.1:${port}`, port, child, nextCall }
}

/** Returns the status, and the target of a redirect or the text. */
async function visit(url: string): Promise<string> {
  const response = await fetch(url, { method: 'POST', redirect: 'manual' })
  return `${response.status} ${response.headers.get('location') ?? (await response.text())}`
}

function postOf(value: unknown) {
  return { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(value) }
}

function secretOf(name: string): string {
  return `whsec_${Buffer.alloc(24, name).toString('base64')}`
}

function signed(secret: string, batch: unknown, at = new Date()): RequestInit {
  const request = postOf(batch)
  const headers = {
    'webhook-id': 'batch',
    'webhook-timestamp': String(Math.floor(at.getTime() / 1000)),
    'webhook-signature': new Webhook(secret).sign('batch', at, request.body),
  }
  return { ...request, headers }
}
