// The days on which only backups are left: on the machines themselves, or on the backup host.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import type { World } from '../world.ts'
import { runAnsibleTask } from './installer.ts'

const data = '/var/lib/private/raft-sidecar/orders'
const backups = '/var/lib/raft-sidecar-backups/orders'
const minuteTimer = 'raft-sidecar-backup-log@orders.timer'
const backUp = 'systemctl start raft-sidecar-backup@orders'
const saveLog = 'systemctl start raft-sidecar-backup-log@orders'

const balanceOn = (machine: Machine) =>
  machine.sh('raft-sidecar status --wait 2m >/dev/null && { raft-sidecar get balance 2>/dev/null || echo none; }')
const untilStatus = (machine: Machine, text: RegExp) =>
  until(`${machine.name} to say ${text}`, async () => text.test(await machine.sh('raft-sidecar status 2>&1 || true')))

async function reboot(machine: Machine, before = 'true'): Promise<void> {
  await machine.sh(`systemctl stop raft-sidecar@orders && ${before}`)
  await machine.crash()
  await machine.boot()
}

/** Two machines. Only n2 has backups at first, and n1 would be the founder. */
export async function checkLostData(world: World): Promise<void> {
  const [n1, n2] = world.machines
  const loseData = () => Promise.all(world.members.map((machine) => reboot(machine, `rm -r ${data}`)))
  world.useOnly(n1, n2)
  await world.boot()
  await world.installDeb()
  await runAnsibleTask(world)
  await n1.sh('systemctl disable --now raft-sidecar-backup@orders.timer && rm -rf /var/lib/raft-sidecar-backups')
  await n2.sh(`raft-sidecar set balance low && ${backUp} && raft-sidecar set balance high && ${saveLog}`)

  await loseData()
  await untilStatus(n1, /n2 \(it only joins an existing cluster\)/)
  await untilStatus(n2, RegExp(`its machine has backups.*raft-sidecar-install orders --restore ${backups}`, 's'))
  await assert.rejects(n2.sh('raft-sidecar-install orders --restore --listener-at 7 --dry-run'), /Nothing was changed/)
  // Only the saved log has the last write.
  await n2.sh('raft-sidecar-install orders --restore')
  assert.equal(await balanceOn(n1), '"high"')
  await assert.rejects(n2.sh('raft-sidecar-install orders --begin-empty'), /has data/)

  // The backups move to a disk that is not in /etc/fstab. A node with data does not need that disk.
  const mount = `mount --bind /srv/backups ${backups}`
  await n2.sh(`mv ${backups} /srv/backups && mkdir ${backups} && ${mount} && raft-sidecar-install orders`)
  await reboot(n2)
  assert.equal(await balanceOn(n2), '"high"')
  await assert.rejects(n2.sh(saveLog), /Assertion failed/)
  await loseData()
  await untilStatus(n2, /cannot\s+tell\s+whether/)
  await assert.rejects(n2.sh('raft-sidecar-install orders --begin-empty'), /no disk is mounted/)
  await n2.sh(`${mount} && systemctl restart raft-sidecar@orders`)
  await untilStatus(n2, /--begin-empty/)

  const files = await n2.sh(`ls ${backups}`)
  await n2.sh('raft-sidecar-install orders --begin-empty')
  assert.equal(await balanceOn(n1), 'none')
  assert.doesNotMatch(await n2.sh(`${backUp} && journalctl --unit raft-sidecar-backup@orders`), /began empty/)
  assert.equal(await n2.sh(`ls ${backups}/old-*`), files)
  await checkCopiedDirectory(world)
}

/** The copies lie where the service cannot read them, and a log file is missing. */
async function checkCopiedDirectory(world: World): Promise<void> {
  const [n1, n2] = world.machines
  const restore = (options = '') => n2.sh(`cd && raft-sidecar-install orders --restore copies ${options}`)
  const isPaused = async () => /mails/.test(await n2.sh('raft-sidecar resume'))
  const saveBalance = async (balance: string) => {
    const before = (await n2.sh(`ls ${backups}`)).split('\n')
    await n2.sh(`raft-sidecar set balance ${balance} && ${saveLog}`)
    return (await n2.sh(`ls ${backups}`)).split('\n').find((name) => !before.includes(name)) ?? assert.fail(balance)
  }
  await n2.sh(`raft-sidecar enqueue mails hello && ${backUp}`)
  await saveBalance('first')
  const missing = await saveBalance('second')
  await saveBalance('third')
  await n2.sh(`cd && install -d -m 700 copies && cp ${backups}/*.* copies && mv copies/${missing} .`)

  const files = () => n2.sh(`ls ${data}`)
  const before = await files()
  let advice = ''
  await world.unchanged(() =>
    assert.rejects(restore(), ({ code, stderr }: { readonly code: number; readonly stderr: string }) => {
      advice = /--until \d+/.exec(stderr)?.[0] ?? assert.fail(stderr)
      return code === 65
    }),
  )
  assert.equal(await files(), before)

  await n1.sh('raft-sidecar-install orders --hold && raft-sidecar-install orders --rejoin')
  await restore(advice)
  await n1.sh('raft-sidecar-install orders --release')
  assert.deepEqual([await balanceOn(n1), await isPaused()], ['"first"', true])

  await n1.sh('raft-sidecar-install orders --hold && raft-sidecar-install orders --rejoin')
  await n2.sh(`cd && mv ${missing} copies`)
  await restore('--no-paused')
  await n1.sh('raft-sidecar-install orders --release')
  assert.deepEqual([await balanceOn(n1), await isPaused()], ['"third"', false])
}

