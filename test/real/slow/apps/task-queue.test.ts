// The service of the demo beside a real sidecar, and its state machine.

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Task } from '../../../../scripts/demo/proofs.ts'
import { appSecret } from '../../../../scripts/harness/app-secret.ts'
import { freePorts } from '../../../../scripts/harness/ports.ts'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { testMachine } from '../../../../src/js/testing/testing.ts'
import { catalog1, catalog2 } from '../../../apps/task-queue/catalog.ts'
import { startService } from '../../../apps/task-queue/service.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'

test('release 2 of the catalog replays the commands of release 1, and then counts the copies', async () => {
  const first = testMachine(catalog1)
  assert.deepEqual(await first.record({ digest: 'A', path: 'a' }), { original: 'a' })
  assert.deepEqual(await first.record({ digest: 'A', path: 'b' }), { original: 'a' })
  const second = await first.upgradeTo(catalog2)
  assert.deepEqual(await second.record({ digest: 'A', path: 'c' }), { original: 'a', copies: 2 })
  assert.deepEqual(await second.record({ digest: 'A', path: 'c' }), { original: 'a', copies: 2 })
  assert.deepEqual(await second.record({ digest: 'D', path: 'd' }), { original: 'd', copies: 1 })
})

test('the service hashes each task once, finds copies, and reads nothing outside its folder', async (t) => {
  t.mock.method(console, 'log', () => {})
  t.mock.method(console, 'error', () => {})
  const folder = await temporaryDirectory(t)
  for (const name of ['a.txt', 'b.txt']) await writeFile(join(folder, name), 'hello')
  const [port = '', hookPort = ''] = (await freePorts(2)).map(String)
  const cluster = await ClusterProcesses.start({
    size: 1,
    env: () => ({ APP_URL: `http://127.0.0.1:${hookPort}/raft` }),
  })
  t.after(() => cluster.close())
  const sidecar = cluster.sidecars[0]?.apiUrl ?? assert.fail()
  const raft = createClient({ url: sidecar })
  t.after(() => raft.close())
  const url = `http://127.0.0.1:${port}/tasks`
  const headers = { 'content-type': 'application/json' }
  const add = (id: string, path: string) => fetch(url, { method: 'POST', headers, body: JSON.stringify({ id, path }) })
  async function run(id: string, path: string) {
    assert.deepEqual(await (await add(id, path)).json(), { id, existed: false })
    return await until(`the end of ${id}`, async () => {
      const task = (await (await fetch(`${url}/${id}`)).json()) as Task
      return task.history.length > 0 ? task : null
    })
  }

  process.env.APP_SECRET = appSecret
  const stop = await startService({ name: 'a1', sidecar, folder, release: '1', port, 'hook-port': hookPort })
  try {
    await until('a ready sidecar', async () => (await raft.ready().catch(() => null))?.ready === true)
    assert.equal((await run('a', 'a.txt')).result?.digest, createHash('sha256').update('hello').digest('hex'))
    assert.equal((await run('b', 'b.txt')).result?.original, 'a.txt')
    assert.equal((await run('outside', '../a.txt')).state, 'failed')
    assert.deepEqual(await (await add('a', 'a.txt')).json(), { id: 'a', existed: true })
    assert.deepEqual([(await add('a b', 'a.txt')).status, (await fetch(`${url}/c`)).status], [400, 404])
    const { store, problems } = await raft.status()
    assert.deepEqual(
      [store?.sessions, store?.queues[0]?.totals],
      [1, { added: 3, done: 2, failed: 1, retried: 0, expired: 0 }],
    )
    assert.ok(problems.some(({ name }) => name === 'jobs-failed'))
  } finally {
    await stop()
  }
  assert.equal((await raft.queue('files').info()).workers, 0)
})

test('the whole service is under 100 lines', async () => {
  const folder = join(import.meta.dirname, '../../../apps/task-queue')
  const files = await Promise.all((await readdir(folder)).map((name) => readFile(join(folder, name), 'utf8')))
  const lines = files.reduce((sum, file) => sum + file.split('\n').length - 1, 0)
  assert.ok(lines < 100, `it has ${lines}: simplify it, because it shows how little an application needs`)
})
