// A real HAProxy between a holder and its node. In its mode `tcp` it adds no header, and looks like a local client.
// When it stops, the node must not take the end of the connection for the death of the holder.

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { rename, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { configure, proxyEnv, whyNoProxy } from '../../../../scripts/harness/proxies.ts'
import { Subprocess } from '../../../../scripts/harness/subprocess.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { freeAfterMs } from '../../../../src/server/node/services/sessions/local-session.ts'
import { temporaryDirectory } from '../../apps/temporary-directory.ts'
import type { Scope } from '../protocol.ts'
import type { Scenarios, Scene } from '../scene.ts'

const withHaproxy: Scenarios = {
  async 'a lock has one holder when HAProxy stops between two ports'(s) {
    const url = `http://127.0.0.1:${await freePorts(1)}`
    const proxy = await startHaproxy(s, url, s.url)
    await s.start({ url })
    await assertOneHolder(s, await s.lock().next(), proxy, s.url)
  },

  async 'a lock has one holder when HAProxy stops between two socket files'(s) {
    const { url, other } = await startOnSocket(s)
    const proxy = await startHaproxy(s, other, url)
    await s.start({ url: other })
    await assertOneHolder(s, await s.lock().next(), proxy, url)
  },

  async 'typescript: a lock has one holder when HAProxy stops at the path that the running node has bound'(s) {
    const { url, other } = await startOnSocket(s)
    await s.start({ url })
    await s.call('setKey', { key: s.name, value: 1 })
    await rename(pathOf(url), pathOf(other))
    const proxy = await startHaproxy(s, url, other)
    await s.start({ url })
    await assertOneHolder(s, await s.lock().next(), proxy, other)
  },

  async 'a session that continues through HAProxy after a restart keeps its job, and its lock has one holder'(s) {
    const { cluster, url, other } = await startOnSocket(s)
    await s.start({ url })
    const { attempt } = await s.running({ attempts: 1 })
    await cluster.kill('n1')
    const node = cluster.get('n1')
    node.env = { ...node.env, API_LISTEN: other }
    cluster.start('n1')
    await until('the socket of the node', () => existsSync(pathOf(other)))
    const proxy = await startHaproxy(s, url, other)
    const holder = await s.lock().next()
    attempt.end('return', { value: 'kept' })
    assert.equal(await s.queue('result', { id: 'a' }), 'kept')
    await assertOneHolder(s, holder, proxy, other)
  },
}

export const stoppedProxies: Scenarios = {
  ...Object.fromEntries(
    Object.entries(withHaproxy).map(([title, run]) => [
      title,
      async (s: Scene) => {
        const reason = whyNoProxy('haproxy')
        return reason ? s.t.skip(reason) : await run(s)
      },
    ]),
  ),

  async 'a paused process keeps its lock over a link to the socket file of its node'(s) {
    const { url, other } = await startOnSocket(s)
    await symlink(pathOf(url), pathOf(other))
    const driver = await s.start({ url: other })
    const lock = s.lock({ again: false })
    const holder = await lock.next()
    driver.signal('SIGSTOP')
    await s.outlast(freeAfterMs + 500)
    driver.signal('SIGCONT')
    await s.outlast(1000)
    holder.end('return')
    await lock.value()
  },
}

function pathOf(url: string): string {
  return url.slice('unix:'.length)
}

/** Starts a node at `url`. `other` is a free address beside it. `ask` still asks the shared node. */
async function startOnSocket(s: Scene) {
  const directory = await temporaryDirectory(s.t)
  const [url, other] = [`unix:${join(directory, 'api.sock')}`, `unix:${join(directory, 'other.sock')}`]
  const shared = s.url
  const cluster = await s.startCluster({ size: 1, env: () => ({ API_LISTEN: url }) })
  s.url = shared
  await until('the socket of the node', () => existsSync(pathOf(url)))
  return { cluster, url, other }
}

async function startHaproxy(s: Scene, from: string, to: string): Promise<Subprocess> {
  const directory = await temporaryDirectory(s.t)
  const [front, back] = [from, to].map((url) => url.replace(/^(unix:|http:\/\/)/, ''))
  const timeouts = ['connect', 'client', 'server'].map((name) => `timeout ${name} 1h`)
  const text = ['listen node', 'mode tcp', 'maxconn 100', ...timeouts, `bind ${front}`, `server node ${back}`, '']
  const proxy = new Subprocess('haproxy')
  proxy.run(['haproxy', ...(await configure('haproxy', text.join('\n'), directory))], { env: proxyEnv(directory) })
  s.t.after(() => proxy.stop())
  return proxy
}

/** Stops the proxy, while another process waits for the lock at the node's own address. */
async function assertOneHolder(s: Scene, holder: Scope, proxy: Subprocess, url: string): Promise<void> {
  await s.start({ url })
  await assert.rejects(s.lock({ wait: 0 }).value(), { code: 'lock-held' })
  const waiter = s.lock()
  await proxy.stop('SIGTERM')
  assert.equal(await holder.call('aborted'), 'lock-lost')
  assert.equal(waiter.scopes.length, 0, 'The lock had two holders')
  assert.ok(Number((await waiter.next()).given.fencingToken) > Number(holder.given.fencingToken))
}
