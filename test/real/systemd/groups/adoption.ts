// Clusters that the installer of the previous release has set up move to this release while clients write.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { previousRelease } from '../../../../scripts/release/list.ts'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { checkClosed, checkOpen } from '../machines/access.ts'
import { installLibatomic, removeLibatomic } from '../machines/image.ts'
import { deb, debOf, npmPackage, npmPackageOf } from '../machines/releases.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { runAnsibleTask, shareSecrets } from './installer.ts'
import { addNpm } from './packages.ts'

const previousDeb = 'previous.deb'
/** HAProxy and the clients need the first two. An upgrade must keep the third, which is not the default. */
const usualSettings = 'STATUS_LISTEN=0.0.0.0:4002 APP_URL=http://127.0.0.1:8080/raft --backup-log=never'

export async function adoptWithTokens(world: World): Promise<void> {
  const [n1, , n3] = world.machines
  await installPrevious(world, () => runAnsibleTask(world, `${usualSettings} MAX_STORE_BYTES=300MiB`))
  await world.each("printf '#!/bin/sh\\n' | install /dev/stdin /etc/raft-sidecar/after-backup")
  const before = await configurationOf(world)
  const programs = () => world.each('cat /usr/lib/raft-sidecar/dist/*.js | sha256sum')
  const [previous] = await programs()
  const havePrevious = async () => (await programs()).map((program) => program === previous)
  await world.smoothStep('The file must have what the machines have', async () => {
    await world.refuses('apply', /^(?=.*APP_URL: )(?=.*MAX_STORE_BYTES: )(?=.*backupLog: never)(?=.*afterBackup: )/s)
    world.edit('Run your application beside the node')
    world.file.settings.MAX_STORE_BYTES = '300Mi'
    Object.assign(world.file, { backupLog: 'never', afterBackup: 'after-backup' })
    await world.paste("printf '#!/bin/sh\\n' >after-backup")
    await world.unchanged(() => world.follow('Adopt an existing cluster'))
    assert.deepEqual(await havePrevious(), [true, true, true], 'observing a machine installs nothing')
  })
  await world.smoothStep('A machine without libatomic1 keeps the previous release, and no node stops', async () => {
    // Unlike the published deb, the one of this test has Node.js 26. So the library stays, without its package.
    await n3.sh(`cp /usr/lib/*/libatomic.so.1 /usr/lib && ${removeLibatomic}`)
    await world.refuses('apply', /Cannot look at n3 .* lacks the package libatomic1/)
    await assert.rejects(world.installDeb([n3]), { stderr: /pre-depends on libatomic1/ })
    assert.deepEqual(await havePrevious(), [true, true, true])
  })
  await world.smoothStep('Upgrade all machines but one', async () => {
    world.entryOf(n3).package = previousDeb
    await world.follow('Upgrade')
    assert.deepEqual(await havePrevious(), [false, false, true])
  })
  await world.smoothStep('Roll one back', async () => {
    const [pid] = await world.pids()
    world.entryOf(n1).package = previousDeb
    await world.cluster('apply')
    assert.deepEqual(await havePrevious(), [true, false, true])
    assert.notEqual((await world.pids())[0], pid)
  })
  await world.smoothStep('Upgrade all', async () => {
    await n3.sh(installLibatomic)
    for (const machine of [n1, n3]) delete world.entryOf(machine).package
    await upgrade(world, before)
    assert.deepEqual(await havePrevious(), [false, false, false])
    await checkClosed(n1)
  })
  await world.smoothStep('No machine can go back after that', async () => {
    await until('the newest version', async () => {
      const status = JSON.parse(await n1.sh('raft-sidecar status --instance orders --json'))
      return status.clusterVersion === newestVersion
    })
    world.entryOf(n1).package = previousDeb
    await world.refuses('apply', /already uses later formats/)
  })
}

export async function adoptWithoutTokens(world: World): Promise<void> {
  const [n1, , n3] = world.machines
  await installPrevious(world, () => installWithoutTokens(world, 'name'))
  await world.smoothStep('Adopt and upgrade', async () => {
    for (const machine of world.members) world.entryOf(machine).address = `${machine.name}:4000`
    world.edit('Run your application beside the node')
    world.file.backupLog = 'never'
    await upgrade(world, await configurationOf(world))
    await checkOpen(n1)
  })
  await world.step('A new machine joins without tokens', async () => {
    await world.replace(n3)
    await world.follow('Replace a machine')
    await world.startApplications()
    await world.settled()
    await checkOpen(n3)
  })
  await world.smoothStep('Turn tokens on', async () => {
    world.file.tokens = {}
    await assert.rejects(world.cluster('apply'), { exitCode: 1, stderr: /restart/i })
    await checkOpen(n1)
    await world.restartApplications()
    await world.cluster('apply')
    await checkClosed(n1)
  })
}

