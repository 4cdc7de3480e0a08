// The ways to install raft-sidecar, and what an upgrade and a removal of the deb must leave alone.

import assert from 'node:assert/strict'
import { totalmem } from 'node:os'
import { version } from '../../../../src/common/package.ts'
import type { Machine } from './machine.ts'
import type { Operator } from './operator.ts'
import { readBlock, readRunbooks } from './runbooks.ts'

/** Gets machines that are empty. */
export type PackageCheck = (operator: Operator, machines: readonly Machine[]) => Promise<void>

/** Makes a deb that differs from the installed one in its version, its dashboard, and the names of its bundles. */
export const nextRelease = `dpkg-deb --raw-extract $package next && rm next/DEBIAN/md5sums &&
  sed -i 's/^Version: .*/Version: 99.0.0/' next/DEBIAN/control &&
  (cd next/usr/lib/raft-sidecar && sed -i 's/"version": ".*"/"version": "99.0.0"/' package.json &&
    echo '<!-- next -->' >>dist/dashboard.html && cd dist &&
    sed -i -E 's#"\\./([a-z-]+-[A-Z0-9]{8}\\.js)"#"./next-\\1"#g' *.js &&
    for file in *-*.js; do mv $file next-$file; done) &&
  dpkg-deb -Znone --build next next.deb`

/** Changes a runbook as docs/operate/installing.md says. */
export function withNpm(runbook: string): string {
  const changed = runbook
    .replace('dpkg -i $package', 'npm install --global --engine-strict ./$package')
    .replace('/usr/bin/', '')
  return `package=raft-sidecar-${version}.tgz\n${changed}`
}

/** Installs the Node.js and the npm of the test's own machine. */
export async function addNpm(machine: Machine, prefix: string): Promise<void> {
  await machine.sh(`cp /opt/node ${prefix}/bin/node && ln -sf /opt/npm/bin/npm-cli.js ${prefix}/bin/npm`)
}

export const checkFiveCommands: PackageCheck = async (operator, machines) => {
  const commands = readBlock('operate/installing.md', 'Three machines in five commands')
  assert.equal(commands.trim().split('\n').length, 5)
  for (const machine of machines) assert.equal(await machine.sh('command -v node nodejs npm || true'), '')
  const startedMs = performance.now()
  const output = await operator.paste(commands)
  console.log(`The five commands took ${Math.round((performance.now() - startedMs) / 1000)} s.`)
  assert.equal(output.match(/0 upgraded, 1 newly installed/g)?.length, 3, 'apt installs no other package')
  assert.match(output, /Cluster orders accepts writes/)
  for (const machine of machines) await machine.sh('raft-sidecar status --wait && raft-sidecar set greeting hello')
}

/** The service and its backups need nothing on the PATH. The same commands upgrade the service. */
export const checkArchive: PackageCheck = async (operator, machines) => {
  const [n1] = machines as [Machine]
  await operator.paste('machines=n1; copy *.tar.gz')
  const unpack = `cd && set -e\n${readBlock('operate/installing.md', 'The archive')}`
  await n1.sh(unpack)
  await n1.sh('raft-sidecar secret | raft-sidecar-install orders PEER_SECRET_FILE=- MEMBERS=n1=n1:4000')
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
  await n1.sh('install /bin/false /etc/raft-sidecar/after-backup')
  await assert.rejects(n1.sh('systemctl start raft-sidecar-backup@orders'))
  assert.match(await n1.sh('/opt/raft-sidecar-*/bin/raft-sidecar why || true'), /after-backup has failed/)
}

/** The machine is n6, and has Debian's own Node.js. */
export const checkNpm: PackageCheck = async (operator, machines) => {
  const [n6] = machines as [Machine]
  const [install = ''] = readRunbooks().blocks.get('Install') ?? []
  const alone = `machines=n6 members=n6=10.0.0.6:4000\n${withNpm(install).replaceAll('root@n1', 'root@n6')}`
  await n6.sh('ln -sf /opt/npm/bin/npm-cli.js /usr/local/bin/npm')
  // The Node.js of Debian 12 is too old. The runbook ends before it changes anything.
  if ((await n6.sh('node --version')).startsWith('v18.')) {
    await assert.rejects(operator.paste(alone), /Unsupported engine/)
    await operator.paste('test ! -e peer.secret')
  }
  await addNpm(n6, '/usr/local')
  await operator.paste(alone)
  // The services do not run from the deb, so they do not end with it.
  await checkUndisturbed(n6, () =>
    operator.paste('machines=n6; copy $package && each "dpkg -i $package && dpkg --purge raft-sidecar"'),
  )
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

export async function checkRemoved(machine: Machine, remove: () => Promise<unknown>): Promise<void> {
  const dropIn = '/etc/systemd/system/raft-sidecar@orders.service.d/override.conf'
  await machine.sh(`echo '[Service]' >${dropIn}`)
  const settings = () => machine.sh(`find /etc/raft-sidecar $(dirname ${dropIn}) -type f -exec sha256sum {} + | sort`)
  const before = await settings()
  await remove()
  await machine.sh('dpkg --purge raft-sidecar')
  assert.equal(await settings(), before)
  assert.match(await machine.sh('ls /var/lib/private/raft-sidecar/orders'), /\.segment/)
  const left = "ls -d /usr/*/raft-sidecar* /etc/systemd/system/raft-sidecar*@.*; pgrep -f '[m]ain.js run' || true"
  assert.equal(await machine.sh(left), '')
}
