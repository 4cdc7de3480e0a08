// Follows docs/webhooks/serverless.md: its proxy runs as printed, and docs/examples/worker.mjs runs in workerd.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { request } from 'node:https'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import { project, sidecarProgram } from '../../../../../scripts/build/compile.ts'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { configure, proxyEnv, whyNoProxy } from '../../../../../scripts/harness/proxies.ts'
import { Subprocess } from '../../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { channelProtocol } from '../../../../../src/common/channel-messages.ts'
import { temporaryDirectory } from '../../../../tools/apps/temporary-directory.ts'
import { applied, connect, ok, scene } from '../../../../tools/client/client-kit.ts'
import { soakTest } from '../../../../tools/variants.ts'

const run = promisify(execFile)
const token = 'the-token-of-the-function'
const timeoutMs = 120_000
const miniflare = join(project, 'node_modules/.cache/miniflare/node_modules/miniflare')
const noMiniflare = !existsSync(miniflare) && 'Miniflare is not installed: run `.ci/run miniflare`'

/** Starts nodes that require a token, and the page's proxy with one site for each. */
async function startBehindProxy(t: TestContext, size: number, env: Record<string, string> = {}) {
  const directory = await temporaryDirectory(t)
  const [tokens, authority] = [join(directory, 'tokens'), join(directory, 'ca.crt')]
  await writeFile(tokens, `function application ${token}\n`, { mode: 0o600 })
  const cluster = await ClusterProcesses.start({ size, env: () => ({ API_TOKENS_FILE: tokens, ...env }) })
  t.after(() => cluster.close())
  await run('sh', [join(project, 'docs/examples/issue-certificates.sh'), 'localhost'], { cwd: directory })

  const [printed = ''] =
    /^n1\.example\.com \{$.*?^\}$/ms.exec(await readFile('docs/webhooks/serverless.md', 'utf8')) ?? []
  const ports = await freePorts(size)
  const sites = cluster.sidecars.map(({ apiPort }, at) =>
    printed
      .replace('n1.example.com {', `localhost:${ports[at]} {\n\tbind 127.0.0.1\n\ttls localhost.crt localhost.key`)
      .replace('127.0.0.1:4001', `127.0.0.1:${apiPort}`),
  )
  // With `auto_https off`, Caddy asks for no certificate, and leaves port 80 alone.
  const args = await configure('caddy', ['{\n\tauto_https off\n}', ...sites].join('\n'), directory)
  const proxy = new Subprocess('caddy')
  proxy.run(['caddy', ...args], { env: proxyEnv(directory), cwd: directory })
  t.after(() => proxy.stop())

  const ca = await readFile(authority)
  /** Sends the path as it is, which `fetch` would not. */
  async function ask(method: string, path: string, port = ports[0], more: object = {}) {
    const headers = { authorization: `Bearer ${token}`, ...more }
    const sent = request({ host: '127.0.0.1', servername: 'localhost', port, ca, method, path, agent: false })
    for (const [name, value] of Object.entries({ host: `localhost:${port}`, ...headers })) sent.setHeader(name, value)
    const [response] = await once(sent.end(), 'response')
    return { status: response.statusCode, body: await text(response) }
  }
  for (const port of ports)
    await until('a leader behind the proxy', async () => {
      assert(proxy.isRunning, proxy.log.join(''))
      return (await ask('GET', '/v1/leader', port).catch(() => null))?.status === 200
    })
  return { cluster, authority, ask, urls: ports.map((port) => `https://localhost:${port}`) }
}