/** The same day with the operator's command. Only n2 has saved the last write. */
export async function checkEmptyDisks(world: World): Promise<void> {
  const [n1, n2] = world.machines
  const loseData = () => Promise.all(world.members.map((machine) => reboot(machine, `rm -r ${data}`)))
  await world.step('Install', async () => {
    world.useOnly(n1, n2)
    await world.boot()
    await world.follow('Install')
    await n2.sh(`raft-sidecar set balance low && ${backUp} && raft-sidecar set balance high && ${saveLog}`)
  })
  await world.step('Restore the best backups', async () => {
    await loseData()
    await world.refuses('apply', /restore/)
    await world.refuses('apply --new', /--begin-empty/)
    await world.cluster('restore')
    assert.equal(await balanceOn(n1), '"high"')
  })
  await world.step('Begin empty on purpose', async () => {
    await loseData()
    await world.cluster('apply --new --begin-empty')
    assert.equal(await balanceOn(n1), 'none')
    await n2.sh(`ls ${backups}/old-*/*.snapshot`)
  })
}

/** One node, and the backup host. */
export async function checkCopies(world: World): Promise<void> {
  const [n1] = world.machines
  const host = await world.addBackupHost()
  const timer = () => n1.sh(`systemctl is-active ${minuteTimer} || true`)
  const copies = async () => (await host.sh('find /var/backups -path "*/orders/*" -type f')).split('\n')
  world.useOnly(n1)
  await world.boot()
  await world.follow('Install')
  await n1.sh(`raft-sidecar set balance low && ${backUp} && ls ${backups}/*.log`)
  assert.equal(await timer(), 'inactive')

  // The choice restarts no node, and outlasts an upgrade, a removal and a reboot.
  const pid = 'systemctl show -P MainPID raft-sidecar@orders'
  assert.equal(await n1.sh(pid), await n1.sh(`raft-sidecar-install orders --backup-log=every-minute >&2 && ${pid}`))
  assert.equal(await timer(), 'active')
  await n1.sh('systemctl stop raft-sidecar-backup@orders.timer')
  assert.equal(await timer(), 'inactive')
  await n1.sh('raft-sidecar-install orders && raft-sidecar-install --upgrade && raft-sidecar-install --uninstall')
  assert.equal(await n1.sh("systemctl list-units --no-legend 'raft-sidecar*'"), '')
  await n1.sh('raft-sidecar-install orders')
  await reboot(n1)
  assert.equal(await timer(), 'active')

  // A run without a node still copies, and the copy deletes only what is old.
  const folder = await host.sh('echo /var/backups/host-1-*/orders')
  await host.sh(`cd ${folder} && touch -d '2 days ago' 1-2.log && touch -d '2 hours ago' recent`)
  await n1.sh(`systemctl stop raft-sidecar@orders && ${saveLog} && ${saveLog} && systemctl start raft-sidecar@orders`)
  await host.sh(`cd ${folder} && test ! -e 1-2.log && rm recent`)

  assert.equal(await balanceOn(n1), '"low"')
  await n1.sh('raft-sidecar set balance high')
  const { commitIndex } = JSON.parse(await n1.sh('raft-sidecar status --json')) as { readonly commitIndex: number }
  const hasWrite = (path: string) => Number(/-(\d+)\.log$/.exec(path)?.[1]) >= commitIndex
  const lastRun = () => n1.sh(`systemctl show -P LastTriggerUSec ${minuteTimer}`)
  const earlier = await lastRun()
  await until('the next minute', async () => (await lastRun()) !== earlier)
  await until('the timer to copy the write', async () => (await copies()).some(hasWrite))
  await world.replace(n1)

  // The new machine has a folder of its own, so it leaves even very old copies of the lost one.
  await host.sh(`touch -d '1 year ago' ${folder}/*`)
  const before = await copies()
  await world.follow('Begin again on new machines', 1)
  assert.equal(await balanceOn(n1), '"high"')
  await n1.sh(backUp)
  assert.deepEqual(
    (await copies()).filter((path) => path.startsWith(folder)),
    before,
  )
  await untilStatus(n1, /every machine copies its backups/)

  // The folders of both machines are merged, and the later cluster is restored.
  await n1.sh(`raft-sidecar set balance higher && ${saveLog}`)
  const end = JSON.parse(await n1.sh('raft-sidecar status --json')) as { readonly commitIndex: number }
  await n1.sh(`raft-sidecar-install orders --restore --until ${end.commitIndex - 1} --dry-run`)
  await world.replace(n1)
  await world.follow('Begin again on new machines', 1)
  assert.equal(await balanceOn(n1), '"higher"')

  world.file.backupLog = 'every-minute'
  await world.cluster('apply')
  assert.equal(await timer(), 'active')
  await n1.sh(`raft-sidecar-install orders --backup-log=never && rm -f ${backups}/*.log`)
  assert.equal(await timer(), 'inactive')
  await n1.sh(`raft-sidecar-install --upgrade && ${backUp} && raft-sidecar set balance low && ${backUp}`)
  assert.doesNotMatch(await n1.sh(`ls ${backups}`), /\.log/)
}
