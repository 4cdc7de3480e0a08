// Plants a throw in each zone of a real node. A request fails alone, a part that only watches is named by the status,
// and Raft, the storage and `apply` stop the node with a last line of JSON.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, type TestContext, test } from 'node:test'
import { project } from '../../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'

/** The first line of a function in the build, and the statement that follows it. A bug is on while its file exists. */
const bugs = {
  'function answerWrite(': 'bug("request")',
  'function describeQueues(': 'bug("queues")',
  '  #ownReport(nowMs) {': 'bug("report")',
  'function storeMetrics(': 'bug("scrape")',
  '  observe({ queue, event, timestampMs }) {': 'bug("counter")',
  'function entryOf({ lastIncluded': 'bug("event")',
  'function printLine(': 'bug("audit")',
  'function handlePropose(': 'bug("raft")',
  '  save(save) {': 'bug("storage")',
  '  apply(entry) {': 'if (Buffer.from(entry.payload).includes("poison")) throw new Error(Buffer.from(entry.payload))',
  'function createApi(': 'bug("start")',
}
const main = `import { existsSync } from 'node:fs'
const isOn = (name) => existsSync(process.env.DATA_DIR + '.' + name)
globalThis.bug = (name) => { if (isOn(name)) throw new Error('planted') }
process.on('SIGUSR2', () => isOn('rejection') ? Promise.reject(new Error('planted')) : bug('exception'))
await import('./dist/main.js')`

const build = mkdtempSync(join(tmpdir(), 'raft-sidecar-planted-'))
after(() => rmSync(build, { recursive: true, force: true }))
for (const name of ['dist', 'package.json']) cpSync(join(project, name), join(build, name), { recursive: true })
writeFileSync(join(build, 'main.mjs'), main)
const files = readdirSync(join(build, 'dist')).filter((name) => name.endsWith('.js'))
for (const [head, statement] of Object.entries(bugs)) {
  const found = files
    .map((name) => join(build, 'dist', name))
    .filter((file) => readFileSync(file, 'utf8').includes(head))
  assert.ok(found.length > 0, `The build has no "${head}"`)
  for (const file of found) {
    const lines = readFileSync(file, 'utf8').split('\n')
    writeFileSync(file, lines.map((line) => (line.startsWith(head) ? `${line} ${statement};` : line)).join('\n'))
  }
}

async function prepare(t: TestContext, size: number) {
  const cluster = await ClusterProcesses.prepare({ size, program: join(build, 'main.mjs') })
  t.after(() => cluster.close())
  const n1 = cluster.get('n1')
  const headers = { 'content-type': 'application/json' }
  return {
    cluster,
    n1,
    plant: (name: string) => writeFileSync(`${n1.dataDir}.${name}`, ''),
    fix: (name: string) => rmSync(`${n1.dataDir}.${name}`),
    call: (method: string, path: string, body?: string) =>
      fetch(n1.apiUrl + path, { method, ...(body && { headers, body }) }),
    /** Starts n1, runs `cause`, and returns the last line after the node has ended. */
    async lastLine(cause: () => Promise<unknown>) {
      const closed = once(cluster.start('n1').child as NodeJS.EventEmitter, 'close')
      await cause()
      const [exitCode, signal] = await closed
      const lines = n1.log
        .splice(0)
        .join('')
        .split('\n')
        .filter((line) => line.startsWith('{'))
      const line = JSON.parse(lines.at(-1) ?? '')
      if (signal === null) assert.equal(line.exitCode, exitCode)
      return line
    },
  }
}

