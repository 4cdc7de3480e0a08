// The tutorial on a company's machines: fish and tcsh as login shells, a sudo that logs input and output, and
// AllowUsers. The operator shares connections, and another program holds the lock of dpkg.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import { deb } from '../machines/releases.ts'
import { sshdSettings } from '../machines/site.ts'
import { emptySudoLogs, hasLoggedBackup, loggedSecrets, secretsOn } from '../machines/sudo-logs.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { relabelDeb } from './packages.ts'
import { beginTutorial, type Tutorial } from './tutorial.ts'

export const loginShells = ['fish', 'tcsh'] as const

const harden = (shell: string) => `usermod --shell /usr/bin/${shell} admin &&
  echo 'Defaults log_input, log_output' >/etc/sudoers.d/logging && chmod 440 /etc/sudoers.d/logging &&
  echo 'AllowUsers admin' >>${sshdSettings} && systemctl restart ssh`

const allowingSudoLog = (commands: string) => commands.replaceAll('cluster apply', '$& --allow-sudo-log')
const refusal = /sudo LOGS .* last line of sudoers:\n +(.+)\n.*--allow-sudo-log/

export async function checkHardened(world: World): Promise<void> {
  const [n1, n2, n3, backupHost] = world.machines
  const tutorial = await beginTutorial(world)
  await Promise.all([n1, n2, n3, backupHost].map((machine, at) => machine.sh(harden(loginShells[at % 2] ?? ''))))
  await world.step('The install is refused, until the operator allows the log', async () => {
    await assert.rejects(tutorial.type(commandsOf('Start the cluster')), { stderr: refusal })
    await world.each('test ! -e /usr/lib/raft-sidecar && test ! -e /etc/raft-sidecar')
    await tutorial.type(allowingSudoLog(commandsOf('Start the cluster')))
  })
  await checkScripts(world, tutorial)
  await checkSudoLogs(world, tutorial)
  await world.step('A shared connection to a frozen machine does not hang the status', () => checkFrozen(n3, tutorial))
  await checkListener(world, tutorial)
}

async function checkScripts(world: World, { type, follow }: Tutorial): Promise<void> {
  const [n1, n2, n3, backupHost] = world.machines
  await world.step('Deploy the application', () => follow('Deploy the application'))
  await world.step('A login that runs nothing is not called ready', async () => {
    await n3.sh('usermod --shell /bin/true admin')
    for (const script of ['deploy.sh', `allow-copies.sh admin@${backupHost.address}`])
      await assert.rejects(type(`sh ${script} admin@${n3.address}`), { stdout: '', stderr: /admin@10\.0\.0\.3/ })
    await n3.sh('usermod --shell /bin/bash admin')
  })
  await world.step('allow-copies.sh names the line that AllowUsers lacks', async () => {
    const commands = allowingSudoLog(commandsOf('Copy the backups elsewhere'))
    const { stdout, stderr } = await type(commands).then(assert.fail, (error) => error)
    assert.equal(stdout, '')
    const line = /has AllowUsers.*^ {2}(AllowUsers \w+)$/ms.exec(stderr)?.[1] ?? assert.fail(stderr)
    await backupHost.sh(`echo '${line}' >>/etc/ssh/sshd_config && systemctl reload ssh`)
    await type(commands)
    const copies = await type(`ssh copies@${backupHost.address} 'grep -l lamp */orders/*.snapshot'`)
    assert.equal(new Set(copies.match(/^host-\d/gm)).size, 3)
  })
  await world.step('copy-backups.sh deletes old copies under each login shell', async () => {
    for (const shell of loginShells) {
      const folder = await backupHost.sh(`usermod --shell /usr/bin/${shell} copies && echo ~copies/host-1-*/orders`)
      await backupHost.sh(`touch -d '3 days ago' ${folder}/old.log`)
      await n1.sh('/etc/raft-sidecar/after-backup /var/lib/raft-sidecar-backups/orders')
      assert.doesNotMatch(await backupHost.sh(`ls ${folder}`), /old\.log/)
    }
  })
  await world.step("The manual's other commands for ssh work too", async () => {
    await type(`printf '%s\\n' '${await n1.sh('cat /usr/local/bin/orders')}' '# second' >orders-2`)
    await type(`${commandsOf('Deploy')}\n${commandsOf('Deploy', 1)}`)
    assert.deepEqual(await world.each('tail -n 1 /usr/local/bin/orders'), Array(3).fill('# second'))
    await type(`echo '[copies]' >rclone.conf\n${commandsOf('Copy to a bucket', 1)}`)
    for (const machine of [n1, n2]) assert.equal(await machine.sh('cat /etc/raft-sidecar/rclone.conf'), '[copies]')
  })
}

