// The ordinary days of a cluster: it is installed, gets other settings, is upgraded, and is removed.

import assert from 'node:assert/strict'
import { previousRelease } from '../../../../scripts/harness/previous-release.ts'
import { version } from '../../../../src/common/package.ts'
import { checkClosed } from '../machines/access.ts'
import { deb, debOf } from '../machines/releases.ts'
import type { World } from '../world.ts'
import { checkRemoved, checkUndisturbed, relabelDeb } from './packages.ts'

export async function checkInstall(world: World): Promise<void> {
  const [n1, , n3] = world.machines
  const variables = () => world.each('cat /proc/$(systemctl show -P MainPID raft-sidecar@orders)/environ')
  const have = async (setting: string) => (await variables()).map((text) => text.split('\0').includes(setting))
  await world.step('Empty machines need --new', async () => {
    await world.boot()
    await assert.rejects(world.paste('ssh -n -o BatchMode=yes root@n1 true'), /Permission denied/)
    await assert.rejects(world.cluster('status'), { exitCode: 1, stdout: /n3/ })
    await world.refuses('apply', /--new/)
    await world.unchanged(() => world.cluster('apply --new --dry-run'))
    assert.deepEqual(await world.each('command -v raft-sidecar || true'), ['', '', ''])
  })
  await world.install()
  await world.step('The API needs a token', async () => {
    assert.deepEqual(await world.each('command -v node || command -v npm || true'), ['', '', ''])
    await checkClosed(n1)
  })
  await world.step('The status shows the time of the last backup', async () => {
    await n1.sh('systemctl start raft-sidecar-backup@orders')
    assert.match(await world.cluster('status'), /^n1 .* \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/m)
  })
  await world.step('An apply without changes', async () => {
    // The first backups had to wait for the applications.
    await world.cluster('apply')
    const logins = async () =>
      (await world.each("journalctl --sync && journalctl | grep -c 'Accepted publickey for admin'")).map(Number)
    const before = await logins()
    await world.unchanged(async () => {
      const startedMs = performance.now()
      assert.match(await world.cluster('apply'), /^Nothing to do\.$/m)
      console.log(`  The apply took ${Math.round(performance.now() - startedMs)} ms, while clients wrote.`)
    })
    const connections = (await logins()).map((count, at) => count - Number(before[at]))
    console.log(`  Its connections to each machine: ${connections.join(', ')}`)
    assert.deepEqual(connections, [1, 1, 1])
  })
  await world.smoothStep('Mistakes in the file change nothing', async () => {
    const { file } = world
    const wrong = { LOG_LEVEL: 'loud', LOG_LEVLE: 'info', NODE_ID: 'n9', CLUSTER: 'other', DATA_DIR: '/data' }
    for (const [name, value] of Object.entries(wrong)) {
      world.file = { ...file, settings: { ...file.settings, [name]: value } }
      await world.refuses('apply', RegExp(name))
    }
    world.file = { ...file, settings: {} }
    await world.refuses('apply', /APP_URL/)
    world.file = structuredClone(file)
    delete world.file.machines[n3.name]
    await world.refuses('apply', /removed: true/)
    world.file = file
  })
  await world.smoothStep('Change a setting', async () => {
    world.edit('Change a setting')
    await world.save()
    await world.unchanged(() => assert.rejects(world.operator.paste('raft-sidecar cluster apply'), { stderr: /--yes/ }))
    await world.follow('Change a setting')
    assert.deepEqual(await have('LOG_LEVEL=debug'), [true, true, true])
    assert.deepEqual(await have('ZONE=a'), [true, false, false])
  })
  await world.smoothStep('A setting returns to its default', async () => {
    delete world.file.settings.LOG_LEVEL
    assert.match(await world.cluster('apply'), /LOG_LEVEL/)
    assert.deepEqual(await have('LOG_LEVEL=debug'), [false, false, false])
    await world.hasNothingToDo()
  })
}