test('the proxy passes on proposals, the barrier and the leader, and nothing else', {
  skip: whyNoProxy('caddy'),
}, async (t) => {
  const { cluster, authority, ask, urls } = await startBehindProxy(t, 1)
  const inside = connect(t, { url: cluster.get('n1').apiUrl, token })
  const { id } = await inside.queue('mails').add('hello')

  // A process reads further authorities only at its start.
  const program = `
    import { createClient } from 'raft-sidecar/client'
    const raft = createClient({ url: '${urls[0]}', token: '${token}' })
    await raft.propose('alone')
    await Promise.all([raft.propose('together 1'), raft.propose('together 2')])
    await raft.proposeBatch(['batch 1', 'batch 2'])
    const { index } = await raft.propose('with a key', { key: 'k' })
    console.log((await raft.barrier()).index >= index, (await raft.leader()).id)
    await raft.queue('mails').delete().catch(({ code, outcome, message }) => console.log(code, outcome, message))
    await createClient({ url: '${urls[0]}' }).propose('no token').catch(({ code }) => console.log(code))`
  const env = { NODE_EXTRA_CA_CERTS: authority }
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', program], { env })
  const refusal = 'This proxy passes on only proposals, barriers and the leader.'
  assert.equal(stdout, `true n1\nforbidden-role not_applied ${refusal}\nunauthorized\n`)
  assert.deepEqual(
    (await inside.readCommands({ after: 0 })).commands.map(({ command }) => command),
    ['alone', 'together 1', 'together 2', 'batch 1', 'batch 2', 'with a key'],
  )

  for (const target of [
    'DELETE /v1/queues/mails',
    'DELETE /v1/commands/../queues/mails',
    'DELETE /v1/queues/mails?/v1/commands',
    'DELETE /v1/commands',
    'POST /v1/commands/../transactions',
    'POST /v1/commands/%2e%2e/transactions',
    'POST /v1/commands%2f..%2ftransactions',
    'POST /v1/commands%3f/../transactions',
    'POST /v1/transactions/../commands',
    'POST /v1/queues/mails%2f..%2f..%2fcommands',
    'POST /v1/commands/1/skip',
    'POST /v1/leader/transfer',
    'POST //v1/commands',
    'GET /v1/kv/a/../../leader',
    'GET /v1/kv/..%2fleader',
    'GET /v1/leader/../status',
    'GET /v1/leader;/../status',
    'GET /v1/commands',
    'GET /v1/channel',
    'GET /',
  ]) {
    const [method = '', path = ''] = target.split(' ')
    const { status, body } = await ask(method, path)
    assert.deepEqual([status, body.includes(refusal)], [403, true], target)
  }
  // The channel would carry calls that the proxy does not see.
  const upgrade = { connection: 'upgrade', upgrade: channelProtocol }
  assert.equal((await ask('GET', '/v1/leader', undefined, upgrade)).status, 200)
  assert.equal((await inside.queue('mails').get(id))?.data, 'hello')
})

/** Bundles a Worker with the built package, and returns the options that run it on loopback. */
async function workerOf(contents: string, variables: Record<string, string> = {}) {
  const stdin = { contents, resolveDir: project }
  const { outputFiles } = await build({ stdin, write: false, bundle: true, format: 'esm', external: ['node:*'] })
  const texts = Object.entries(variables).map(([name, value]) => [name, { type: 'text', value }])
  const config = {
    name: 'worker',
    compatibilityDate: '2026-03-17',
    compatibilityFlags: ['nodejs_compat'],
    manifest: { mainModule: 'worker.mjs', modules: { 'worker.mjs': { type: 'esm', contents: outputFiles[0]?.text } } },
    env: { DB: { type: 'd1', id: 'DB' }, ...Object.fromEntries(texts) },
  }
  // Without `cf: false`, Miniflare would download the data for `request.cf`.
  return { cf: false, telemetry: { enabled: false }, host: '127.0.0.1', workers: [{ config }] }
}

async function startPlatform(t: TestContext, options: object) {
  // Miniflare reads NODE_EXTRA_CA_CERTS only while it loads.
  const require = createRequire(import.meta.url)
  delete require.cache[require.resolve(miniflare)]
  const platform = new (require(miniflare).Miniflare)(options)
  t.after(() => platform.dispose())
  await platform.ready
  return platform
}

test('a Worker loads the hooks, and its client sends a password and notices a dead node', {
  skip: noMiniflare,
}, async (t) => {
  const { sidecar } = await scene(t, [ok(applied)])
  const [deadPort] = await freePorts(1)
  const program = `
    import { createClient } from 'raft-sidecar/client'
    import { createHooks } from 'raft-sidecar/hooks'
    export default {
      fetch: async () => Response.json([
        typeof createHooks,
        await createClient({ url: '${sidecar.url.replace('//', '//user:word@')}' }).propose(2n ** 60n),
        await createClient({ url: '127.0.0.1:${deadPort}' }).leader({ timeoutMs: 60_000 }).catch(({ message }) => message),
      ]),
    }`
  const platform = await startPlatform(t, await workerOf(program))
  const ended = `The connection to http://127.0.0.1:${deadPort} ended before an answer arrived`
  assert.deepEqual(await (await fetch(await platform.ready)).json(), ['function', applied, ended])
  assert.deepEqual(
    sidecar.requests.map(({ authorization, body }) => [authorization, body]),
    [[`Basic ${btoa('user:word')}`, String(2n ** 60n)]],
  )
})

