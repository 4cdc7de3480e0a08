// docs/operate/tutorial.md with docs/examples/production, as printed and in its order. The machines have nothing but
// the operator's login.

import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { project } from '../../../../scripts/build/compile.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { assertAsShown } from '../../../tools/cluster/shown-output.ts'
import { installLibatomic, removeLibatomic } from '../machines/image.ts'
import type { Machine } from '../machines/machine.ts'
import { deb, npmPackage } from '../machines/releases.ts'
import { sshdSettings } from '../machines/site.ts'
import { commandsOf, outputOf, yamlOf } from '../manual.ts'
import type { World } from '../world.ts'

/** Removes what the other groups find prepared, and leaves UTC. */
const makeEmpty = `ln -sf /usr/share/zoneinfo/Europe/Berlin /etc/localtime &&
  rm -r /root/.ssh /usr/local/bin/orders /etc/systemd/system/application@.service &&
  sed -i '/ backup$/d' /etc/hosts && sed -i /^AuthorizedKeysFile/d ${sshdSettings} &&
  install -D -m 644 /etc/ssh/authorized_keys ~admin/.ssh/authorized_keys && systemctl restart ssh`

export interface Tutorial {
  /** Runs commands in the project's directory, until one fails. */
  readonly type: (code: string) => Promise<string>
  /** Runs a block of the manual there, and compares its output with the printed one. */
  readonly follow: (heading: string, at?: number) => Promise<void>
}

/** Boots four empty machines, and creates the project. */
export async function beginTutorial(world: World): Promise<Tutorial> {
  const all = world.machines.slice(0, 4)
  await world.boot(all)
  await Promise.all(all.map((machine) => machine.sh(makeEmpty)))
  for (const zone of await world.each('date +%Z')) assert.match(zone, /^CES?T$/)
  const clone = world.operator.directory
  await cp(join(project, 'docs/examples'), join(clone, 'docs/examples'), { recursive: true })
  for (const name of [deb, npmPackage]) await cp(world.pathOf(name), join(clone, 'dist/packages', name))
  const setUp = await world.operator.addNpm()
  const type = (code: string, before = 'set -e; cd ~/orders') => world.paste(`${setUp}\n${before}\n${code}`)
  async function follow(heading: string, at = 0): Promise<void> {
    assertAsShown(await type(commandsOf(heading, at)), outputOf(heading))
  }
  await world.step('Create the project', async () => {
    await type(commandsOf('Create the project'), 'set -e; rm -rf ~/orders')
    await type(`cat >cluster.yaml <<'END'\n${yamlOf('Start the cluster')}\nEND`)
  })
  return { type, follow }
}

export async function followTutorial(world: World): Promise<void> {
  const [n1, n2, n3, backupHost] = world.machines
  const { type, follow } = await beginTutorial(world)
  await world.step('A machine without libatomic1 is named, before any machine changes', async () => {
    await n2.sh(removeLibatomic)
    const stderr = /^[^\n]*Cannot look at n2 .* lacks the package libatomic1.* apt-get install libatomic1\n$/
    await assert.rejects(type(commandsOf('Start the cluster')), { stderr })
    await world.each('test ! -e /usr/lib/raft-sidecar && test ! -e /etc/raft-sidecar')
    await n2.sh(installLibatomic)
  })
  await world.step('Start the cluster', () => type(commandsOf('Start the cluster')))
  await world.step('Deploy the application', async () => {
    await follow('Deploy the application')
    const statusOf = (request: string) => n2.sh(`curl -s -o /dev/null -w '%{http_code}' ${request}`)
    assert.equal(await statusOf('-X POST 127.0.0.1:8080/raft/snapshot'), '401', 'the hooks need a signature')
    assert.equal(await statusOf('127.0.0.1:4001/v1/commands -d 1'), '401', 'the node needs a token')
  })
  await world.step('Kill a machine', async () => {
    // Whether ssh still gets an exit code depends on which process dies first.
    await type(`${commandsOf('Kill a machine')} || true`)
    await follow('Kill a machine', 1)
    await until('the machine to be off', () => !n1.isOn)
    assert.equal(await order(n3, 8, 'desk'), 'placed\n')
    assert.equal(await order(n2, 8, 'chair'), 'taken\n')
    await n1.boot()
    await until('n1 to catch up', async () => (await order(n1, 8).catch(() => null)) === 'desk\n')
  })
  await world.step('Copy the backups elsewhere', async () => {
    console.log(await type(commandsOf('Copy the backups elsewhere')))
    const count = 'grep -l desk */orders/*.snapshot | cut -d / -f 1 | sort -u | wc -l'
    const copies = await type(`ssh copies@${backupHost.address} '${count}'`)
    assert.equal(copies, '3\n', 'the operator can read a copy with the orders from each machine')
  })
  await world.step('A second deployment refills each instance from its snapshot', async () => {
    await follow('Deploy the application')
    for (const machine of world.members) assert.equal(await order(machine, 8), 'desk\n')
    await n1.sh('raft-sidecar compare --instance orders')
  })
  await world.step('A drop-in needs a restart only if it has changed after the start', async () => {
    await addDropIn(n2, -20)
    await addDropIn(n3, 200)
    const before = await world.pids()
    await type('npx raft-sidecar cluster apply')
    const restarted = (await world.pids()).map((pid, at) => pid !== before[at])
    assert.deepEqual(restarted, [false, false, true])
    await n3.sh('grep -qz ^DROP_IN=yes /proc/$(systemctl show -P MainPID raft-sidecar@orders)/environ')
    await world.unchanged(async () => assert.match(await type('npx raft-sidecar cluster apply'), /^Nothing to do\.$/m))
  })
}

/** Dates the file this long after the start of the node. D-Bus has that time exactly, on every release of systemd. */
async function addDropIn(machine: Machine, afterMs: number): Promise<void> {
  const unit = 'org.freedesktop.systemd1 /org/freedesktop/systemd1/unit/raft_2dsidecar_40orders_2eservice'
  const answer = await machine.sh(`busctl get-property ${unit} org.freedesktop.systemd1.Service ExecMainStartTimestamp`)
  const time = new Date(Number(answer.split(' ')[1]) / 1000 + afterMs).toISOString()
  await machine.sh(`cd /etc/systemd/system/raft-sidecar@orders.service.d &&
    printf '[Service]\\nEnvironment=DROP_IN=yes\\n' >own.conf && touch -d ${time} own.conf .`)
}

/** Places an order with this item, or reads it. */
async function order({ address }: Machine, id: number, item?: string): Promise<string> {
  const options = item === undefined ? {} : { method: 'PUT', body: item }
  return await (await fetch(`http://${address}:3000/orders/${id}`, options)).text()
}