export async function checkFailingSteps(world: World): Promise<void> {
  const [n1] = world.machines
  const { settings } = world.file
  world.useOnly(n1)
  await world.boot()
  await world.step('A wrong DATA_DIR changes nothing', async () => {
    world.file.settings = { DATA_DIR: '/srv/raft' }
    await world.refuses('apply --new', /cannot write to DATA_DIR/)
  })
  await world.step('A node that does not start says why', async () => {
    world.file.settings = { STATUS_LISTEN: '0.0.0.0:22' }
    await assert.rejects(world.cluster('apply --new'), { stderr: /Failed on n1.*Cannot listen/s })
    world.file.settings = settings
    await world.cluster('apply --new')
  })
  await world.step('A copy that hangs does not keep the lock', async () => {
    world.file.afterBackup = 'copy'
    await world.paste("printf '#!/bin/sh\\nexec sleep 900\\n' >copy")
    assert.match(String(await world.operator.interrupt('raft-sidecar cluster apply --yes', 2)), /take a backup/)
    assert.match(await world.cluster('apply'), /Waiting for the lock.*Nothing to do/s)
    await n1.sh('systemctl stop raft-sidecar-backup@orders')
  })
  await world.step('A copy that fails says why', async () => {
    await world.paste("printf '#!/bin/sh\\necho no route; sleep 1; exit 1\\n' >copy")
    await assert.rejects(world.cluster('apply'), { stderr: /^no route$/m })
  })
}

export async function checkSecondService(world: World): Promise<void> {
  const { file } = world
  await world.giveOperator(await debOf(previousRelease), deb)
  await world.install()
  await world.smoothStep('Add a second service', async () => {
    const before = await world.pids()
    const settings = { API_LISTEN: '127.0.0.1:5001', STATUS_LISTEN: '0.0.0.0:5002' }
    world.file = { ...structuredClone(file), name: 'payments', settings }
    // The name of a machine has another address on the machine itself.
    for (const machine of world.members) world.entryOf(machine).address = `${machine.hostName}:5000`
    await world.save('payments.yaml')
    world.file = file
    await world.cluster('apply --new --file payments.yaml')
    await world.each('raft-sidecar status --instance payments --wait')
    assert.deepEqual(await world.pids(), before)
  })
  await world.smoothStep(
    'The second service gets its backup, although the first has installed the package',
    async () => {
      await world.giveOperator(world.pathOf(deb))
      assert.match(await world.follow('Upgrade'), /Other services on n1, n2, n3 share the program/)
      assert.match(await world.cluster('status --file payments.yaml'), RegExp(`^n1 +${previousRelease} `, 'm'))
      assert.match(await world.cluster('apply --file payments.yaml'), /^1\. n\d: take a backup before the upgrade$/m)
      assert.match(await world.cluster('status --file payments.yaml'), RegExp(`^n1 +${version} `, 'm'))
    },
  )
  await world.smoothStep('Turn the second service off', async () => {
    const before = await world.pids()
    await world.each('systemctl disable --now raft-sidecar@payments raft-sidecar-backup@payments.timer')
    assert.deepEqual(await world.pids(), before)
  })
}

export async function checkUpgrade(world: World): Promise<void> {
  const [n1] = world.machines
  const assertRelease = async (release: string) => {
    for (const { address } of world.members)
      assert.ok((await (await fetch(`http://${address}:4002/metrics`)).text()).includes(`version="${release}"`))
  }
  await world.paste(relabelDeb('next', '99.0.0'))
  await world.giveOperator(await debOf(previousRelease), deb)
  await world.install()
  await world.smoothStep('Upgrade from the previous release', async () => {
    await assertRelease(previousRelease)
    await world.giveOperator(world.pathOf(deb))
    await world.follow('Upgrade')
    await assertRelease(version)
    await world.hasNothingToDo()
  })
  await world.smoothStep('A package alone restarts nothing', async () => {
    await n1.receive(`${world.operator.directory}/next.deb`)
    await checkUndisturbed(n1, () => n1.sh('dpkg -i /root/next.deb'))
  })
  await world.smoothStep('Upgrade', async () => {
    world.file.package = 'next.deb'
    await world.follow('Upgrade')
    await assertRelease('99.0.0')
    await world.hasNothingToDo()
  })
  await world.clients.stop()
  await world.step('Remove', () => checkRemoved(n1))
}
