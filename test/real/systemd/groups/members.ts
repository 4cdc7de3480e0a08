// Machines are replaced, added and removed, while clients write.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Member } from '../../../../src/js/client/client.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { checkBackupsAreCopied } from './going-back.ts'

export async function checkReplacement(world: World): Promise<void> {
  const [n1] = world.machines
  await world.addBackupHost()
  world.file.settings.MAX_STORE_BYTES = '300MiB'
  world.entryOf(n1).settings = { ZONE: 'a' }
  await world.install()
  await world.smoothStep('Replace the first machine', async () => {
    const kept = `cd /etc/raft-sidecar && sha256sum orders.secret orders.app-secret orders.application-token &&
      grep -E '^(ZONE|MAX_STORE_BYTES)=' orders.env | sort`
    const before = await n1.sh(kept)
    await world.replace(n1)
    await world.follow('Replace a machine')
    await world.startApplications()
    assert.equal(await n1.sh(kept), before)
  })
  await world.step('The new machine copies its backups', () => checkBackupsAreCopied(world))
}

export async function checkGrowing(world: World): Promise<void> {
  const [n1, n2, n3, n4, n5] = world.machines
  const allVote = () =>
    until('exactly the machines of the file to vote', async () => {
      const roles = (await membersOf(world)).map(({ id, role }) => `${id} ${role}`)
      return roles.sort().join() === world.members.map(({ name }) => `${name} voter`).join()
    })
  await world.install()
  await world.smoothStep('Move from three to five machines', async () => {
    world.members = [n1, n2, n3, n4, n5]
    await world.boot([n4, n5])
    await world.startApplications()
    world.edit('Add machines')
    await world.follow('Add machines')
    await allVote()
  })
  await world.step('Move from five to three machines', async () => {
    for (const machine of [n4, n5]) await machine.sh('systemctl disable --now application@orders')
    world.members = [n1, n2, n3]
    world.edit('Remove a machine')
    await world.follow('Remove a machine')
    for (const machine of [n4, n5]) {
      assert.match(await machine.sh('ls /var/lib/private/raft-sidecar/orders'), /\.segment/)
      for (const unit of ['raft-sidecar@orders', 'raft-sidecar-backup@orders.timer']) {
        assert.equal(await machine.sh(`systemctl is-enabled ${unit} || true`), 'disabled')
        await assert.rejects(machine.sh(`systemctl is-active ${unit}`))
      }
    }
    await world.settled()
    await allVote()
    await world.hasNothingToDo()
  })
  await world.smoothStep('A removed node joins only through the file, with or without its data', async () => {
    await n5.sh('rm -r /var/lib/private/raft-sidecar/orders')
    await assert.rejects(n5.sh('systemctl start raft-sidecar@orders'), /Assertion failed/)
    world.members = [n1, n2, n3, n4, n5]
    world.edit('Add machines')
    await world.cluster('apply')
    await world.startApplications()
    await allVote()
  })
}

/** A further machine stands by, leaves, returns, and vanishes. */
export async function checkComingAndGoing(world: World): Promise<void> {
  const [n1, , , n4] = world.machines
  const listed = async () => (await membersOf(world)).find(({ id }) => id === n4.hostName)
  await world.install()
  await world.smoothStep('A machine installs itself', async () => {
    await n4.boot()
    await world.installDeb([n4])
    await n4.write('/root/peer.secret', await n1.sh('cat /etc/raft-sidecar/orders.secret'))
    await n4.write('/root/orders.tokens', await world.cluster('secret tokens'))
    await n4.sh('systemctl enable --no-block --now application@orders')
    await n4.sh(`${commandsOf('cloud-init')} STATUS_LISTEN=0.0.0.0:4002 APP_URL=${world.file.settings.APP_URL}`)
    await until('the machine to report its zone', async () => (await listed())?.zone === 'eu-1c')
  })
  await world.smoothStep('An apply leaves it alone, and a restore refuses', async () => {
    await world.cluster('apply')
    assert.ok(await listed())
    await world.refuses('restore', RegExp(n4.hostName))
  })
  await world.smoothStep('It leaves, returns, and vanishes', async () => {
    await n4.sh('systemctl stop raft-sidecar@orders')
    await until('the machine to leave', async () => (await listed()) === undefined)
    await n4.sh('systemctl start raft-sidecar@orders && raft-sidecar status --instance orders --wait')
    await n4.sh('raft-sidecar-install --restart orders')
    await n4.crash()
    await until('the machine to be lost', async () => typeof (await listed())?.lostSince === 'string')
    await n1.sh('raft-sidecar remove --lost')
    await until('the machine to be removed', async () => (await listed()) === undefined)
  })
}

async function membersOf({ machines: [n1] }: World): Promise<readonly Member[]> {
  return JSON.parse(await n1.sh('raft-sidecar members --instance orders --json')) as readonly Member[]
}
