// Real nodes beside ordinary web servers that have one route.

import assert from 'node:assert/strict'
import { readdir, readFile, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Webhook } from 'standardwebhooks'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses, type SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'
import { startServer } from '../../../tools/delivery/test-server.ts'
import { soakTest } from '../../../tools/variants.ts'

const secret = `whsec_${Buffer.alloc(32, 7).toString('base64')}`

async function propose({ apiUrl }: SidecarProcess, value: string): Promise<{ index: number; result: unknown }> {
  return await until(`an answer to ${value}`, async () => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': value }
    const response = await fetch(`${apiUrl}/v1/commands`, { method: 'POST', headers, body: JSON.stringify(value) })
    return response.ok && (await response.json())
  })
}

async function startListeners(t: TestContext, size: number) {
  const heard = new Map<string, Map<number, string>>()
  const unhealthy = new Set<string>()
  const server = await startServer((request, body, response) => {
    const [, id = '', rest] = /^\/(n\d)(.*)/.exec(request.url ?? '') ?? []
    if (rest === '/health') return response.writeHead(unhealthy.has(id) ? 500 : 200).end()
    assert.equal(`${request.method} ${rest}`, 'POST /hook/?a=1&b=%20')
    const { commands } = new Webhook(secret).verify(body, request.headers)
    for (const { index, command } of commands) heard.set(id, (heard.get(id) ?? new Map()).set(index, command))
    // The status counts, even if the body breaks off.
    return id === 'n3' ? response.write('{', () => response.socket?.end()) : response.end('{"ok":true}')
  })
  const env = (id: string) => ({
    APP_WEBHOOK_URL: `${server.url}/${id}/hook/?a=1&b=%20`,
    APP_HEALTH: `/${id}/health`,
    APP_SECRET: secret,
    SNAPSHOT_THRESHOLD: '10',
    MAX_LOG_ENTRIES: '2',
  })
  const cluster = await ClusterProcesses.start({ size, env })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  await cluster.serve()
  async function assertHeard(values: readonly string[]) {
    for (const { id } of cluster.sidecars) {
      const all = () => [...(heard.get(id)?.values() ?? [])]
      await until(`the listener of ${id} to get the last command`, () => all().at(-1) === values.at(-1))
      assert.deepEqual(all(), values)
    }
  }
  return { cluster, unhealthy, assertHeard }
}

test('every listener gets every command in order through a killed leader, and a failed health check moves the leader', async (t) => {
  const { cluster, unhealthy, assertHeard } = await startListeners(t, 3)
  const values = Array.from({ length: 50 }, (_, at) => `c${at}`)
  const first = await cluster.leader()
  assert.equal((await propose(first, 'c0')).result, null)
  await assertHeard(['c0'])
  await cluster.kill(first.id)
  const second = await cluster.leader()
  for (const value of values) await propose(second, value)
  cluster.start(first.id)
  await assertHeard(values)
  await until(
    'three healthy listeners',
    async () => (await command(first, 'status')).out.split('listener ok').length === 4,
  )

  const { id, apiUrl } = await cluster.leader()
  unhealthy.add(id)
  await until('another leader', async () => (await cluster.leader()).id !== id)
  assert.equal((await fetch(`${apiUrl}/readyz/application`)).status, 503)
  assert.equal((await propose(cluster.get(id), 'still')).result, null)
  assert.deepEqual(cluster.surprises, [])
})

soakTest('a listener with a position applies each command once through a recovery', async (t) => {
  let position = 0
  const applied: string[] = []
  const server = await startServer((_request, body, response) => {
    const { after, commands } = JSON.parse(String(body))
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    for (const { command } of commands) applied.push(command)
    position = commands.at(-1).index
    return response.end()
  })
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ APP_WEBHOOK_URL: server.url }) })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  const node = await cluster.leader()
  const { index } = await propose(node, 'saved')
  await until('a saved place', async () => ((await cluster.status('n1'))?.listener?.safeIndex ?? 0) >= index)
  await propose(node, 'unsaved')
  await until('both commands', () => applied.length === 2)
  await cluster.kill('n1')
  await rename(node.dataDir, `${node.dataDir}.old`)
  const recovered = await command(node, 'recover', `${node.dataDir}.old`, node.dataDir, '--accept-loss')
  assert.equal(recovered.exitCode, 0, recovered.error)
  cluster.start('n1')
  await cluster.serve()
  await propose(node, 'new')
  await until('the new command', () => applied.includes('new'))
  assert.deepEqual(applied, ['saved', 'unsaved', 'new'])
})