async function checkSudoLogs(world: World, { type }: Tutorial): Promise<void> {
  const [n1, , n3, backupHost] = world.machines
  const secrets = await secretsOn(n1)
  const logged = async () => (await Promise.all(world.members.map((each) => loggedSecrets(each, secrets)))).flat()
  const logsBackup = async () => (await Promise.all(world.members.map(hasLoggedBackup))).includes(true)
  const emptyLogs = () => Promise.all(world.members.map(emptySudoLogs))
  const printSecret = (filter: string) =>
    type(`echo 'cat /etc/raft-sidecar/orders.secret | ${filter}' | ssh admin@${n1.address} sudo sh`)
  // Only a plan whose steps would carry secrets names sudo.
  const dryRun = () => type('npx raft-sidecar cluster apply --dry-run --rotate secret 2>&1')
  const apply = (edit: string) => type(`sed -i '${edit}' cluster.yaml && npx raft-sidecar cluster apply 2>&1`)

  await world.step("The search finds the secrets of the install in sudo's logs, and each encoding", async () => {
    for (const machine of world.members) assert.notDeepEqual(await loggedSecrets(machine, secrets), [])
    for (const filter of ['base64', 'sed s/^/x/ | base64', 'sed s/^/xx/ | base64', 'basenc --base16']) {
      await emptySudoLogs(n1)
      await printSecret(filter)
      assert.equal((await loggedSecrets(n1, secrets)).length, 1, filter)
    }
  })
  await world.step('The status and a dry run add no secret to those logs', async () => {
    await emptyLogs()
    assert.match(await type('npx raft-sidecar cluster status'), /^Cluster orders accepts writes\.$/m)
    await type('npx raft-sidecar cluster apply --dry-run')
    await dryRun()
    for (const files of await world.each('find /var/log/sudo-io -name stdout')) assert.notEqual(files, '')
    assert.deepEqual(await logged(), [])
  })
  await world.step('Neither a secret nor a backup travels without the flag', async () => {
    await type(`rsync --archive 'copies@${backupHost.address}:*/orders/' copies/`)
    await emptyLogs()
    for (const words of ['secret tokens', 'apply --rotate secret', 'restore --backup copies'])
      await world.unchanged(() => assert.rejects(type(`npx raft-sidecar cluster ${words}`), { stderr: refusal }))
    assert.deepEqual(await logged(), [])
    assert.equal(await logsBackup(), false)
    assert.match(await type('npx raft-sidecar cluster secret tokens --allow-sudo-log'), /^root operator token_/m)
    assert.notDeepEqual(await logged(), [])
  })
  /** `restarted` has the machines whose node must restart. */
  async function sendsNoSecret(edit: string, restarted: readonly Machine[]): Promise<void> {
    const readScripts = () => world.each('cat /etc/raft-sidecar/after-backup')
    const [scripts, pids] = [await readScripts(), await world.pids()]
    await emptyLogs()
    assert.doesNotMatch(await apply(edit), /sudo/)
    const changed = (await world.pids()).map((pid, at) => pid !== pids[at])
    assert.deepEqual(
      changed,
      world.members.map((each) => restarted.includes(each)),
    )
    for (const machine of restarted)
      assert.deepEqual(await loggedSecrets(machine, ['"type":"set-up"']), ['"type":"set-up"'])
    assert.deepEqual(await logged(), [])
    for (const machine of world.members) assert.deepEqual(await secretsOn(machine), secrets)
    assert.deepEqual(await readScripts(), scripts)
  }
  await world.step('A changed setting adds no secret to those logs', async () => {
    await sendsNoSecret('s/^settings:$/&\\n  LOG_LEVEL: debug/', world.members)
    await world.each('grep -x LOG_LEVEL=debug /etc/raft-sidecar/orders.env')
  })
  await world.step('Neither an upgrade of one machine nor its rollback adds a secret', async () => {
    await type(relabelDeb('next', '99.0.0'))
    await sendsNoSecret('s|n3: {|& package: next.deb,|', [n3])
    await sendsNoSecret('s| package: next.deb,||', [n3])
  })
  await world.step('With the flag, a restore sends its backup', async () => {
    assert.match(await type('npx raft-sidecar cluster restore --backup copies --allow-sudo-log'), /^Done\.$/m)
    assert.equal(await logsBackup(), true)
  })
  await world.step('The dry run names a line of sudoers that exempts the user', async () => {
    const printed = await dryRun()
    const line = refusal.exec(printed)?.[1] ?? assert.fail(printed)
    for (const machine of [...world.members, backupHost])
      await machine.sh(`echo '${line}' >>/etc/sudoers && visudo --check`)
    await emptyLogs()
    assert.doesNotMatch(await dryRun(), /sudo/)
    await printSecret('cat')
    await type('npx raft-sidecar cluster secret tokens')
    assert.deepEqual(await logged(), [])
  })
}

