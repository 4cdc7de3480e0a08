// Sidecars that are told to stop while jobs run: together with their workers, and alone.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { Actor } from '../../../tools/cluster/scenarios/actor.ts'
import { patient } from '../../../tools/cluster/scenarios/actor-messages.ts'

/** A worker on n1 runs a job with one attempt, until it gets the order to finish. */
async function startJob(t: TestContext, size: number, env: Record<string, string> = {}) {
  const cluster = await ClusterProcesses.start({ size, env: () => env })
  const { apiUrl } = cluster.get('n1')
  const client = createClient({ url: apiUrl, onError: () => {} })
  const worker = new Actor(apiUrl, { type: 'worker', queue: 'q', slots: 1, waits: true })
  t.after(() => Promise.all([worker.kill(), client.close().finally(() => cluster.close())]))
  await cluster.serve()
  const queue = client.queue('q')
  await queue.configure({ attempts: 1 }, patient)
  await queue.add(1, { id: 'job', ...patient })
  await worker.said('started')
  for (const { id } of cluster.sidecars) await cluster.caughtUp(id)
  const hasLogged = (id: string, event: string) => cluster.get(id).log.join('').includes(`"event":"${event}"`)
  async function stopWorker(): Promise<void> {
    void worker.kill('SIGTERM')
    await until('the worker to give up its slots', async () => (await queue.info(patient)).slots === 0)
  }
  const assertDone = async () => assert.equal(Object(await queue.result('job', patient)).number, 1)
  return { cluster, worker, hasLogged, stopWorker, assertDone }
}

for (const size of [1, 3]) {
  test(`the nodes of a cluster of ${size} that stop with a worker are not ready, but finish its job`, async (t) => {
    const { cluster, worker, hasLogged, assertDone } = await startJob(t, size)
    const ids = cluster.sidecars.map(({ id }) => id)
    const workerEnded = worker.kill('SIGTERM')
    const exits = Promise.all(ids.map((id) => cluster.kill(id, 'SIGTERM')))
    await until('every node to wait', () => ids.every((id) => hasLogged(id, 'waiting-for-workers')))
    for (const { id, apiUrl } of cluster.sidecars) {
      const [ready, live] = await Promise.all([fetch(`${apiUrl}/readyz`), fetch(`${apiUrl}/livez`)])
      assert.deepEqual([ready.status, live.status], [503, 200])
      assert.match(await ready.text(), new RegExp(`shutdown failed: ${id} is stopping`))
    }
    worker.order({ type: 'finish' })
    assert.deepEqual(await exits, Array(size).fill(0))
    await workerEnded
    assert(!ids.some((id) => hasLogged(id, 'jobs-left')))
    for (const id of ids) cluster.start(id)
    await cluster.serve()
    await assertDone()
  })
}

test('a node that restarts alone waits neither for a worker that continues, nor for that of another node', async (t) => {
  // A node that waited would outlast the test.
  const { cluster, worker, stopWorker, assertDone } = await startJob(t, 3, { STOP_GRACE_MS: '3600000' })
  assert.equal(await cluster.kill('n1', 'SIGTERM'), 0)
  cluster.start('n1')
  await cluster.caughtUp('n1')
  await stopWorker()
  await until('n2 to reach all', async () => (await cluster.status('n2'))?.members.every(({ reachable }) => reachable))
  assert.equal(await cluster.kill('n2', 'SIGTERM'), 0)
  worker.order({ type: 'finish' })
  await assertDone()
})

test('a node waits for a worker no longer than STOP_GRACE_MS, and says so', async (t) => {
  const { cluster, hasLogged, stopWorker } = await startJob(t, 1, { STOP_GRACE_MS: '700' })
  await stopWorker()
  assert.equal(await cluster.kill('n1', 'SIGTERM'), 0)
  await until(() => hasLogged('n1', 'jobs-left'))
})
