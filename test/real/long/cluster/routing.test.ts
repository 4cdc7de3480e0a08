// With the examples of systemd/, a real HAProxy and a real nginx follow the leader of a real cluster.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { proxyNames, startProxy, whyNoProxy } from '../../../../scripts/harness/proxies.ts'
import { type Machine, settled, startMachines } from '../../../tools/cluster/machines.ts'
import { faultsOf } from '../../../tools/cluster/verdict.ts'
import { post, Writers } from '../../../tools/cluster/writers.ts'

for (const name of proxyNames)
  test(`${name} sends writes to the application of the leader`, { skip: whyNoProxy(name) }, async (t) => {
    const machines = await startMachines()
    t.after(() => machines.close())
    const proxy = await startProxy(name, machines.nodes, machines.processes.directory)
    t.after(proxy.close)
    const writers = new Writers(machines, name, (write) => post(`${proxy.url}/writes`, write)).start(4)
    const changes: Record<string, (leader: Machine) => Promise<unknown>> = {
      'a transfer': ({ client }) => client.transfer(),
      'the death of only its application': ({ application }) => application.stop(),
      'the SIGKILL of its machine': ({ id }) => machines.kill(id),
    }
    for (const [what, change] of Object.entries(changes))
      await t.test(`it follows the leader after ${what}`, async () => {
        const former = await writers.followTheLeader()
        await change(former)
        await writers.acknowledges(20)
        assert.notEqual((await writers.followTheLeader()).id, former.id)
        await machines.start(former.id)
        await writers.acknowledges(50)
        await machines.processes.caughtUp(former.id)
      })
    await writers.stop()
    assert.deepEqual(faultsOf(await settled(machines), writers.acknowledged, writers.proposed), [])
  })