/** With the installer alone, an open cluster of the previous release moves from npm to the deb, and is then closed. */
export async function moveFromNpm(world: World): Promise<void> {
  const [n1, n2, n3] = world.machines
  const unit = '/etc/systemd/system/application@.service'
  await world.step('Install the previous release with npm', async () => {
    const old = await npmPackageOf(previousRelease)
    await world.boot()
    await world.each(`sed -i 's/^LoadCredential=/#&/' ${unit} && systemctl daemon-reload`)
    await world.startApplications()
    for (const machine of world.members) await machine.receive(old, world.pathOf(deb))
    // With the Node.js of NodeSource, npm uses the same paths in /usr/bin as the deb.
    await Promise.all([addNpm(n1, '/usr'), addNpm(n2, '/usr/local'), addNpm(n3, '/usr/local')])
    await world.each('npm install --global /root/*.tgz')
    await installWithoutTokens(world, 'address')
    await world.startClients()
  })
  await world.smoothStep('Upgrade one machine with npm', async () => {
    await n3.receive(world.pathOf(npmPackage))
    await n3.sh(`npm install --global --engine-strict /root/${npmPackage} && raft-sidecar-install --upgrade`)
  })
  await world.smoothStep('Move to the deb', async () => {
    await world.inTurn(
      `cd && ${commandsOf('Move from npm to the deb').replaceAll('raft-sidecar_VERSION_amd64.deb', deb)}`,
    )
    await world.each('test ! -e "$(npm root --global)/raft-sidecar" && rm "$(command -v node)" "$(command -v npm)"')
    // The second installation has replaced the file.
    for (const program of await world.each('readlink /proc/$(systemctl show -P MainPID raft-sidecar@orders)/exe'))
      assert.equal(program, '/usr/lib/raft-sidecar/runtime/node (deleted)')
    assert.equal(await n1.sh('systemctl show -P Environment raft-sidecar-backup@orders'), 'WITH_LOG=')
    await checkOpen(n1)
  })
  await world.smoothStep('Hand the application its token', async () => {
    await assert.rejects(runAnsibleTask(world), /would be locked out/)
    await world.each(`raft-sidecar-install --hand-over orders /root/orders.tokens &&
      sed -i 's/^#LoadCredential=/LoadCredential=/' ${unit} && systemctl daemon-reload`)
    await world.restartApplications()
  })
  await world.smoothStep('Turn tokens on, and off', async () => {
    await runAnsibleTask(world)
    await checkClosed(n1)
    await n1.sh('raft-sidecar-install orders API_TOKENS_FILE=')
    await checkOpen(n1)
  })
}

/** `host` says whether MEMBERS has the names of the machines, or their addresses. */
async function installWithoutTokens(world: World, host: 'name' | 'address'): Promise<void> {
  await shareSecrets(world)
  const members = world.members.map((machine) => `${machine.name}=${machine[host]}:4000`)
  const settings = `PEER_SECRET_FILE=/root/peer.secret API_TOKENS_FILE= ${usualSettings} MEMBERS=${members.join()}`
  for (const machine of world.members)
    await machine.sh(`raft-sidecar-install orders NODE_ID=${machine.name} ${settings}`)
}

async function installPrevious(world: World, runInstaller: () => Promise<void>): Promise<void> {
  await world.step('Install the previous release', async () => {
    await world.giveOperator(await debOf(previousRelease), previousDeb)
    await world.boot()
    await world.installDeb(world.members, `${world.operator.directory}/${previousDeb}`)
    await world.startApplications()
    await runInstaller()
    await world.startClients()
  })
}

/** The settings and the secrets of each member. */
function configurationOf(world: World): Promise<readonly string[]> {
  return world.each(`cd /etc/raft-sidecar && grep '^[A-Z]' orders.env | sort
    for file in orders.*secret orders.*token* after-backup; do [ ! -f $file ] || sha256sum $file; done`)
}

async function upgrade(world: World, configuration: readonly string[]): Promise<void> {
  await world.follow('Upgrade')
  // A cluster without APP_SECRET gets one, and nothing else changes.
  const hadSecret = configuration.some((text) => text.includes('orders.app-secret'))
  const withoutNew = (text: string) => (hadSecret ? text : text.replace(/\n.* orders\.app-secret/, ''))
  assert.deepEqual((await configurationOf(world)).map(withoutNew), configuration)
  assert.equal(new Set(await world.each('cat /etc/raft-sidecar/orders.app-secret')).size, 1)
  for (const variables of await world.each('systemctl show -P Environment raft-sidecar-backup@orders'))
    assert.equal(variables, 'WITH_LOG=')
  await world.hasNothingToDo()
}