test('a bug in a request or in a part that only watches stops no node', async (t) => {
  const { cluster, n1, plant, fix, call } = await prepare(t, 2)
  for (const { id } of cluster.sidecars) cluster.start(id)
  await cluster.serve()
  const problemOn = async (id: string) =>
    (await cluster.status(id))?.problems.find(({ name }) => name === 'part-broken')
  await until(async () => (await call('POST', '/v1/jobs/q?id=a', '1')).ok && (await call('GET', '/readyz')).ok)

  plant('request')
  const { code, outcome } = await (await call('PUT', '/v1/kv/a', '1')).json()
  assert.deepEqual([code, outcome, (await call('GET', '/v1/kv/a')).status], ['internal-error', 'unknown', 200])
  fix('request')

  const watchers = ['queues', 'scrape', 'counter', 'event', 'audit']
  const useAll = async (message: string) => {
    for (const request of [
      `POST /v1/jobs/q/a/messages/${message}`,
      'POST /v1/snapshot',
      'GET /metrics',
      'GET /readyz',
    ]) {
      const [method = '', path = ''] = request.split(' ')
      const answer = await call(method, path, path.includes('messages') ? '1' : undefined)
      assert.ok(answer.ok, `${request}: ${await answer.text()}`)
    }
  }
  watchers.forEach(plant)
  await useAll('first')
  assert.deepEqual((await problemOn('n1'))?.parts?.toSorted(), ['audit', 'events', 'metrics', 'status.queues'])
  assert.match(await (await call('GET', '/metrics')).text(), /^raft_sidecar_problem\{name="part-broken".* 1$/m)
  const { exitCode, out } = await command(n1, 'status')
  assert.match(out, /accepts writes[\s\S]*a bug in raft-sidecar breaks[\s\S]*n2/)
  assert.equal(exitCode, 1)
  assert.equal((await until(() => problemOn('n2'))).member, 'n1')

  plant('report')
  await until(async () => (await problemOn('n1'))?.parts?.includes('report'))
  assert.ok((await call('PUT', '/v1/kv/b', '1')).ok)
  for (const name of [...watchers, 'report']) fix(name)
  let round = 0
  await until('the problem to end', async () => {
    // A snapshot is costly, so most rounds only ask.
    if (round++ % 20 === 0) await useAll(`m${round}`)
    return (await problemOn('n1')) === undefined
  })

  const logged = cluster.guardedErrors.map((line) => JSON.parse(line))
  assert.deepEqual(logged.map(({ part, code }) => part ?? code).sort(), [
    'audit',
    'events',
    'internal-error',
    'metrics',
    'report',
    'status.queues',
  ])
  for (const { stack, cause } of logged) assert.match(stack ?? cause, /^Error: planted\n +at /)
  assert.deepEqual(cluster.surprises, [])
  await assert.rejects(cluster.close(), /A node has met a bug/, 'any other test fails on these lines')
})

test('a bug in Raft, the storage, the start or outside every zone stops the node with its stack', async (t) => {
  const { cluster, plant, fix, call, lastLine } = await prepare(t, 1)
  const write = () => call('PUT', '/v1/kv/a', '1').catch(() => {})
  const signal = async () => cluster.signal('n1', 'SIGUSR2')
  const causes = { raft: write, storage: write, exception: signal, rejection: signal, start: null }
  for (const [name, cause] of Object.entries(causes)) {
    if (cause === null) plant(name)
    const line = await lastLine(async () => {
      if (cause === null) return
      await cluster.leader()
      plant(name)
      await cause()
    })
    assert.deepEqual([line.event, line.exitCode, line.entry], ['fatal', 70, undefined], name)
    assert.match(line.stack, /^Error: planted\n +at .*js:\d+/, name)
    fix(name)
  }
})

test('a bug in apply stops the node at each start, and its last line names the entry without its data', async (t) => {
  const { cluster, call, lastLine } = await prepare(t, 1)
  let index = 0
  const first = await lastLine(async () => {
    await cluster.leader()
    await until(async () => (await call('POST', '/v1/jobs/q', '1')).ok)
    index = (await (await call('PUT', '/v1/kv/a', '1')).json()).modifiedIndex
    await call('PUT', '/v1/kv/poison', '"poison"').catch(() => {})
  })
  assert.deepEqual([first.exitCode, first.entry.kind, first.entry.op], [70, 'store', 'set'])
  assert.ok(first.entry.index > index)
  assert.match(first.stack, /\n +at \w+\.apply .*js:\d+/)
  assert.doesNotMatch(JSON.stringify(first), /poison/)
  assert.deepEqual((await lastLine(async () => {})).entry, first.entry)
})

test('a wrong setting and a signal during the start also end with a line of JSON', async (t) => {
  const { cluster, n1, call, lastLine } = await prepare(t, 2)
  const stopped = await lastLine(async () => {
    await until(() => call('GET', '/livez').catch(() => null))
    cluster.signal('n1', 'SIGTERM')
  })
  assert.deepEqual([stopped.event, stopped.exitCode], ['stopped', 143])
  assert.deepEqual(cluster.surprises, ['the sidecar n1 ended with SIGTERM'])
  n1.env = { ...n1.env, HEARTBEAT_INTERVAL_MS: 'soon' }
  const { exitCode, msg } = await lastLine(async () => {})
  assert.equal(exitCode, 78)
  assert.match(msg, /HEARTBEAT_INTERVAL_MS/)
})

test('SIGHUP stops a node in order, with a last line of JSON', async (t) => {
  const { cluster, lastLine } = await prepare(t, 1)
  const stopped = await lastLine(async () => {
    await until(() => cluster.get('n1').log.join('').includes('"event":"started"'))
    await cluster.serve()
    assert.equal(await cluster.kill('n1', 'SIGHUP'), 0)
  })
  assert.deepEqual([stopped.event, stopped.exitCode], ['stopped', 0])
})
