// APP_WEBHOOK_PROBE on three real nodes, each with a database of its own, in a cluster without new commands.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'

const empty = { position: 0, positionTimestamp: null, rows: [] as unknown[] }

async function startCluster(t: TestContext, env: Readonly<Record<string, string>> = {}) {
  const listeners = { databases: { n1: empty, n2: empty, n3: empty }, refusal: 0 }
  const server = await startServer(({ method }, body, response) => {
    if (method === 'GET') return void response.end()
    const { node, after, commands, probe } = JSON.parse(String(body))
    if (probe && listeners.refusal > 0) return void response.writeHead(listeners.refusal).end('No commands')
    const { rows, ...saved } = listeners.databases[node]
    if (after !== saved.position) return void response.writeHead(409).end(JSON.stringify(saved))
    const { index: position, timestamp: positionTimestamp } = commands.at(-1)
    listeners.databases[node] = {
      position,
      positionTimestamp,
      rows: [...rows, ...commands.map((each) => each.command)],
    }
    response.writeHead(204).end()
  })
  const settings = { APP_WEBHOOK_URL: server.url, APP_WEBHOOK_PROBE: 'true', ...env }
  const cluster = await ClusterProcesses.start({ size: 3, env: () => settings })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  await cluster.serve()
  async function run(line: string, exitCode = 0) {
    const outcome = await runAt(cluster.get('n2').apiUrl, line.split(' '))
    assert.equal(outcome.exitCode, exitCode, outcome.stdout + outcome.stderr)
    return outcome
  }
  await run('propose 1 --wait delivered --timeout 60s')
  const dump = listeners.databases.n2
  await run('propose 2 --wait delivered --timeout 60s')
  return { listeners, run, dump, cluster }
}

test('with a health check, a loaded dump is refilled without any call, and a crash at a probe is named as such', async (t) => {
  const { listeners, dump, cluster } = await startCluster(t, { APP_HEALTH: '/healthz' })
  listeners.databases.n2 = dump
  await until('the refill', () => listeners.databases.n2.rows.length === 2)
  assert.deepEqual(listeners.databases.n2.rows, [1, 2])

  listeners.refusal = 500
  await cluster.kill('n2')
  cluster.start('n2')
  const problem = await until('the warning', async () =>
    (await cluster.status('n2'))?.problems.find(({ member, what }) => member === null && what.includes('answered 500')),
  )
  assert.match(`${problem.what} ${problem.next}`, /has failed a probe.* to a probe.*set APP_WEBHOOK_PROBE=false/)
})

test('`status --wait --delivered` never succeeds over a stale database, and says why a probe fails', async (t) => {
  const { listeners, run, dump } = await startCluster(t)
  for (const loaded of [dump, empty, dump]) {
    listeners.databases.n2 = loaded
    assert.doesNotMatch((await run('status --wait --delivered')).stdout, /untested/)
    assert.deepEqual(listeners.databases.n2.rows, [1, 2])
  }
  listeners.refusal = 400
  await until('the refusal', async () =>
    /Gave up waiting: .*400 "No commands" to a probe/.test((await run('status --wait 1s --delivered', 1)).stderr),
  )
  await run('propose 3 --wait delivered --timeout 60s')
  await until('the warning', async () => /has failed a probe/.test((await run('why')).stdout))
})