test('the Worker passes check-hooks', { skip: noMiniflare }, async (t) => {
  const env = { APP_SECRET: `whsec_${'a'.repeat(32)}` }
  const worker = await workerOf(await readFile('docs/examples/worker.mjs', 'utf8'), env)
  const platform = await startPlatform(t, worker)
  const args = ['check-hooks', `${await platform.ready}raft/commands`, '--listener', '--allow-reset']
  const { stdout } = await run(process.execPath, [sidecarProgram, ...args], { env }).catch((failed) => failed)
  assert.match(stdout, /^\d+ ok, 0 failed, 0 skipped/m)
  assert.match(stdout, /^ok +probe:/m)
})

soakTest(
  'the Worker applies every order once and in order, through a killed leader and a rotation of the secret',
  {
    skip: whyNoProxy('caddy') || noMiniflare,
  },
  async (t) => {
    const [older = '', newer = ''] = ['o', 'n'].map((letter) => `whsec_${letter.repeat(32)}`)
    const [port] = await freePorts(1)
    const worker = `http://127.0.0.1:${port}`
    const settings = { APP_WEBHOOK_URL: `${worker}/raft/commands`, APP_SECRET: older }
    const { cluster, authority, urls } = await startBehindProxy(t, 3, settings)
    const inside = connect(t, { url: cluster.sidecars.map(({ apiUrl }) => apiUrl), token, onError: () => {} })

    const source = await readFile('docs/examples/worker.mjs', 'utf8')
    const deployment = async (APP_SECRET: string) => ({
      ...(await workerOf(source, { RAFT_SIDECAR_URL: urls.join(), API_TOKEN: token, APP_SECRET })),
      port,
    })
    // Miniflare hands this authority to workerd.
    process.env.NODE_EXTRA_CA_CERTS = authority
    t.after(() => delete process.env.NODE_EXTRA_CA_CERTS)
    const platform = await startPlatform(t, await deployment(older))

    const ordered: string[] = []
    /** Like a user, it retries with the same key when the Worker is being deployed, or answers with a 5xx. */
    async function order(): Promise<void> {
      const item = `item-${ordered.length}`
      ordered.push(item)
      const init = { method: 'POST', headers: { 'idempotency-key': item }, body: JSON.stringify({ item }) }
      let timeouts = 0
      await until(`the answer for ${item}`, async () => {
        const status = (await fetch(`${worker}/orders`, init).catch(() => null))?.status
        assert(
          status === undefined || status === 201 || (status === 503 && ++timeouts < 3),
          `The Worker has answered ${status}`,
        )
        return status === 201
      })
    }
    /** Three users order while the step runs, and once more after it. */
    async function during(step: () => Promise<unknown>): Promise<void> {
      let isOver = false
      const users = [1, 2, 3].map(async () => {
        while (!isOver) await order()
        await order()
      })
      const stepping = step().finally(() => {
        isOver = true
      })
      await Promise.all([stepping, ...users])
    }
    async function restartWith(APP_SECRET: string): Promise<void> {
      for (const sidecar of cluster.sidecars) {
        await cluster.kill(sidecar.id, 'SIGTERM')
        sidecar.env = { ...sidecar.env, APP_SECRET }
        cluster.start(sidecar.id)
        await connect(t, { url: sidecar.apiUrl, token, onError: () => {} }).barrier({ wait: 'delivered', timeoutMs })
      }
    }

    await during(order)
    // Only `wait: 'delivered'` can have put the rows there by now.
    assert.equal(
      await (await platform.getD1Database('DB')).prepare('SELECT count(*) n FROM orders').first('n'),
      ordered.length,
    )
    await inside.propose('not an order')
    const leader = await until('a leader', () => inside.leader())
    await during(() => cluster.kill(leader.id))
    cluster.start(leader.id)
    await during(async () => platform.setOptions(await deployment(`${newer} ${older}`)))
    await during(() => restartWith(newer))
    await during(async () => platform.setOptions(await deployment(newer)))

    const { index } = await inside.propose('the end')
    const logged: string[] = []
    for await (const entry of inside.watch()) {
      if (entry.index === index) break
      if (entry.command !== 'not an order') logged.push((entry.command as { item: string }).item)
    }
    assert.deepEqual(logged.toSorted(), ordered.toSorted())
    const rows = logged.map((item, at) => ({ number: at + 1, item }))
    assert.deepEqual(await (await fetch(`${worker}/orders`)).json(), rows)
    assert.deepEqual(cluster.surprises, [])
  },
)
