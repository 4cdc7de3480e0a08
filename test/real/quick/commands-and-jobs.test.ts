// The main job of the product, with real sidecars and applications. It is short, so that `npm test` includes it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { settled, startMachines } from '../../tools/cluster/machines.ts'
import { faultsOf } from '../../tools/cluster/verdict.ts'
import { post, Writers } from '../../tools/cluster/writers.ts'

const patiently = { timeoutMs: 60_000 }

test('every application applies each command once, and each job finishes once, through a killed leader', async (t) => {
  const machines = await startMachines()
  t.after(() => machines.close())
  const [leader, second, third] = await machines.ranked()
  const writers = new Writers(machines, 'write', (write) => post(`${second.application.url}/writes`, write)).start(4)
  const queue = leader.client.queue<number, number>('doubles')
  const numbers = Array.from({ length: 20 }, (_, at) => at)
  const jobs = await queue.addMany(numbers, patiently)

  // Four jobs run when the leader dies, and the others wait.
  let started = 0
  async function double({ data }: { readonly data: number }): Promise<number> {
    if (++started <= 4) await until('the death of the leader', () => leader.sidecar.child === null)
    return 2 * data
  }
  for (const { client } of [second, third]) client.queue<number, number>('doubles').work(double, { slots: 2 })
  await until('four running jobs', () => started >= 4)
  await writers.acknowledges(20)
  await machines.kill(leader.id)

  const results = await Promise.all(jobs.map(({ id }) => third.client.queue('doubles').result(id, patiently)))
  assert.deepEqual(
    results,
    numbers.map((number) => 2 * number),
  )
  await writers.acknowledges(20)
  await machines.start(leader.id)
  await writers.stop()
  assert.deepEqual(faultsOf(await settled(machines), writers.acknowledged, writers.proposed), [])
  for (const { id, client } of machines.nodes) {
    const { added, done } = (await client.status()).store?.queues[0]?.totals ?? {}
    assert.deepEqual([added, done], [20, 20], id)
  }
  assert.deepEqual(machines.surprises, [])
})
