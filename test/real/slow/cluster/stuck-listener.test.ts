// Behind the shipped HAProxy, users are served again without an operator when a command fails on one machine only.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { type Place, startCluster } from '../../../../scripts/harness/application-cluster.ts'
import { startProxy, whyNoProxy } from '../../../../scripts/harness/proxies.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { runAt } from '../../../tools/cli/command-line.ts'

/** It proposes each order with `wait=delivered`. */
function shop({ port, sidecar }: Place) {
  const state = { refusesBad: false }
  const server = createServer(async (request, response) => {
    const body = await text(request).catch(() => '')
    if (request.method !== 'POST') return response.end()
    if (request.url === '/raft') return response.writeHead(state.refusesBad && body.includes('"bad"') ? 500 : 204).end()
    const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
    const answer = await fetch(`${sidecar.apiUrl}/v1/commands?wait=delivered`, options).catch(() => null)
    return response.writeHead(answer?.status ?? 502).end(sidecar.id)
  })
  const start = () => server.listening || once(server.listen(port, '127.0.0.1'), 'listening')
  return { state, start, stop: () => server.close().closeAllConnections() }
}

test('orders succeed again when a command fails only beside the leader', { skip: whyNoProxy('haproxy') }, async (t) => {
  const cluster = await startCluster({
    application: shop,
    env: (_id, { port, statusPort }) => ({
      APP_URL: '',
      APP_WEBHOOK_URL: `http://127.0.0.1:${port}/raft`,
      STATUS_LISTEN: `127.0.0.1:${statusPort}`,
    }),
  })
  t.after(() => cluster.close())
  const proxy = await startProxy('haproxy', cluster.nodes, cluster.processes.directory)
  t.after(proxy.close)
  /** Resolves with the machine that has served the order, or with null. */
  async function order(name: string): Promise<string | null> {
    const response = await fetch(`${proxy.url}/orders`, { method: 'POST', body: JSON.stringify(name) })
    const id = await response.text()
    return response.ok ? id : null
  }
  await until('the first order', () => order('first'))
  const broken = await cluster.leader()
  broken.application.state.refusesBad = true
  const startMs = performance.now()
  const { index } = await broken.client.propose('bad', { timeoutMs: 60_000 })
  assert.notEqual(await until('an order to succeed again', () => order('next')), broken.id)
  t.diagnostic(`Orders succeeded again after ${Math.round(performance.now() - startMs)} ms`)

  const isReady = async () => (await broken.client.ready()).ready
  await cluster.shows(broken.id, 'a stuck listener', ({ listener }) => listener?.isStuck)
  await until('the node to be unready', async () => !(await isReady()))
  const { exitCode, stdout } = await runAt(broken.sidecar.apiUrl, ['status'])
  assert.equal(exitCode, 1)
  assert.match(stdout, new RegExp(`with wait=delivered fail on ${broken.id}\\.\n\nCRITICAL[^]*?command\\s+${index},`))

  // An application that is down may wait for its node before it listens.
  broken.application.stop()
  await until('the node to be ready without its application', isReady)
  broken.application.state.refusesBad = false
  await broken.application.start()
  await cluster.shows(broken.id, 'that the listener has recovered', ({ listener }) => !listener?.isStuck)
})
