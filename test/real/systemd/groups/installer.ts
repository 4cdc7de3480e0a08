// A cluster without a cluster.yaml, as in docs/operate/other-tools.md. These groups never run `raft-sidecar cluster`.

import assert from 'node:assert/strict'
import { load } from 'js-yaml'
import { replacingName } from '../../../../src/server/storage/directory/judge-directory.ts'
import { checkClosed } from '../machines/access.ts'
import type { Machine } from '../machines/machine.ts'
import { checkEarlierDropIn } from '../machines/protection.ts'
import { commandIn, commandsOf, issueCertificates, stepsOf, yamlOf } from '../manual.ts'
import { appliedBy, type World } from '../world.ts'
import {
  checkRestored,
  checkUndone,
  firstIndex,
  type Moment,
  momentAfterBackup,
  restoreByMistake,
  withoutApplications,
  withTime,
} from './history.ts'

const installer = 'cd && exec >&2 && raft-sidecar-install'

/** Gives every member the files `peer.secret` and `orders.tokens`. */
export async function shareSecrets(world: World): Promise<void> {
  await world.paste(commandsOf('Create the secrets'))
  const files = ['peer.secret', 'orders.tokens'].map((name) => `${world.operator.directory}/${name}`)
  for (const machine of world.members) await machine.receive(...files)
}

/** Runs the command of the manual's task on each member, which has the program. */
export async function runAnsibleTask(world: World, moreSettings = ''): Promise<void> {
  const [task] = load(yamlOf('Ansible')) as [{ readonly 'ansible.builtin.command': string }]
  const members = world.members.map(({ name, address }) => `${name}=${address}:4000`)
  const command = task['ansible.builtin.command'].replace(/MEMBERS=\S+/, `MEMBERS=${members.join()}`)
  await shareSecrets(world)
  for (const machine of world.members)
    await machine.sh(`${command.replace('{{ inventory_hostname }}', machine.name)} ${moreSettings}`)
  await world.each('raft-sidecar status --instance orders --wait 5m')
}

async function install(world: World): Promise<void> {
  await world.step('Install as Ansible would', async () => {
    await world.boot()
    await world.installDeb()
    await world.startApplications()
    await runAnsibleTask(world, 'APP_URL=http://127.0.0.1:8080/raft')
    await world.startClients()
  })
}

export async function checkInstallerSecrets(world: World): Promise<void> {
  const [n1, n2] = world.machines
  await install(world)
  await world.smoothStep('A second run and wrong tokens restart nothing', async () => {
    const before = await world.pids()
    await runAnsibleTask(world)
    await n1.sh(`cd && echo ada admin 0123456789abcdef | cat orders.tokens - >wrong &&
      { grep ^root orders.tokens && raft-sidecar token application application; } >other`)
    await assert.rejects(n1.sh(`${installer} orders API_TOKENS_FILE=wrong`), /line 3 has no role/)
    await assert.rejects(
      n1.sh(`${installer} orders API_TOKENS_FILE=other`),
      /lacks the token that application@orders\S* runs with/,
    )
    await checkClosed(n1)
    assert.deepEqual(await world.pids(), before)
  })
  await world.smoothStep('Switch to certificates, and sign requests', async () => {
    await world.giveOperator(issueCertificates)
    await world.paste('sh issue-certificates.sh n1 n2 n3 && echo "whsec_$(openssl rand -base64 24)" >app.secret')
    for (const round of ['--keep-secret', 'PEER_INSECURE=false APP_SECRET_FILE=app.secret'])
      for (const machine of world.members) {
        const { name } = machine
        const files = ['app.secret', 'ca.crt', `${name}.crt`, `${name}.key`]
        await machine.receive(...files.map((file) => `${world.operator.directory}/${file}`))
        await machine.sh(`${installer} orders ${round} TLS_CERT=${name}.crt TLS_KEY=${name}.key TLS_CA=ca.crt`)
      }
    assert.equal(
      await n1.sh('ls /run/credentials/raft-sidecar@orders.service'),
      'APP_SECRET\nTLS_CA\nTLS_CERT\nTLS_KEY',
    )
  })
  await world.smoothStep('The drop-in that release 0.6 has left', () => checkEarlierDropIn(n2, n1, world.protection))
  await world.smoothStep('Wrong settings change nothing', () =>
    world.unchanged(async () => {
      for (const name of ['LOG_LEVEL', 'LOG_LEVLE'])
        await assert.rejects(n1.sh(`${installer} orders ${name}=loud`), { stderr: RegExp(name) })
      JSON.parse(await n1.sh('raft-sidecar-install orders --report'))
    }),
  )
  await world.step('A restart of the node alone, and a hold', async () => {
    await n1.sh(`systemctl stop application@orders && ${installer} --restart orders --node-only`)
    await n1.sh(`${installer} orders --hold && systemctl start application@orders`)
    await assert.rejects(n1.sh('systemctl is-active raft-sidecar@orders'))
    // The hold ends with a reboot.
    await n1.crash()
    await n1.boot()
    await world.settled()
  })
}

