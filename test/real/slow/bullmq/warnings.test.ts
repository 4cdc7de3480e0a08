// Nothing is ignored, and nothing stays on Redis, without a warning.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Queue, Relay, setDefaultBackendFactory, Worker } from 'bullmq'
import { startRedis } from '../../../../scripts/bench/redis.ts'
import { project } from '../../../../scripts/build/compile.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { skip } from '../../../tools/bullmq/installation.ts'

const options = { connection: {} }
const require = createRequire(join(project, 'package.json'))
let cluster: ClusterProcesses
let url: string

before(async () => {
  cluster = await ClusterProcesses.start({ size: 1 })
  url = (await cluster.leader()).apiUrl
  useSidecar({ url })
})
after(() => cluster.close())

/** Returns the function that resolves with the warnings since its last call. */
function listen(t: TestContext): () => Promise<string[]> {
  const { mock } = t.mock.method(process, 'emitWarning', () => {})
  return async () => {
    await nextTurn()
    const warnings = mock.calls.map((call) => String(call.arguments[0]))
    mock.resetCalls()
    return warnings
  }
}

function own<T extends { close(): Promise<void> }>(t: TestContext, opened: T): T {
  t.after(() => opened.close())
  return opened
}

test('each option and argument without an effect gets one warning, and the others get none', async (t) => {
  const warnings = listen(t)
  const queue = own(t, new Queue('ignored', { connection: { host: 'redis', db: 0 }, skipVersionCheck: true }))
  const worker = (more: object) => own(t, new Worker('ignored', null, { ...options, ...more }))
  await worker({ skipStalledCheck: false, limiter: { max: 5, duration: 1000 }, metrics: null }).getNextJob('token')
  await queue.add('n', {}, { removeOnFail: { age: 60, count: 5 } })
  await queue.getRateLimitTtl(5)
  assert.deepEqual(await warnings(), [])
  const cases: Readonly<Record<string, () => unknown>> = {
    'streams has no effect': () => own(t, new Queue('ignored', { ...options, streams: { events: { maxLen: 5 } } })),
    'connection.db has no effect': () => worker({ connection: { db: 2 } }),
    'connection.enableOfflineQueue has no effect': () => worker({ connection: { enableOfflineQueue: false } }),
    'skipStalledCheck has no effect': () => worker({ skipStalledCheck: true }),
    'removeOnFail.bytes has no effect': () => worker({ removeOnFail: { count: 1, bytes: 1 } }),
    'removeOnComplete.limit has no effect': () => queue.add('n', {}, { removeOnComplete: { age: 1, limit: 5 } }),
    'shortened to ten years': () => queue.add('n', {}, { delay: 1e12 }),
    'trimEvents has no effect': () => queue.trimEvents(10),
    'getRateLimitTtl has no effect': () => queue.getRateLimitTtl(2),
    'null to getJobLogs': () => queue.getJobLogs('1', null as never),
    'Argument 1 of isMaxed has no effect': () => Object(queue.getBackend()).isMaxed('new'),
  }
  for (const [text, act] of Object.entries(cases)) {
    await act()
    await act()
    const given = await warnings()
    assert.ok(given.length === 1 && given[0]?.includes(text), `${text}: ${given}`)
  }
})

test('a copy of BullMQ 6 that is loaded later works on the cluster, and an older copy gets a warning', async (t) => {
  const warnings = listen(t)
  const { Queue: OtherQueue } = require('bullmq-oldest')
  // Without the adapter, it fails to reach this socket.
  const connection = { path: join(cluster.directory, 'no-redis'), retryStrategy: () => null }
  await own<Queue>(t, new OtherQueue('copies', { connection })).add('n', 'from the library')
  assert.equal((await own(t, new Queue('copies', options)).getJob('1'))?.data, 'from the library')
  const old = join(cluster.directory, 'bullmq-5')
  await mkdir(join(old, 'dist/cjs'), { recursive: true })
  await writeFile(
    join(old, 'dist/cjs/index.js'),
    'module.exports = { Queue: 1, Worker: 1, QueueEvents: 1, QueueKeys: 1 }',
  )
  require(join(old, 'dist/cjs/index.js'))
  assert.deepEqual(await warnings(), [
    `raft-sidecar: The copy of BullMQ in ${old} stays on Redis. Upgrade it to BullMQ 6.`,
  ])
})

test('a queue from before useSidecar, and a Relay, say that they use Redis', { skip }, async (t) => {
  const warnings = listen(t)
  const servers: { close(): unknown }[] = []
  const { port } = await startRedis((server) => {
    servers.push(server)
    return server
  })
  const connection = { host: '127.0.0.1', port }
  setDefaultBackendFactory()
  const early = own(t, new Queue('early', { connection }))
  useSidecar({ url })
  const relay = own(t, new Relay({ connection }))
  t.after(() => Promise.all(servers.map((server) => server.close())))
  await relay.waitUntilReady()
  for (const data of [1, 2]) await early.add('n', data)
  assert.deepEqual(
    (await warnings()).map((warning) => warning.split('.')[0]),
    ['raft-sidecar: Relay uses Redis', 'raft-sidecar: An object of the queue bull:early uses Redis'],
  )
})
