// Through HAProxy, nginx and Caddy, a transfer or an orderly restart fails no request. That holds only while the
// proxies get the answers to their checks in time.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { hostOf } from '../../../../scripts/harness/proxies.ts'
import { whyNotAllProxies } from '../../../../scripts/harness/routed-cluster.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { type Machine, startRoutedMachines } from '../../../tools/cluster/machines.ts'
import { post, Writers } from '../../../tools/cluster/writers.ts'
import { orInSoak } from '../../../tools/variants.ts'

test('no proxy fails a request in a planned change', { skip: whyNotAllProxies() }, async (t) => {
  const machines = await startRoutedMachines()
  t.after(() => machines.close())
  let loads = 0
  /** Sends writes through all proxies during `change`, and until they follow the leader. None may fail. */
  async function underLoad(change: () => Promise<unknown>): Promise<void> {
    const all = machines.proxies.map(({ name, url }) => ({
      name,
      writers: new Writers(machines, `${name}-${++loads}`, (write) => post(`${url}/writes`, write)).start(3),
    }))
    try {
      await change()
      for (const { writers } of all) await writers.acknowledges(5).then(() => writers.followTheLeader())
    } finally {
      await Promise.all(all.map(({ writers }) => writers.stop()))
    }
    const failures = Object.fromEntries(all.map(({ name, writers }) => [name, writers.failureText]))
    assert.deepEqual(failures, { haproxy: 'none', nginx: 'none', caddy: 'none' })
  }

  const changes: Record<string, (leader: Machine) => Promise<void>> = {
    'a transfer': ({ client }) => underLoad(() => client.transfer()),
    "a restart of the leader's node": ({ id }) => underLoad(() => machines.restartSidecars([id], 'SIGTERM')),
    "a restart of the leader's application": async (leader) => {
      // The kernel resets a connection that arrives just as its port closes. No proxy may repeat that write, so the
      // load begins after this instant.
      const stopped = leader.application.stop('SIGTERM')
      await until('the port to close', () => isRefusing(hostOf(machines.nodes.indexOf(leader)), leader.port))
      await underLoad(async () => {
        await stopped
        await machines.shows(leader.id, 'that the application is down', ({ application }) => application?.blocked)
        leader.application.start()
        await machines.processes.caughtUp(leader.id)
      })
    },
  }
  for (const delayMs of orInSoak([300], [0, 300]))
    for (const [what, change] of Object.entries(changes))
      await t.test(`${what} fails none when a check takes ${delayMs} ms`, async () => {
        machines.checkDelayMs = delayMs
        for (const { id } of machines.nodes) await machines.processes.caughtUp(id)
        await change(await machines.leader())
      })
})

async function isRefusing(host: string, port: number): Promise<boolean> {
  const socket = connect(port, host)
  const error = await once(socket, 'connect').then(
    () => null,
    (error: NodeJS.ErrnoException) => error,
  )
  socket.destroy()
  return error?.code === 'ECONNREFUSED'
}
