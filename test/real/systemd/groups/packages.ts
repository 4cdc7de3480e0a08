// The ways to install raft-sidecar, and what an upgrade and a removal of the deb must leave alone.

import assert from 'node:assert/strict'
import { totalmem } from 'node:os'
import { floorRelease, isTooOld } from '../../../../src/cli/cluster/floor.ts'
import { version } from '../../../../src/common/package.ts'
import { installLibatomic, removeLibatomic } from '../machines/image.ts'
import type { Machine } from '../machines/machine.ts'
import { archive, deb, npmPackage } from '../machines/releases.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { runAnsibleTask } from './installer.ts'

/** Makes NAME.deb, which differs from the installed deb in its version, its dashboard, and the names of its bundles. */
export function relabelDeb(name: string, release: string): string {
  // Otherwise the command line of an older release would refuse the status of its own node.
  const floor = isTooOld(release) ? release : floorRelease
  return `dpkg-deb --raw-extract ${deb} ${name} &&
  sed -i 's/^Version: .*/Version: ${release}/' ${name}/DEBIAN/control &&
  (cd ${name}/usr/lib/raft-sidecar && sed -i 's/"version": ".*"/"version": "${release}"/' package.json &&
    echo '<!-- ${name} -->' >>dist/dashboard.html && cd dist &&
    sed -i 's/^var floorRelease = .*/var floorRelease = "${floor}";/' *.js &&
    sed -i -E 's#"\\./([a-z-]+-[A-Z0-9]{8}\\.js)"#"./${name}-\\1"#g' *.js &&
    for file in *-*.js; do mv $file ${name}-$file; done) &&
  (cd ${name} && find usr -type f -exec md5sum {} + >DEBIAN/md5sums) &&
  dpkg-deb -Zgzip -z1 --build ${name} ${name}.deb`
}

/** Installs the Node.js and the npm of the test's own machine. */
export async function addNpm(machine: Machine, prefix: string): Promise<void> {
  await machine.sh(`cp /opt/node ${prefix}/bin/node && ln -sf /opt/npm/bin/npm-cli.js ${prefix}/bin/npm`)
}

/** The service and its backups need nothing on the PATH. The same commands upgrade the service. */
export async function checkArchive(world: World): Promise<void> {
  const [n1] = world.machines
  await n1.boot()
  await n1.receive(world.pathOf(archive))
  const unpack = `cd && set -e\n${commandsOf('The archive')}`
  await n1.sh(unpack)
  await n1.sh(removeLibatomic)
  for (const command of ['raft-sidecar secret', 'raft-sidecar-install orders MEMBERS=host-1=host-1:4000'])
    await assert.rejects(n1.sh(command), { stderr: /^.* without libatomic\.so\.1\. Install the package .*\n$/ })
  await n1.sh(`test ! -e /etc/raft-sidecar && ${installLibatomic}`)
  await n1.sh(
    'raft-sidecar secret | raft-sidecar-install orders PEER_SECRET_FILE=- API_TOKEN_FILE= MEMBERS=host-1=host-1:4000',
  )
  await n1.sh('raft-sidecar status --wait && raft-sidecar set greeting hello')

  await n1.sh('raft-sidecar-install orders MAX_STORE_BYTES=3GiB')
  const commandLine = await n1.sh('cat /proc/$(systemctl show --value -p MainPID raft-sidecar@orders)/cmdline')
  const trace = (option: string) => n1.sh(`sh -x /usr/local/bin/raft-sidecar restore ${option} --help 2>&1`)
  for (const text of [commandLine, await trace('--instance orders'), await trace('--instance=orders')])
    if (totalmem() > 8 * 2 ** 30) assert.match(text, /node.--max-old-space-size=6240/)

  const next = 'raft-sidecar-99.0.0-linux-amd64'
  await n1.sh(`cd && cp -a /opt/raft-sidecar-* ${next} && tar -cf ${next}.tar.gz ${next}`)
  await n1.sh(unpack.replaceAll(version, '99.0.0'))
  assert.match(await n1.sh('raft-sidecar-install --upgrade 2>&1'), /now use release .* in \/opt\/raft-sidecar-99/)
  await n1.sh(`rm -r /opt/raft-sidecar-${version}-* /usr/local/bin/raft-sidecar`)
  await n1.sh(`printf '#!/bin/sh\\necho No route >&2; exit 9\\n' | install /dev/stdin /etc/raft-sidecar/after-backup`)
  await assert.rejects(n1.sh('systemctl start raft-sidecar-backup@orders'))
  const why = () => n1.sh('/opt/raft-sidecar-*/bin/raft-sidecar why || true')
  assert.match(await why(), /No\s+route\s+\(after-backup\s+has\s+failed/)
  await n1.sh('install /bin/true /etc/raft-sidecar/after-backup && systemctl start raft-sidecar-backup-log@orders')
  assert.doesNotMatch(await why(), /has\s+failed/)
}

/** The machine is n6, and has Debian's own Node.js. */
export async function checkNpm(world: World): Promise<void> {
  const n6 = world.machines[5]
  const install = `npm install --global --engine-strict /root/${npmPackage}`
  world.members = [n6]
  await n6.boot()
  await n6.receive(world.pathOf(npmPackage), world.pathOf(deb))
  await n6.sh('ln -sf /opt/npm/bin/npm-cli.js /usr/local/bin/npm')
  // The Node.js of Debian 12 and 13 is too old. That of Debian 11 cannot even run npm.
  if (/^v(18|20)\./.test(await n6.sh('node --version'))) await assert.rejects(n6.sh(install), /Unsupported engine/)
  await addNpm(n6, '/usr/local')
  await n6.sh(install)
  await runAnsibleTask(world)
  // The services do not run from the deb, so they do not end with it.
  await checkUndisturbed(n6, () => n6.sh(`dpkg -i /root/${deb} && dpkg --purge raft-sidecar`))
}

/** The same process serves the same dashboard after the change. */
export async function checkUndisturbed(machine: Machine, change: () => Promise<unknown>): Promise<void> {
  const observe = async () => [
    await machine.sh('systemctl show --property MainPID,ActiveState raft-sidecar@orders'),
    await (await fetch(`http://${machine.address}:4002/`)).text(),
  ]
  const before = await observe()
  await change()
  assert.ok((await observe()).join() === before.join(), `the node of ${machine.name} has changed`)
  await machine.sh('raft-sidecar status --instance orders --wait')
}

export async function checkRemoved(machine: Machine): Promise<void> {
  const dropIn = '/etc/systemd/system/raft-sidecar@orders.service.d/override.conf'
  await machine.sh(`echo '[Service]' >${dropIn}`)
  const settings = () => machine.sh(`find /etc/raft-sidecar $(dirname ${dropIn}) -type f -exec sha256sum {} + | sort`)
  const before = await settings()
  await machine.sh(commandsOf('Remove'))
  await machine.sh('dpkg --purge raft-sidecar')
  assert.equal(await settings(), before)
  assert.match(await machine.sh('ls /var/lib/private/raft-sidecar/orders'), /\.segment/)
  const left = "ls -d /usr/*/raft-sidecar* /etc/systemd/system/raft-sidecar*@.*; pgrep -f '[m]ain.js run' || true"
  assert.equal(await machine.sh(left), '')
}
