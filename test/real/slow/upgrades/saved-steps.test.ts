// `keepSteps` during a rolling upgrade from release 0.12: an update does what it says on every node, or is refused.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient, type Queue } from '../../../../src/js/client/client.ts'
import { runAt } from '../../../tools/cli/command-line.ts'
import { programOf, whyNoOldRelease } from '../../../tools/upgrades/releases.ts'

test('an update keeps or repeats the steps as it says, while a node of release 0.12 is a member, and afterwards', {
  skip: whyNoOldRelease,
}, async (t) => {
  const cluster = await ClusterProcesses.start({
    size: 2,
    program: await programOf('old'),
    env: () => patientElections,
  })
  const clients = cluster.sidecars.map(({ apiUrl }) => createClient({ url: apiUrl, onError: () => {} }))
  t.after(async () => {
    await Promise.all(clients.map((client) => client.close()))
    await cluster.close()
  })
  const [first, last] = clients.map((client) => client.queue('orders')) as [Queue, Queue]
  const patiently = { timeoutMs: 60_000 }
  async function upgrade(id: string) {
    await cluster.kill(id, 'SIGTERM')
    cluster.start(id, await programOf('new'))
    await cluster.serve()
  }
  /** Each node answers from its own store. */
  async function assertJob(id: string, data: string, hasCharged: boolean) {
    for (const queue of [first, last]) {
      const job = await queue.get(id, patiently)
      assert.deepEqual([job?.data, 'step:charge' in Object(job?.meta)], [data, hasCharged])
    }
  }

  await cluster.serve()
  for (const id of ['a', 'b']) await last.add('wrong', { id, meta: { 'step:charge': { result: 1 } }, ...patiently })
  await upgrade('n1')

  await assert.rejects(last.update('a', { data: 'other', keepSteps: false }, patiently), {
    code: 'invalid-command',
    message: /keepSteps/,
  })
  for (const { apiUrl } of cluster.sidecars)
    assert.match((await runAt(apiUrl, ['edit', 'orders', 'a', '--data', '1'])).stderr, /add --keep-steps/)
  await assertJob('a', 'wrong', true)
  await last.update('a', { data: 'corrected', keepSteps: true }, patiently)
  await assertJob('a', 'corrected', true)
  await first.update('a', { data: 'other', keepSteps: false }, patiently)
  await assertJob('a', 'other', false)

  await upgrade('n2')
  await until('the new cluster version', async () => (await cluster.status('n2'))?.clusterVersion === 15)
  await assert.rejects(last.update('b', { data: 'other' }, patiently), { code: 'job-has-steps' })
  await assertJob('a', 'other', false)
  await assertJob('b', 'wrong', true)
})
