// With the examples of systemd/, HAProxy, nginx and Caddy follow the leader of a real cluster through its faults.
// ../quiet/routing.test.ts checks that planned changes fail no request.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { leaderFaults, whyNotAllProxies } from '../../../../scripts/harness/routed-cluster.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Machine, settled, startRoutedMachines } from '../../../tools/cluster/machines.ts'
import { faultsOf } from '../../../tools/cluster/verdict.ts'
import { post, Writers } from '../../../tools/cluster/writers.ts'
import { orInSoak } from '../../../tools/variants.ts'

/** A client gives up on a frozen application after this time, and sends the write again. */
const timeoutMs = 3000

test('each proxy sends writes to the application of the leader', { skip: whyNotAllProxies() }, async (t) => {
  const machines = await startRoutedMachines()
  t.after(() => machines.close())
  const all = machines.proxies.map(({ name, url }) =>
    new Writers(machines, name, (write) => post(`${url}/writes`, write, timeoutMs)).start(2),
  )
  const faults = {
    'leadership is transferred': async (_: unknown, { client }: Machine) => client.transfer().then(() => () => {}),
    ...leaderFaults,
    'the machine is killed': async (_: unknown, { id }: Machine) =>
      machines.kill(id).then(() => () => machines.start(id)),
  }
  const chosen = orInSoak(/cut off/, /./)
  for (const [what, disturb] of Object.entries(faults).filter(([what]) => chosen.test(what)))
    await t.test(`they reach the next leader after ${what}`, async () => {
      for (const writers of all) await writers.followTheLeader()
      const former = await machines.leader()
      const repair = await disturb(machines, former)
      const others = machines.nodes.filter((node) => node !== former)
      const before = all.map(({ acknowledged }) => acknowledged.length)
      for (const [at, { acknowledged }] of all.entries())
        await until(`${machines.proxies[at]?.name} to reach the application of the next leader`, async () => {
          const last = acknowledged.slice(before[at]).slice(-20)
          const next = others.find(({ id }) => last.length === 20 && last.every(({ by }) => by === id))
          return next !== undefined && (await machines.processes.status(next.id))?.role === 'leader'
        })
      await repair()
      await machines.processes.caughtUp(former.id)
    })
  await Promise.all(all.map((writers) => writers.stop()))
  const states = await settled(machines)
  const proposed = new Map(all.flatMap((writers) => [...writers.proposed]))
  for (const { acknowledged } of all) assert.deepEqual(faultsOf(states, acknowledged, proposed), [])
})