soakTest('the way from hooks to a listener and back loses no state, and gives no wrong advice', async (t) => {
  let position = 0
  const server = await startServer(({ url }, body, response) => {
    if (url === '/apply') position = JSON.parse(String(body)).commands.at(-1).index
    response.setHeader('raft-position', position)
    response.end({ '/position': JSON.stringify({ position }), '/snapshot': 'the only copy' }[url ?? ''])
  })
  const cluster = await ClusterProcesses.prepare({ size: 1 })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  const node = cluster.get('n1')
  const [hooks, listener] = [{ APP_URL: server.url }, { APP_WEBHOOK_URL: server.url }]
  async function run(settings: object, during: () => Promise<unknown> = async () => {}) {
    node.env = { ...node.env, APP_URL: '', APP_WEBHOOK_URL: '', ...settings }
    cluster.start('n1')
    await cluster.caughtUp('n1')
    await during()
    await cluster.kill('n1', 'SIGTERM')
  }
  async function assertRefused(settings: object, why: RegExp) {
    const { exitCode, error } = await command({ ...node, env: { ...node.env, APP_URL: '', ...settings } }, 'run')
    assert.equal(exitCode, 78)
    assert.match(error.replaceAll(/\s+/g, ' '), why)
  }
  const snapshot = async () => assert.equal((await command(node, 'snapshot')).exitCode, 0)
  const none = { APP_URL: 'none' }
  // Hooks that have never answered have no state to lose.
  node.env = { ...node.env, APP_URL: `http://127.0.0.1:${(await freePorts(1))[0]}` }
  cluster.start('n1')
  await until('a start', () => cluster.status('n1'))
  await cluster.kill('n1', 'SIGTERM')
  await run({})
  await run(hooks, () => propose(node, 'booking'))
  await assertRefused({}, /without APP_URL: it has had hooks.* APP_URL=none/)
  await run(hooks, snapshot)
  await assertRefused({ ...hooks, ...listener }, /together with APP_URL.* APP_URL=none/)
  await assertRefused({ APP_WEBHOOK_URL: 'localhost/hook?token=secret' }, /"localhost\/\*\*\*" is invalid/)
  await assertRefused(listener, /APP_URL was set at its last run.* APP_URL=none/)
  await run(none)
  await assertRefused({}, /without APP_URL: it has had hooks/)
  await assertRefused(listener, /its snapshot holds the state/)
  await run(none, snapshot)
  await run({})
  await run({ ...none, ...listener })
  const kept = (await readdir(node.dataDir)).filter((name) => /^replaced-state-\d+$/.test(name))
  assert.deepEqual(await Promise.all(kept.map((name) => readFile(join(node.dataDir, name), 'utf8'))), ['the only copy'])
  await run(hooks, () =>
    until('a snapshot of the application', async () => {
      const warning = (await cluster.status('n1'))?.application?.warning
      assert.doesNotMatch(warning ?? '', /no snapshot hook/)
      return warning === null
    }),
  )
})

test('a listener becomes an application with hooks on a shortened log, and applies each command once', async (t) => {
  let position = 0
  const applied: string[] = []
  const server = await startServer(({ url }, body, response) => {
    if (url === '/position') return response.end(JSON.stringify({ position }))
    if (url === '/snapshot') return response.setHeader('raft-position', position).end(`state: ${applied}`)
    if (url === '/leadership') return response.end()
    const { after, commands } = JSON.parse(String(body))
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    for (const { command } of commands) applied.push(command)
    position = commands.at(-1).index
    return response.end()
  })
  const env = () => ({ APP_WEBHOOK_URL: server.url, MAX_LOG_ENTRIES: '2' })
  const cluster = await ClusterProcesses.start({ size: 1, env })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  const node = await cluster.leader()
  const { index } = await propose(node, 'a')
  for (const value of 'bcd') await propose(node, value)
  await command(node, 'snapshot')
  await until('a shorter log', async () => ((await cluster.status('n1'))?.firstIndex ?? 0) > index)
  await propose(node, 'e')
  await until('the last delivery', () => applied.includes('e'))
  await cluster.kill('n1', 'SIGTERM')
  node.env = { ...node.env, APP_WEBHOOK_URL: '', APP_URL: server.url }
  cluster.start('n1')
  await cluster.serve()
  await propose(node, 'f')
  assert.match(await (await fetch(`${node.apiUrl}/v1/snapshot`)).text(), /state: a,b,c,d,e,f/)
})

test('after an undo, no barrier passes a database of the cluster that was given up', async (t) => {
  let position = 0
  const server = await startServer((_request, body, response) => {
    const { after, commands } = JSON.parse(String(body))
    if (after !== position) return response.writeHead(409).end(JSON.stringify({ position }))
    position = commands.at(-1).index
    return response.end()
  })
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ APP_WEBHOOK_URL: server.url }) })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  const node = await cluster.leader()
  let source = node.dataDir
  for (const value of ['kept', 'abandoned']) {
    const { index } = await propose(node, value)
    await until('the delivery', () => position === index)
    await cluster.kill('n1', 'SIGTERM')
    source = JSON.parse(
      (await command(node, 'recover', source, '--replace', '--accept-loss', '--json')).out,
    ).oldDirectory
    cluster.start('n1')
    await cluster.serve()
  }
  const refusal = /from another history, and may be the only copy/
  await until('the refusal', async () => refusal.test((await cluster.status('n1'))?.listener?.blocked ?? ''))
  assert.equal((await fetch(`${node.apiUrl}/v1/barrier?wait=delivered&timeout=500ms`)).ok, false)
})
