// "Stop all nodes and upgrade", with both tools. The older release is this one under a lower number.

import assert from 'node:assert/strict'
import { floorVersion } from '../../../../src/common/cluster-version.ts'
import { version } from '../../../../src/common/package.ts'
import type { Status } from '../../../../src/js/client/client.ts'
import { commandIn } from '../manual.ts'
import type { World } from '../world.ts'
import { runAnsibleTask } from './installer.ts'
import { relabelDeb } from './packages.ts'

const section = 'Stop all nodes and upgrade'
const refusal = /n\d runs an older release, so stop all nodes, upgrade them, and start them/

export async function checkStoppingAll(world: World): Promise<void> {
  const [n1, n2, n3] = world.machines
  const stop = commandIn(section, 'systemctl stop')
  await world.paste(relabelDeb('older', '0.1.0'))
  await installOlder(world)
  await world.step('`cluster apply` refuses until the last node has stopped', async () => {
    world.file.backupLog = 'never'
    await world.refuses('apply --dry-run', refusal)
    for (const machine of [n1, n2]) await machine.sh(stop)
    await world.refuses('apply', refusal)
    await n3.sh(stop)
    await world.follow('Upgrade')
    await checkUpgraded(world)
    await world.hasNothingToDo()
  })

  await world.replace(...world.members)
  await installOlder(world)
  await world.step('The installer refuses beside a running node, also one whose address is exported', async () => {
    await n1.sh(`echo 'export API_LISTEN=127.0.0.1:5001' >>/etc/raft-sidecar/orders.env &&
      systemctl restart raft-sidecar@orders && raft-sidecar status --instance orders --wait`)
    await world.installDeb()
    await world.unchanged(async () => {
      for (const words of ['--upgrade', '--restart orders', 'orders ZONE=a'])
        await assert.rejects(n1.sh(`raft-sidecar-install ${words}`), { stderr: refusal })
    })
  })
  await world.step('The installer starts one machine after the other', async () => {
    const install = commandIn(section, 'raft-sidecar-install')
    await world.each(stop)
    // The second run finds a node without a majority.
    for (const machine of [n1, n1, n2]) await machine.sh(install)
    await n2.sh('raft-sidecar status --instance orders --wait 2m && raft-sidecar set --instance orders late 1')
    await n3.sh(install)
    await checkUpgraded(world)
  })
}

async function installOlder(world: World): Promise<void> {
  await world.step('Install an older release', async () => {
    await world.boot()
    await world.installDeb(world.members, `${world.operator.directory}/older.deb`)
    await runAnsibleTask(world, '--backup-log=never')
    await world.machines[0].sh('raft-sidecar set --instance orders balance 7')
  })
}

/** Every node runs this release, has the earlier write, takes a new one, and can be backed up. */
async function checkUpgraded(world: World): Promise<void> {
  await world.each('raft-sidecar status --instance orders --wait 2m && raft-sidecar set --instance orders after 1')
  assert.deepEqual(await world.each('raft-sidecar get --instance orders balance'), ['7', '7', '7'])
  for (const text of await world.each('raft-sidecar status --instance orders --json')) {
    const status = JSON.parse(text) as Status
    assert.ok(status.version === version && status.clusterVersion >= floorVersion, text)
  }
  await world.each('systemctl start raft-sidecar-backup@orders')
}
