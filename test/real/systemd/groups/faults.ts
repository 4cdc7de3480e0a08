// Nodes that stop on purpose, hang, or lose power, while clients write.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'

export async function checkFaults(world: World): Promise<void> {
  const { clients, machines } = world
  const [n1, n2] = machines
  await world.install()
  await world.smoothStep('Stop a machine', async () => {
    const stop = `{ ${commandsOf('Stop a machine')}; } >&2`
    await until('n1 to be safe to stop', () => n1.sh(stop).catch(() => null))
    await clients.write(10)
    await assert.rejects(n2.sh(stop), /No\. Without n2, writes would stop/)
    await assert.rejects(n2.sh('raft-sidecar-install --restart orders >&2'), /writes would stop: n2 does not reach n1/)
    await world.cluster('apply')
  })
  await world.smoothStep('Restart one node after the other', async () => {
    const before = await world.pids()
    await world.follow('Restart one node after the other')
    assert.ok((await world.pids()).every((pid, at) => pid !== before[at]))
  })
  await world.step('Stopped members start together', async () => {
    await world.each('systemctl stop raft-sidecar@orders')
    await world.cluster('apply')
    await world.settled()
  })
  await world.step('A hung process', () => superviseProcesses(world))
  await world.step('The leader loses power', async () => {
    const leader = await world.leader()
    await leader.losePower()
    await clients.write(10)
    // The requests that the machine received last fail after 3 s, and the clients repeat them.
    assert.ok(clients.longestMs < 8000, `a write took ${clients.longestMs} ms`)
    const status = await world.status()
    assert.equal(status.acceptsWrites, true)
    for (const { id, reachable } of status.machines) assert.equal(reachable, id !== leader.name)
    await world.refuses('apply --restart', RegExp(leader.name))
    await leader.boot()
    await world.settled()
  })
}

/** systemd restarts a node that hangs, but not one whose application hangs. */
async function superviseProcesses(world: World): Promise<void> {
  const leader = await world.leader()
  const [hung, other] = world.members.filter((machine) => machine !== leader) as [Machine, Machine]
  const about = async (machine: Machine, property: string) =>
    await machine.sh(`systemctl show --value --property ${property} raft-sidecar@orders`)
  // An application that restarts during the installation may have started its sidecar before the settings existed.
  const [hungBefore, otherBefore] = await Promise.all([about(hung, 'NRestarts'), about(other, 'NRestarts')])
  await other.sh('systemctl kill --signal STOP application@orders')
  await hung.sh('systemctl kill --signal STOP raft-sidecar@orders')
  const once = String(Number(hungBefore) + 1)
  await until(`systemd to restart ${hung.name}`, async () => (await about(hung, 'NRestarts')) === once)
  assert.equal(await about(other, 'NRestarts'), otherBefore)
  assert.match(await about(other, 'StatusText'), /^n\d of orders, follower\. The application /)
  await other.sh('systemctl kill --signal CONT application@orders')
  const warnings = await other.sh('journalctl --priority warning --output cat --unit raft-sidecar@orders')
  assert.match(warnings, /"level":"warn"/)
  assert.doesNotMatch(warnings, /"level":"info"/)
  await world.settled()
}
