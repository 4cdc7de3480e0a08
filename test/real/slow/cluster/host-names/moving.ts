// A scene of host-names.test.ts. All cases run together, because each waits for a look-up in the background.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { project } from '../../../../../scripts/build/compile.ts'
import { appSecret } from '../../../../../scripts/harness/app-secret.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { createHooks } from '../../../../../src/js/client/hooks.ts'
import { callers, serve } from './callers.ts'
import { startNameServer } from './name-server.ts'

const { names, asked } = await startNameServer()
const [oldAddress, newAddress] = ['127.0.0.1', '127.0.0.2']
const patient = { timeoutMs: 60_000 }
const token = 'the-token-of-both-nodes'
const questionsFor = (name: string) => asked.filter((one) => one === name).length

async function listen(t: TestContext, host: string, port: number, handle: RequestListener): Promise<void> {
  const server = createServer(handle)
  t.after(() => server.close().closeAllConnections())
  await once(server.listen(port, host), 'listening')
}

/** Starts a cluster of one node, and returns a client for it. */
async function startNode(t: TestContext, env: Record<string, string> & { API_LISTEN: string }) {
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ API_TOKEN: token, ...env }) })
  const client = createClient({ url: env.API_LISTEN, token })
  t.after(() => client.close().finally(() => cluster.close()))
  await client.kv.set('started', true, patient)
  return client
}

describe('host names', { concurrency: true }, () => {
  for (const [caller, connect] of Object.entries(callers)) {
    it(`the ${caller} finishes its request at the old address, and sends the next one to the new address`, async (t) => {
      const name = `moving-${caller}.test`
      const { port, bodies, sockets, release } = await serve(t)
      names.set(name, [oldAddress])
      const [post, other] = [connect(t, `http://${name}:${port}`), connect(t, `http://${name}:${port}`)]
      const held = post('hold')
      assert.equal(await other('other'), oldAddress)
      await until('the request', () => bodies.includes('hold'))
      names.set(name, [newAddress])
      await until('a busy connection to move', async () => (await other('other')) === newAddress)
      release()
      assert.deepEqual([await held, await post('next')], [oldAddress, newAddress])
      assert.deepEqual(
        bodies.filter((body) => body !== 'other'),
        ['hold', 'next'],
      )
      await until('the old connections to close', () => [...sockets].slice(0, 2).every(({ destroyed }) => destroyed))
    })

    for (const [change, entry] of Object.entries({
      'the name gets a second address': [newAddress, oldAddress],
      'the name server fails': 'failing',
      'the name server is silent': 'silent',
    } as const))
      it(`the ${caller} keeps its connection, and can open another, when ${change}`, async (t) => {
        const name = `${change.split(' ').at(-1)}-${caller}.test`
        const { port, sockets } = await serve(t)
        names.set(name, [oldAddress])
        const post = connect(t, `http://${name}:${port}`)
        await post('first')
        names.set(name, entry)
        const before = questionsFor(name)
        await until('a look-up', async () => (await post('busy')) === oldAddress && questionsFor(name) > before)
        assert.ok(await connect(t, `http://${name}:${port}`)('another connection'))
        assert.equal(await post('last'), oldAddress)
        assert.equal(sockets.size, 2)
      })

    it(`the ${caller} reports the system's error for a name that does not exist`, async (t) => {
      const error = await connect(t, 'http://missing.test')('first').catch((error) => error.cause ?? error)
      assert.equal(error.code, 'ENOTFOUND')
    })
  }

  it('a node follows its listener from a server that fails its health check', async (t) => {
    let isDraining = false
    for (const address of [oldAddress, newAddress])
      await listen(t, address, 8080, (request, response) => {
        request.resume().on('end', () => response.writeHead(address === oldAddress && isDraining ? 503 : 204).end())
      })
    names.set('listener.test', [oldAddress])
    const settings = { APP_WEBHOOK_URL: 'http://listener.test:8080/', APP_HEALTH: '/health' }
    const client = await startNode(t, { API_LISTEN: '127.0.0.1:4002', ...settings })
    await client.propose(1, { wait: 'delivered', ...patient })
    names.set('listener.test', [newAddress])
    isDraining = true
    await client.propose(2, { wait: 'delivered', ...patient })
  })

  it('a node follows its hooks under load, and they apply each command once', async (t) => {
    const applied: unknown[] = []
    const hooks = createHooks({ secret: appSecret, apply: (command) => applied.push(command) })
    let called = ''
    for (const address of [oldAddress, newAddress])
      await listen(t, address, 8081, (request, response) => {
        called = address
        void hooks(request, response)
      })
    names.set('hooks.test', [oldAddress])
    const client = await startNode(t, { API_LISTEN: '127.0.0.1:4003', APP_URL: 'http://hooks.test:8081/raft' })
    const proposed: number[] = []
    await until('the new address', async () => {
      await client.propose(proposed.length, patient)
      proposed.push(proposed.length)
      names.set('hooks.test', [newAddress])
      return called === newAddress
    })
    assert.deepEqual(applied, proposed)
  })

  it('the calls of a client move to another node, and its session stays', async (t) => {
    const [oldNode] = await Promise.all([
      startNode(t, { API_LISTEN: `${oldAddress}:4001`, CLUSTER: 'old' }),
      startNode(t, { API_LISTEN: `${newAddress}:4001`, CLUSTER: 'new' }),
    ])
    names.set('node.test', [oldAddress])
    const client = createClient({ url: 'http://node.test:4001', token, pings: true })
    const { id } = await client.session(patient)
    names.set('node.test', [newAddress])
    await until('the new node', async () => (await client.status(patient)).cluster === 'new')
    assert.equal(await client.lock('lock', () => 'granted', { signal: AbortSignal.timeout(60_000) }), 'granted')
    assert.equal((await client.session(patient)).id, id)
    await client.close()
    await until('the session to end', async () => (await oldNode.sessions(patient)).length === 0)
  })

  it('a program ends although its client has an open connection to a name', async (t) => {
    const { port, bodies } = await serve(t)
    names.set('ending.test', [oldAddress])
    const program = `const { createClient } = await import(${JSON.stringify(join(project, 'dist/client.mjs'))})
      await createClient({ url: 'http://ending.test:${port}' }).status().catch(() => {})`
    await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], { timeout: 55_000 })
    assert.notEqual(bodies.length, 0)
  })
})
