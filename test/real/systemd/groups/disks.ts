// A node never starts without its data disk. It is the only member, so it would found an empty cluster immediately.
// Bind mounts of directories in /srv stand in for the disks.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { World } from '../world.ts'

const data = '/var/lib/private/raft-sidecar'
const backups = '/var/lib/raft-sidecar-backups'
const service = 'raft-sidecar@orders'
const dropIn = `/etc/systemd/system/${service}.service.d/raft-sidecar-disks.conf`

/** A mount waits for this unit as for its device. The unit ends with the exit code that is written to /run/device. */
const device = `[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'until test -s /run/device; do sleep 0.1; done; grep -q 0 /run/device'`

export async function checkDisks(world: World): Promise<void> {
  const [machine] = world.machines
  const sh = (command: string) => machine.sh(command)
  const hasKey = async () =>
    assert.equal(await sh('raft-sidecar status --wait >/dev/null && raft-sidecar get balance'), '"high"')
  const hasNotStarted = async () => assert.equal(await sh(`systemctl show -P ExecMainPID ${service}`), '0')
  const isWaiting = async () => /start +waiting/.test(await sh(`systemctl list-jobs ${service}.service`))
  const list = (path: string, options: string) =>
    sh(`echo '/srv/data ${path} none bind,${options},x-systemd.requires=device.service' >/etc/fstab`)
  const reboot = async (isBooted?: string) => {
    await sh(`systemctl stop ${service}`)
    await machine.crash()
    await machine.boot(isBooted)
    await hasNotStarted()
  }
  const bootBeforeDisk = async (exitCode: 0 | 1) => {
    await reboot('systemctl is-active ssh && systemctl is-active network-online.target')
    assert.ok(await isWaiting())
    await sh(`echo ${exitCode} >/run/device`)
    await until('the wait to end', async () => !(await isWaiting()))
  }

  await machine.boot()
  await world.installDeb([machine])
  await sh(`cat >/etc/systemd/system/device.service <<'END'\n${device}\nEND`)
  await sh(`mkdir -p /srv/data /srv/new /srv/backups /mnt/disk ${data} ${backups} && chmod 700 /var/lib/private &&
    mount --bind /srv/data ${data} && mount --bind /srv/backups ${backups} &&
    raft-sidecar secret | raft-sidecar-install orders PEER_SECRET_FILE=- API_TOKENS_FILE= NODE_ID=${machine.name} MEMBERS=${machine.name}=${machine.address}:4000 &&
    raft-sidecar status --wait && raft-sidecar set balance high && systemctl start raft-sidecar-backup@orders`)

  // The disks are not in /etc/fstab, and an earlier release has made the installation.
  await sh(`rm ${dropIn} && raft-sidecar-install --upgrade`)
  await reboot()
  for (const form of ['', '--restore', '--rejoin'])
    await assert.rejects(sh(`raft-sidecar-install orders ${form}`), /no disk is mounted at/)
  assert.equal(await sh(`ls ${data}`), '')

  // The disk comes late, and then it fails.
  await list(data, 'nofail')
  await bootBeforeDisk(0)
  await hasKey()
  await assert.rejects(sh('systemctl start raft-sidecar-backup@orders'), /Assertion failed/)
  await bootBeforeDisk(1)
  await hasNotStarted()

  // A new disk gets the backup.
  await sh(`rm -r /srv/data && mv /srv/new /srv/data && echo 0 >/run/device && mount ${data} &&
    mount --bind /srv/backups ${backups} && raft-sidecar-install orders --restore`)
  await hasKey()

  // The disk moves, and a symlink leads to it.
  await list('/mnt/disk', '_netdev,nofail')
  await sh(`systemctl stop ${service} && umount ${data} && rmdir ${data} && ln -s /mnt/disk ${data} &&
    mount /mnt/disk && raft-sidecar-install orders`)
  await bootBeforeDisk(0)
  await hasKey()
}
