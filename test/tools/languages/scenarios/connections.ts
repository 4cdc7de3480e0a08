// How a client finds its sidecar, and outlasts short faults on the way.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { temporaryDirectory } from '../../apps/temporary-directory.ts'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios } from '../scene.ts'

const transactions = /^POST \/v1\/(transactions|jobs)/

async function missingNode(): Promise<string> {
  return `http://127.0.0.1:${await freePorts(1)}`
}

export const connections: Scenarios = {
  async 'a client uses a unix socket and a token, which is given or a credential of its service'(s) {
    const directory = await temporaryDirectory(s.t)
    const [url, token] = [`unix:${join(directory, 'api.sock')}`, 'the-token-of-this-scenario-0123456789']
    await s.startCluster({ size: 1, env: () => ({ API_LISTEN: url, API_TOKEN: token }) })
    await writeFile(join(directory, 'API_TOKEN'), `${token}\n`)
    await s.start({ url, token })
    await s.lock().next()
    ;(await s.running()).attempt.end('return', { value: 'done' })
    await s.start({ url }, { CREDENTIALS_DIRECTORY: directory })
    assert.equal(await s.queue('result', { id: 'a' }), 'done')
    await s.start({ url, token: `not-${token}` })
    const calls = [s.add('b'), s.lock().value(), s.work().value()]
    await Promise.all(calls.map((call) => assert.rejects(call, { code: 'unauthorized' })))
    await s.start({ url })
    await assert.rejects(s.add('b'), { code: 'unauthorized', message: /option `token`/ })
  },

  async 'a worker blames a handler that hangs, but not one whose progress gets no answer'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const { worker, attempt } = await s.running({}, { slots: 2 })
    await s.add('hangs', { attempts: 1 })
    await worker.next()
    proxy.silences = /^POST \/v1\/transactions/
    // The second value waits for the write of the first, so the attempt stays for two timeouts.
    for (const value of [1, 2]) await attempt.call('progress', { value })
    attempt.end('return')
    await s.ask(`jobs/${s.name}/a`, 'DELETE')
    await s.queue('configure', { settings: { maxRun: 1 } })
    const blame = await until(() => s.driver.reports.find((text) => text.includes('its handler has not returned')))
    assert.match(blame, /has run longer than/)
  },

  async 'a client forgets a queue whose last worker has stopped, and can work for it again'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const { attempt } = await s.running()
    attempt.end('return')
    await s.queue('stop')
    const offers = (queue: string) => proxy.sent.includes(`/v1/jobs/${queue}/work`)
    const other = `${s.name}-other`
    s.work({ queue: other })
    await until(() => offers(other))
    // A stop does not wait indefinitely for its last offer, so one more stream may repeat that.
    await until('a new stream without the queue', async () => {
      proxy.sent = ''
      proxy.cut()
      await until(() => offers(other))
      await s.outlast(100)
      return !offers(s.name)
    })
    await s.add('b')
    assertHas((await s.work().next()).given, { id: 'b' })
  },

  async 'a client finds its sidecar in RAFT_SIDECAR_URL, unless it is given an address'(s) {
    await s.start({}, { RAFT_SIDECAR_URL: s.url })
    await s.add('a')
    await s.start({ url: s.url }, { RAFT_SIDECAR_URL: await missingNode() })
    assertHas(await s.queue('get', { id: 'a' }), { data: 'a' })
  },

  async 'a client with several addresses passes over a missing node, for calls and for its session'(s) {
    const urls = [await missingNode(), s.url]
    for (const [at, url] of [urls, urls.join(', ')].entries()) {
      await s.start({ url })
      await Promise.all([s.add(`job-${at}`), s.lock({ name: `${s.name}-${at}` }).next()])
    }
  },

  async 'a client takes host:port as an address, also in a list'(s) {
    const list = [await missingNode(), await missingNode(), s.url].join(',')
    for (const [at, urls] of [s.url, list].entries()) {
      await s.start({}, { RAFT_SIDECAR_URL: urls.replaceAll('http://', '') })
      assertHas(await s.add(`job-${at}`), { existed: false })
    }
  },

  async 'a call to a missing sidecar ends with unreachable when its time is over'(s) {
    await s.start({ url: await missingNode() })
    // The Go client stops retrying up to 250 ms before the deadline. A shorter timeout leaves a busy machine no margin.
    await assert.rejects(s.queue('add', { data: 1, timeout: 3000 }), { code: 'unreachable' })
  },

  async 'a call names the address of a server that closes its connections without an answer'(s) {
    const server = createServer((socket) => socket.on('error', () => {}).once('data', () => socket.destroy()))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    s.t.after(() => void server.close())
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await s.start({ url })
    await assert.rejects(s.call('leader'), { code: 'no-answer', message: new RegExp(url) })
  },

  async 'an invalid call fails none of the calls that travel with it'(s) {
    const queues = Array.from({ length: 21 }, (_, at) => (at === 10 ? 'not a queue' : s.name))
    const ends = await Promise.allSettled(queues.map((queue) => s.call('add', { queue, data: 0 })))
    const codes = ends.map((end) => end.status === 'rejected' && end.reason.code)
    assert.deepEqual(
      codes,
      queues.map((queue) => queue !== s.name && 'invalid-parameter'),
    )
    assertHas(await s.ask(`queues/${s.name}`), { waiting: 20 })
  },

  async 'adds and finishes whose answers are lost take effect once'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const { attempt } = await s.running()
    const queue = `${s.name}-more`
    for (const count of [1, 20]) {
      proxy.losesAnswerTo = transactions
      await Promise.all(Array.from({ length: count }, () => s.call('add', { queue, data: 0 })))
      assert.equal(proxy.losesAnswerTo, null)
    }
    await attempt.call('onFinish', { changes: [{ addJob: queue, data: 0 }] })
    proxy.losesAnswerTo = transactions
    attempt.end('return')
    await s.queue('stop')
    assert.equal(proxy.losesAnswerTo, null)
    assertHas(await s.job('a'), { state: 'done', attempts: 1 })
    assertHas(await s.ask(`queues/${queue}`), { waiting: 22 })
  },

  async 'calls, locks and workers outlast the error pages of a proxy'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const refused = proxy.answer({ request: /^/, status: 502, body: '<h1>Bad gateway</h1>' }, 3)
    const all = Promise.all([s.add('a'), s.lock().next(), s.work().next()])
    await refused
    await proxy.answer({ request: /^/, status: 503, body: '["No server is available"]' }, 2)
    await proxy.answer(null)
    await all
  },

  async 'a worker keeps an outcome while the store or the disk is full'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const { worker, attempt } = await s.running()
    const full = (code: string) => ({
      request: transactions,
      status: 507,
      body: JSON.stringify({ code, detail: 'No room' }),
    })
    const refused = proxy.answer(full('store-full'), 2)
    attempt.end('return', { value: 'kept' })
    await refused
    await proxy.answer(full('storage-full'), 1)
    await proxy.answer(null)
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1, result: 'kept' })
    assert.equal(worker.scopes.length, 1)
  },

  async 'a watch continues after a broken connection, without a gap or a repeat'(s) {
    const proxy = await NodeProxy.withDriver(s)
    await s.ask(`kv/${s.name}-a`, 'PUT', 1)
    const watch = s.driver.begin('watchKeys', { prefix: s.name })
    await watch.item('synced')
    proxy.isSilent = true
    await s.ask(`kv/${s.name}-b`, 'PUT', 2)
    await s.ask(`kv/${s.name}-a`, 'DELETE')
    proxy.cut()
    proxy.isSilent = false
    await watch.item('deleted')
    const changes = watch.items.filter(({ type }) => type !== 'synced')
    assertHas(changes, [{ value: 1 }, { value: 2 }, { type: 'deleted', key: `${s.name}-a` }])
  },
}
