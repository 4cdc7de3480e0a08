// The commands around a listener, against a real node.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { startFakeSidecar } from '../../../../tools/cli/fake-sidecar.ts'
import { useNode } from '../../../../tools/cli/real-node.ts'
import { startServer } from '../../../../tools/delivery/test-server.ts'

const bare = useNode()

async function startNode(t: TestContext, env: Readonly<Record<string, string>> = {}) {
  const listener = { isHung: false, status: 200, body: '', heard: [] as unknown[] }
  const server = await startServer((_request, body, response) => {
    if (listener.isHung) return
    if (listener.status === 200 && body.length > 0)
      for (const { command } of JSON.parse(String(body)).commands) listener.heard.push(command)
    response.writeHead(listener.status).end(listener.body)
  })
  const cluster = await ClusterProcesses.start({ size: 1, env: () => ({ APP_WEBHOOK_URL: server.url, ...env }) })
  t.after(() => Promise.all([cluster.close(), server.stop()]))
  await cluster.serve()
  async function run(line: string, exitCode = 0) {
    const outcome = await runAt(cluster.get('n1').apiUrl, line.split(' '))
    assert.equal(outcome.exitCode, exitCode, outcome.stdout + outcome.stderr)
    return outcome
  }
  const propose = async (rest: string): Promise<number> =>
    JSON.parse((await run(`propose --json --timeout 60s ${rest}`)).stdout).index
  return { cluster, listener, run, propose }
}

test('a failing listener halts `status --wait --delivered`, and `deliveries` shows the command and the answer', async (t) => {
  const { listener, run, propose } = await startNode(t)
  assert.match((await run('deliveries')).stdout, /^No delivery has ended/)
  const long = `"${'x'.repeat(300)}"`
  const first = await propose(`${long} --wait delivered`)
  assert.equal(listener.heard.length, 1)
  Object.assign(listener, { status: 500, body: 'No such table' })
  const index = await propose('{"price":1.10}')
  await until('a repeat', async () => (await run('deliveries')).stdout.includes('attempts since'))
  await run('status --wait')
  assert.match((await run('status --wait 1s --delivered', 1)).stderr, /Gave up waiting: .*500/)

  const { stdout } = await run('deliveries')
  assert.match(stdout, /: taken\n {2}sent .*x…x.*\n {2}answer {2}200 .*\n.*attempts since/)
  assert.match(stdout, /{"price":1.10}\n {2}answer {2}500 after \d+ ms: No such table\n$/)
  assert.ok((await run(`deliveries ${first}`)).stdout.includes(long))
  for (const filter of ['--failed', '--limit 1', index]) {
    const { status, sent } = JSON.parse((await run(`deliveries --json ${filter}`)).stdout)
    assert.deepEqual([status, sent.length, sent[0].command], [500, 1, { price: 1.1 }])
  }

  await run(`skip ${index} --strict --force`, 2)
  assert.match((await run(`skip ${index} --strict --timeout 60s`)).stdout, /^n1 {2}waiting$/m)
  await run('status --wait --delivered')
})

test('`status --wait --delivered` does not trust a health check from before it began', async (t) => {
  const { listener, run } = await startNode(t, { APP_HEALTH: '/healthz' })
  assert.match((await run('status --wait --delivered')).stdout, /The listener got no command during this check/)
  listener.isHung = true
  assert.match((await run('status --wait 1s --delivered', 1)).stderr, /APP_HEALTH/)
})

test('a refused address is repeated without its password', async () => {
  const { stderr } = await runAt('http://user:top/secret@127.0.0.1:1', [
    'status',
    '--api',
    'http://user:top/secret@127.0.0.1:1',
  ])
  assert.match(stderr, /\*\*\*@127.0.0.1:1/)
  assert.doesNotMatch(stderr, /top|secret/)
})

test('`redeliver` reports the first answer of the listener', async (t) => {
  const { listener, run, propose } = await startNode(t)
  const first = await propose('1')
  const last = await propose('2 --wait delivered')
  assert.match((await run(`redeliver --after ${first}`)).stdout, /has taken the first request/)
  assert.deepEqual(listener.heard, [1, 2, 2])
  assert.match((await run(`redeliver --after ${last}`)).stdout, /^There is no command after/)
  assert.match((await run('redeliver --after 999 --json', 1)).stderr, /cannot-redeliver/)
  Object.assign(listener, { status: 409, body: JSON.stringify({ position: last }) })
  assert.match((await run('redeliver --after 0', 1)).stdout, new RegExp(`its own position, ${last}\n`))
  listener.status = 500
  assert.match((await run('redeliver --after 0', 1)).stdout, /has taken none yet: .*500/)
})

test('`commands` and `deliveries` say when the log is shortened, and show the rest', async (t) => {
  const { cluster, run, propose } = await startNode(t, { SNAPSHOT_THRESHOLD: '10', MAX_LOG_ENTRIES: '2' })
  const first = await propose('0 --wait delivered')
  await until('a shorter log', async () => {
    await run('set k 1 --timeout 60s')
    return (await run(`deliveries ${first}`)).stdout.includes('no longer in the log')
  })
  await propose('"last" --key order-7')
  assert.equal((await fetch(`${cluster.get('n1').apiUrl}/v1/commands?after=0`)).status, 410)
  for (const options of ['--no-follow', '--after 0 --limit 1']) {
    const { stdout, stderr } = await run(`commands ${options}`)
    assert.match(stdout, /^.* {2}"last" {2}key order-7\n$/)
    assert.match(stderr, /^The log begins at index \d+/)
  }
  for (const after of [1, 999_999]) await run(`commands --after ${after} --no-follow`, 1)
})

test('a node without an application has no deliveries to show or to wait for', async () => {
  await bare.ok('status', '--wait', '--delivered')
  assert.match(await bare.ok('deliveries'), /has no application/)
})

test('an answer can neither control the terminal nor imitate a line', async (t) => {
  const answer = '\u001b[2J\u009b\nforged'
  const deliveries = [{ firstIndex: 5, lastIndex: 5, outcome: 'failed', answer, error: answer }]
  const sidecar = await startFakeSidecar(() => ({ status: 200, body: { deliveries, commands: [] } }))
  t.after(() => sidecar.close())
  for (const options of [[], ['--json']]) {
    const { stdout } = await runAt(sidecar.url, ['deliveries', ...options])
    assert.match(stdout, /\\nforged/)
    assert.doesNotMatch(stdout, /[^\P{Cc}\n]|\nforged/u)
  }
})

test('a redelivery is sent once, and only to the first address', async (t) => {
  const sidecar = await startFakeSidecar(() => null)
  const { exitCode, stderr } = await runAt(sidecar.url, ['redeliver', '--after', '0'])
  await sidecar.close()
  assert.deepEqual([exitCode, sidecar.requests.length], [3, 1])
  assert.match(stderr, /The redelivery may have begun/)
  const client = createClient({ url: [sidecar.url, bare.cluster().get('n1').apiUrl] })
  t.after(() => client.close())
  await assert.rejects(client.redeliver(0), { code: 'unreachable' })
})
