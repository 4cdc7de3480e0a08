// What real nodes say and do when a rate limit refuses them, and when a listener's position is unusable.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { runAt } from '../../../tools/cli/command-line.ts'
import { startServer, startStreamServer } from '../../../tools/delivery/test-server.ts'

async function start(t: TestContext, size: number, env: (id: string) => object) {
  const cluster = await ClusterProcesses.start({ size, env: (id) => ({ ...patientElections, ...env(id) }) })
  t.after(() => cluster.close())
  await cluster.serve()
  const ask = (id: string, path: string, init?: RequestInit) => fetch(`${cluster.get(id).apiUrl}${path}`, init)
  return {
    run: (id: string, ...words: string[]) => runAt(cluster.get(id).apiUrl, words),
    isReady: async (id: string) => (await ask(id, '/readyz')).ok,
    propose: () =>
      ask('n1', '/v1/commands?wait=committed&timeout=60s', {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '1',
      }),
    shows: (id: string, pattern: RegExp) =>
      until(`a problem like ${pattern}`, async () => {
        const { problems = [] } = (await cluster.status(id)) ?? {}
        const own = problems.filter(({ member }) => member === null)
        const said = own.map(({ what, next }) => `${what} ${next}`).join('\n')
        return pattern.test(said) && said
      }),
  }
}

/** The limit of two calls stands for the usual 100 in 15 minutes. */
async function startLimited(t: TestContext): Promise<string> {
  const app = express()
  app.use(rateLimit({ windowMs: 15 * 60_000, limit: 2 }))
  app.use((_request, response) => response.json({ position: 0 }))
  const server = await startStreamServer(app)
  t.after(() => server.stop())
  return server.url
}

test('a rate limit on a listener is named with its remedy, and its node stays ready', async (t) => {
  const url = await startLimited(t)
  const { shows, isReady, propose } = await start(t, 1, () => ({ APP_WEBHOOK_URL: url, APP_HEALTH: '/healthz' }))
  await shows('n1', /health checks have reached a rate limit\. Exempt the paths/)
  await propose()
  const said = await shows('n1', /gets no commands: .* 429 "Too many requests.* rate limit\. Exempt the paths/)
  assert.doesNotMatch(said, /start it|skip|stops at/)
  assert.equal(await isReady('n1'), true)
})

test('a rate limit on hooks is named with its remedy', async (t) => {
  const url = await startLimited(t)
  const { shows } = await start(t, 1, () => ({ APP_URL: `${url}/raft`, APP_HEALTH: '/healthz' }))
  const said = await shows('n1', /gets no commands: .* 429 .* rate limit\. Exempt the paths/)
  assert.doesNotMatch(said, /start it|skip|stops at|remove APP_URL/)
})

test('an unusable position fails /readyz while another listener is in place, and `status --wait` goes on', async (t) => {
  const foreign = new Set(['/n1'])
  const server = await startServer(({ url = '' }, _body, response) => {
    if (foreign.has(url)) response.writeHead(409).end(JSON.stringify({ position: 2 ** 47 }))
    else response.writeHead(204).end()
  })
  t.after(() => server.stop())
  const { run, shows, isReady, propose } = await start(t, 2, (id) => ({ APP_WEBHOOK_URL: `${server.url}/${id}` }))
  await propose()
  await shows('n1', /The listener is at \d+\. Its database/)
  await until('n1 alone to be unready', async () => !(await isReady('n1')) && (await isReady('n2')))
  assert.equal((await run('n1', 'status', '--wait', '30s')).exitCode, 0)
  assert.match((await run('n1', 'compare')).stderr, /application is a listener/)

  foreign.add('/n2')
  await propose()
  await shows('n2', /The listener is at \d+\. Its database/)
  await until('both to be ready', async () => (await isReady('n1')) && (await isReady('n2')))
  foreign.delete('/n2')
  await until('n1 to be unready again', async () => !(await isReady('n1')))
  assert.equal((await run('n1', 'status', '--wait', '1s', '--delivered')).exitCode, 1)
})