async function checkFrozen(machine: Machine, { type }: Tutorial): Promise<void> {
  const sharing = 'ControlMaster auto\\nControlPath /tmp/shared-%%h\\nControlPersist 10m\\n'
  await type(`cp ~/.ssh/config unshared && printf '${sharing}' >>~/.ssh/config`)
  try {
    await type(`npx raft-sidecar cluster status && ssh -O check admin@${machine.address}`)
    await machine.setFrozen(true)
    const status = await type('timeout 200 npx raft-sidecar cluster status')
    assert.match(status, /^Cluster orders accepts writes/m)
    assert.match(status, /^n1 +\d.*\nn2 +\d.*\nn3 +unreachable/m)
  } finally {
    await machine.setFrozen(false)
    await type('for n in 1 2 3; do ssh -O exit admin@10.0.0.$n || true; done; mv unshared ~/.ssh/config')
  }
}

/** Installs another service on the fourth machine, which has no deb yet. */
async function checkListener(world: World, { type }: Tutorial): Promise<void> {
  const [, , , n4] = world.machines
  const apply = (url: string, words: string) => `cat >listener.yaml <<'END'
name: events
package: ${deb}
settings:
  APP_WEBHOOK_URL: ${url}
machines:
  n4: { ssh: admin@${n4.address}, address: "${n4.address}:4000" }
END
npx raft-sidecar cluster apply --file listener.yaml ${words}`

  await world.step('An install says that it waits for the lock of dpkg, and then goes on', async () => {
    await holdDpkgLock(n4)
    let hasEnded = false
    const command = `set -o pipefail\n${apply('http://127.0.0.1:8080/events', '--new 2>&1 | tee ~/work/applied')}`
    const applied = type(command).finally(() => (hasEnded = true))
    applied.catch(() => {})
    const printed = () => readFile(join(world.operator.directory, 'applied'), 'utf8').catch(() => '')
    await until(
      'apply to say that it waits',
      async () => hasEnded || /Waiting for n4: .*lock of dpkg/.test(await printed()),
    )
    assert.ok(!hasEnded, await printed())
    await n4.sh('test ! -e /usr/bin/raft-sidecar && systemctl stop dpkg-lock')
    assert.match(await applied, /^Done\.$/m)
  })
  await world.step('A blank APP_WEBHOOK_URL is refused', async () => {
    const observe = () => n4.sh('systemctl show -P MainPID raft-sidecar@events; cat /etc/raft-sidecar/events.env')
    const before = await observe()
    await assert.rejects(type(apply('', '')), { stderr: /APP_WEBHOOK_URL: ""/ })
    assert.equal(await observe(), before)
  })
}

/** Takes the lock as dpkg does, with fcntl, until the unit `dpkg-lock` stops. */
async function holdDpkgLock(machine: Machine): Promise<void> {
  await machine.write(
    '/root/lock.pl',
    `use Fcntl;
    open(my $file, '>>', '/var/lib/dpkg/lock-frontend') or die;
    my $whole = pack('s x30', F_WRLCK);
    fcntl($file, F_SETLKW, $whole) or die;
    mkdir '/run/locked';
    sleep`,
  )
  await machine.sh('systemd-run --unit dpkg-lock perl /root/lock.pl')
  await until('the lock to be taken', async () => (await machine.sh('ls -d /run/locked || true')) !== '')
}
