// A real node beside applications that are as strict as frameworks in production.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { gunzipSync, gzipSync } from 'node:zlib'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'
import { startServer } from '../../../tools/delivery/test-server.ts'

async function start(
  t: TestContext,
  handle: Parameters<typeof startServer>[0],
  env: (url: string) => Record<string, string>,
) {
  const server = await startServer(handle)
  const cluster = await ClusterProcesses.start({ size: 1, env: () => env(server.url) })
  t.after(() => cluster.close().then(server.stop))
  await cluster.serve()
  const node = cluster.get('n1')
  const propose = async (value: string) => {
    const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(value) }
    return (await (await fetch(`${node.apiUrl}/v1/commands?wait=committed`, options)).json()).index
  }
  /** Resolves with all problems as one text, once it matches. */
  const shows = (pattern: RegExp) =>
    until(`a problem with ${pattern}`, async () => {
      const text = JSON.stringify((await cluster.status('n1'))?.problems)
      return pattern.test(text) && text
    })
  return { cluster, node, server, propose, shows }
}

/** Hooks whose state is one text. */
function hooks({ packs = false } = {}) {
  const app = {
    position: 0,
    state: '',
    refuses: false,
    unpacks: packs,
    seen: new Map<string, Record<string, unknown>>(),
  }
  const handle: Parameters<typeof startServer>[0] = ({ method, url, headers }, body, response) => {
    const route = `${method} ${url}`
    app.seen.set(route, headers)
    if (app.refuses) return response.writeHead(400).end()
    if (route === 'GET /raft/position') return response.end(JSON.stringify({ position: app.position }))
    if (route === 'POST /raft/snapshot') {
      if (packs) response.setHeader('content-encoding', 'gzip')
      return response.setHeader('raft-position', app.position).end(packs ? gzipSync(app.state) : app.state)
    }
    if (route === 'POST /raft/apply') {
      const { commands } = JSON.parse(String(body))
      for (const { command } of commands) app.state += command
      app.position = commands.at(-1).index
    } else if (route === 'PUT /raft/snapshot') {
      if (packs && !app.unpacks) return response.writeHead(500).end('not JSON')
      // As under WSGI, the hook gets as many bytes as the request has announced.
      const read = body.subarray(0, Number(headers['content-length'] ?? 0))
      app.state = String(packs ? gunzipSync(read) : read)
      app.position = Number(headers['raft-position'])
    }
    return response.writeHead(204).end()
  }
  return { app, handle }
}

test('every request has a length, asks for no encoding and carries APP_HEADERS', async (t) => {
  const { app, handle } = hooks()
  const APP_HEADERS = 'Host: shop.example, X-Key: hunter22'
  const { node, propose, cluster } = await start(t, handle, (url) => ({
    APP_URL: `${url}/raft`,
    APP_HEALTH: '/up',
    APP_HEADERS,
  }))
  // The state fills several chunks of the snapshot's file.
  const state = randomBytes(400_000).toString('hex')
  const index = await propose(state)
  await until('the command', () => app.position === index)
  assert.equal((await command(node, 'snapshot')).exitCode, 0)
  Object.assign(app, { position: 0, state: '' })
  await until('the restore', () => app.position === index && app.seen.has('POST /raft/leadership'))
  assert.ok(app.state === state)
  assert.equal(app.seen.get('PUT /raft/snapshot')?.['raft-length'], '800000')
  assert.equal(app.seen.size, 6)
  for (const [route, headers] of app.seen) {
    const { host, 'x-key': key, 'accept-encoding': accepted, 'transfer-encoding': chunks } = headers
    assert.deepEqual([host, key, accepted, chunks], ['shop.example', 'hunter22', 'identity', undefined], route)
    assert.equal('content-length' in headers, !route.startsWith('GET'), route)
  }
  assert.doesNotMatch(node.log.join('') + JSON.stringify(await cluster.status('n1')), /hunter22/)
})

test('an encoded snapshot is stored as it is, with a warning, and is not called verified', async (t) => {
  const { app, handle } = hooks({ packs: true })
  const { node, propose, shows, cluster } = await start(t, handle, (url) => ({ APP_URL: `${url}/raft` }))
  const index = await propose('kept')
  const file = join(cluster.directory, 'backup')
  const saved = await command(node, 'snapshot', file)
  assert.equal(saved.exitCode, 0)
  assert.match(saved.out, /Content-Encoding gzip/)
  assert.doesNotMatch(saved.out, /verified/)
  const verified = await command(node, 'verify', file)
  assert.match(verified.out, /Content-Encoding gzip/)
  assert.doesNotMatch(verified.out, /release can restore/)
  await shows(/Content-Encoding gzip/)

  Object.assign(app, { position: 0, state: '', unpacks: false })
  assert.doesNotMatch(await shows(/This state is encoded with gzip/), /remove APP_URL/)
  app.unpacks = true
  await until('the restore', () => app.position === index)
  assert.equal(app.state, 'kept')
})

test('hooks that begin to refuse every request do not get a command skipped', async (t) => {
  const { app, handle } = hooks()
  // The refusals begin with a command, so that this command is suspected first.
  const refusing: typeof handle = (request, body, response) => {
    app.refuses ||= String(body).includes('innocent')
    handle(request, body, response)
  }
  const { propose, shows } = await start(t, refusing, (url) => ({ APP_URL: `${url}/raft` }))
  await propose('innocent')
  assert.doesNotMatch(await shows(/asked for its position.*APP_HEADERS/), /skip|stops at/)
})

test('the status advises to remove APP_URL only until a hook has answered', async (t) => {
  const { app, handle } = hooks()
  app.refuses = true
  const { propose, shows, cluster } = await start(t, handle, (url) => ({ APP_URL: `${url}/raft` }))
  await shows(/remove APP_URL/)
  app.refuses = false
  const index = await propose('kept')
  await until('the command', () => app.position === index)
  await cluster.kill('n1', 'SIGTERM')
  app.refuses = true
  cluster.start('n1')
  assert.doesNotMatch(await shows(/gets no commands/), /remove APP_URL/)
})

test('a listener is blamed on a command only after it has taken another one', async (t) => {
  let refused = /./
  let attempts = 0
  const { propose, shows } = await start(
    t,
    (_, body, response) => {
      attempts++
      response.writeHead(refused.test(String(body)) ? 400 : 204).end()
    },
    (url) => ({ APP_WEBHOOK_URL: `${url}/raft` }),
  )
  await propose('innocent')
  await until('several attempts', () => attempts > 4)
  assert.doesNotMatch(await shows(/answered 400.*APP_HEADERS/), /skip|stops at/)
  refused = /poison/
  await shows(new RegExp(`skip ${await propose('poison')}\``))
})
