// Clusters that earlier releases have installed, each by its own manual, move to this release while clients write.

import assert from 'node:assert/strict'
import { commitOfRelease, versionOfRelease } from '../../../../scripts/harness/previous-release.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import type { Status } from '../../../../src/js/client/client.ts'
import { checkClosed, checkOpen } from '../machines/access.ts'
import { deb, debOf, npmPackage, npmPackageOf } from '../machines/releases.ts'
import { sshdSettings } from '../machines/site.ts'
import { commandsOf, earlierCommandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { runAnsibleTask, shareSecrets } from './installer.ts'
import { addNpm } from './packages.ts'

const lastWithRunbooks = '0.9.0'

const earlierDeb = 'earlier/raft-sidecar_0.9.0_amd64.deb'
/** HAProxy and the clients need these. */
const forClients = 'STATUS_LISTEN=0.0.0.0:4002 APP_URL=http://127.0.0.1:8080/raft'

export async function adoptRunbooks(world: World): Promise<void> {
  const [n1, , n3] = world.machines
  const [install, addHooks] = runbook('Install')
  const raise = 'settings="$settings MAX_STORE_BYTES=300MiB"'
  await installEarlier(world, [...runbook('Runbooks'), addHooks, raise, install].join('\n'))
  await world.each("printf '#!/bin/sh\\n' | install /dev/stdin /etc/raft-sidecar/after-backup")
  const before = await configurationOf(world)
  const program = () => n1.sh('sha256sum /usr/lib/raft-sidecar/dist/main.js')
  const earlierProgram = await program()
  await world.smoothStep('The file must have what the machines have', async () => {
    await world.refuses('apply', /^(?=.*APP_URL: )(?=.*MAX_STORE_BYTES: )(?=.*backupLog: never)(?=.*afterBackup: )/s)
    world.edit('Run your application beside the node')
    world.file.settings.MAX_STORE_BYTES = '300MiB'
    Object.assign(world.file, { backupLog: 'never', afterBackup: 'after-backup' })
    await world.paste("printf '#!/bin/sh\\n' >after-backup")
    await world.unchanged(() => world.follow('Adopt an existing cluster'))
    assert.equal(await program(), earlierProgram, 'observing a machine installs nothing')
  })
  await world.smoothStep('Upgrade all machines but one', async () => {
    world.entryOf(n3).package = earlierDeb
    await world.follow('Upgrade')
    await untilVersion(world, versionOfRelease[lastWithRunbooks])
    assert.notEqual(await program(), earlierProgram)
  })
  await world.smoothStep('Roll one back', async () => {
    const [pid] = await world.pids()
    world.entryOf(n1).package = earlierDeb
    await world.cluster('apply')
    assert.equal(await program(), earlierProgram)
    assert.notEqual((await world.pids())[0], pid)
  })
  await world.smoothStep('Upgrade all', async () => {
    for (const machine of [n1, n3]) delete world.entryOf(machine).package
    await upgrade(world, before)
    await checkClosed(n1)
    world.entryOf(n1).package = earlierDeb
    await world.refuses('apply', /already uses later formats/)
  })
}

export async function adoptFiveCommands(world: World): Promise<void> {
  const [n1] = world.machines
  const [commands = ''] = runbook('Three machines in five commands')
  await installEarlier(world, commands.replace(/MEMBERS=\S+/, `$& ${forClients}`))
  await world.smoothStep('Adopt and upgrade', async () => {
    for (const machine of world.members) world.entryOf(machine).address = `${machine.name}:4000`
    world.edit('Run your application beside the node')
    world.file.backupLog = 'never'
    await upgrade(world, await configurationOf(world))
    await checkOpen(n1)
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

/** With systemd 247, release 0.6 starts only with this drop-in. */
const helpOldRelease = `systemctl --version | grep -q '^systemd 247' || exit 0
  printf '[Service]\\nUMask=0066\\n' | install -D -m 644 /dev/stdin /etc/systemd/system/raft-sidecar@.service.d/mask.conf`

/** An open installation of release 0.6 moves from npm to the deb, and is then closed, with the installer alone. */
export async function moveFromNpm(world: World): Promise<void> {
  const [n1, n2, n3] = world.machines
  const unit = '/etc/systemd/system/application@.service'
  await world.step('Install release 0.6 with npm', async () => {
    const old = await npmPackageOf('0.6.0')
    await world.boot()
    await world.each(`sed -i 's/^LoadCredential=/#&/' ${unit} && systemctl daemon-reload\n${helpOldRelease}`)
    await world.startApplications()
    await shareSecrets(world)
    for (const machine of world.members) await machine.receive(old, world.pathOf(deb))
    // With the Node.js of NodeSource, npm uses the same paths in /usr/bin as the deb.
    await Promise.all([addNpm(n1, '/usr'), addNpm(n2, '/usr/local'), addNpm(n3, '/usr/local')])
    await world.each('npm install --global /root/*.tgz')
    const members = world.members.map(({ name, address }) => `${name}=${address}:4000`)
    const settings = `PEER_SECRET_FILE=/root/peer.secret ${forClients} MEMBERS=${members.join()}`
    for (const machine of world.members)
      await machine.sh(`raft-sidecar-install orders NODE_ID=${machine.name} ${settings}`)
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

function runbook(heading: string): readonly string[] {
  return earlierCommandsOf(commitOfRelease(lastWithRunbooks), 'operate/installing.md', heading)
}

/** The runbooks need a login as root, and hosts with the names of their nodes. They get both only meanwhile. */
async function installEarlier(world: World, commands: string): Promise<void> {
  const permitRoot = (value: string) =>
    world.each(`sed -i 's/^PermitRootLogin .*/PermitRootLogin ${value}/' ${sshdSettings} && systemctl restart ssh`)
  await world.step('Install release 0.9', async () => {
    await world.paste('mkdir earlier')
    await world.giveOperator(await debOf(lastWithRunbooks), earlierDeb)
    await world.boot()
    await permitRoot('yes')
    for (const machine of world.members) await machine.sh(`hostname ${machine.name}`)
    await world.startApplications()
    await world.paste(`cd earlier\n${commands}`)
    await permitRoot('no')
    await world.each('hostname --file /etc/hostname')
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
  await untilVersion(world, newestVersion)
  // A cluster without APP_SECRET gets one, and nothing else changes.
  const hadSecret = configuration.some((text) => text.includes('orders.app-secret'))
  const withoutNew = (text: string) => (hadSecret ? text : text.replace(/\n.* orders\.app-secret/, ''))
  assert.deepEqual((await configurationOf(world)).map(withoutNew), configuration)
  assert.equal(new Set(await world.each('cat /etc/raft-sidecar/orders.app-secret')).size, 1)
  for (const variables of await world.each('systemctl show -P Environment raft-sidecar-backup@orders'))
    assert.equal(variables, 'WITH_LOG=')
  await world.hasNothingToDo()
}

async function untilVersion({ members }: World, wanted: number): Promise<void> {
  for (const { name, address } of members)
    await until(`${name} to have cluster version ${wanted}`, async () => {
      const { clusterVersion } = (await (await fetch(`http://${address}:4002/v1/status`)).json()) as Status
      return clusterVersion === wanted
    })
}