export async function checkInstallerGoesBack(world: World): Promise<void> {
  const { clients, members } = world
  const [n1, n2, n3] = world.machines
  const section = 'Restore or recover with the installer'
  const safeOrder = stepsOf('Restore or recover with the installer')
  const fencingToken = async () => BigInt(await n1.sh('raft-sidecar lock migrations -- printenv RAFT_FENCING_TOKEN'))
  const newName = () => `old-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}`
  /** Without a hold, and with the source first. */
  async function restoreAs(old: string, { time }: Moment): Promise<void> {
    await world.each('systemctl stop raft-sidecar@orders')
    await n1.sh(`${installer} orders --restore --until ${time} --keep-as ${old}`)
    for (const machine of [n2, n3]) await machine.sh(`${installer} orders --rejoin --keep-as ${old}`)
    await world.each('raft-sidecar status --wait 5m')
    await clients.write(5)
  }
  await install(world)
  await world.step('A repeated restore with the same name only finishes', async () => {
    const moment = await momentAfterBackup(world)
    await assert.rejects(n1.sh(`${installer} orders --restore`), /Nothing was changed/)
    const [old, first] = [newName(), firstIndex()]
    for (const _ of ['first time', 'again']) await restoreAs(old, moment)
    await checkRestored(world, moment, first)
  })
  await world.smoothStep('--undo refuses a finished command, and stops no node', () =>
    world.unchanged(async () => {
      const stderr = /raft-sidecar-install orders --recover OLD-DIRECTORY/
      await assert.rejects(n1.sh(`${installer} orders --undo`), { code: 65, stderr })
    }),
  )
  await world.step('Recover from the loss of a majority', async () => {
    const survives = await appliedBy(n1)
    for (const machine of [n2, n3]) await machine.sh('systemctl stop raft-sidecar@orders')
    await assert.rejects(n1.sh(`${installer} orders --recover`), /Nothing was changed/)
    await n1.sh('systemctl is-active raft-sidecar@orders')
    const first = firstIndex()
    await n1.sh(`${installer} orders --recover --accept-loss`)
    for (const machine of [n2, n3]) await machine.sh(`${installer} orders --rejoin`)
    clients.forget((key, index) => index < first && !survives.has(key))
    await world.settled()
  })
  await world.step('Restore in the safe order', async () => {
    await n1.sh('raft-sidecar enqueue mails hello')
    const moment = await momentAfterBackup(world)
    const first = firstIndex()
    await followSteps(
      world,
      n1,
      safeOrder.map(({ place, command }) => ({
        place,
        command: withTime(command, moment).replace(/old-\w+/, newName()),
      })),
    )
    await checkRestored(world, moment, first)
    assert.match(await n1.sh('raft-sidecar resume'), /mails/)
    await n1.sh(commandIn(section, 'resume'))
    assert.doesNotMatch(await n1.sh('raft-sidecar resume'), /mails/)
  })
  await world.step('Undo in the safe order', async () => {
    const old = newName()
    const mistake = await restoreByMistake(world, (moment) => restoreAs(old, moment))
    const ends = (await world.each('raft-sidecar reset --instance orders --list')).map((list, at) => {
      const [, index, term] = RegExp(`${old} +through entry (\\d+) of term (\\d+)`).exec(list) ?? assert.fail(list)
      return { machine: members[at], index: Number(index), term: Number(term) }
    })
    const source = ends.sort((a, b) => b.term - a.term || b.index - a.index)[0]?.machine ?? n1
    assert.notEqual(source, n1)
    const undo = commandIn(section, '--recover old-').replace('old-TIME', old)
    const highest = await fencingToken()
    const steps = safeOrder
      .slice(1)
      .map(({ place, command }) => ({ place, command: command.includes('--restore') ? undo : command }))
    await withoutApplications(world, () => followSteps(world, source, steps))
    await checkUndone(world, mistake)
    assert.ok((await fencingToken()) > highest)
    assert.match(await n1.sh('raft-sidecar resume'), /mails/)
    await n1.sh(commandIn(section, 'resume'))
    await assert.rejects(source.sh(undo), /has already gone back to those files/)
    await world.settled()
  })
  await world.step('--undo rolls back an interrupted command', async () => {
    // `reset` leaves this marker when it is killed before it has moved a file.
    const marker = JSON.stringify({ from: 'replacing-files', to: newName(), areOldFilesOut: false })
    await n2.sh('systemctl stop raft-sidecar@orders')
    await n2.write(`/var/lib/private/raft-sidecar/orders/${replacingName}`, marker)
    assert.match(await n2.sh('raft-sidecar-install orders --undo'), /has the files from before.*Started/s)
    await world.settled()
  })
}

/** Runs each command where the manual says. No node runs between the hold and the release. */
async function followSteps(world: World, source: Machine, steps: ReturnType<typeof stepsOf>): Promise<void> {
  const places: Readonly<Record<string, readonly Machine[]>> = {
    'the source': [source],
    'the others': world.members.filter((machine) => machine !== source),
    'every machine': world.members,
  }
  for (const { place, command } of steps) {
    if (command.includes('--release')) assert.deepEqual(await world.pids(), ['0', '0', '0'])
    for (const machine of places[place] ?? assert.fail(place)) await machine.sh(command)
  }
}
