// What goes wrong when one machine gets services: each command stops with the cause, and one failed service does not
// disturb the others.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import { deb } from '../machines/releases.ts'
import type { World } from '../world.ts'

/**
 * Where a node of another user runs on the same data directory. It sees the kernel like the service, whose boot id is
 * another one in a container.
 */
const intruder = `systemd-run --quiet --unit intruder --property ProtectKernelTunables=yes --property EnvironmentFile=/etc/raft-sidecar/first.env \\
  --setenv DATA_DIR=/var/lib/private/raft-sidecar/first --setenv PEER_SECRET_FILE=/root/peer.secret $(command -v raft-sidecar) run`

export async function checkMistakes(world: World): Promise<void> {
  const machine = world.machines[4]
  // By default, a node is named after its host.
  const { hostName: name, address } = machine
  await machine.boot()
  await machine.receive(world.pathOf(deb))
  assert.match(
    await machine.sh(`apt install -y /root/${deb}`),
    /0 upgraded, 1 newly installed/,
    'apt installs no other package',
  )
  await machine.sh('raft-sidecar secret >/root/peer.secret && systemctl enable --no-block --now application@orders')
  const refuses = async (command: string, cause: RegExp) => await assert.rejects(machine.sh(command), cause)
  const show = async (service: string, property: string) =>
    await machine.sh(`systemctl show --value --property ${property} raft-sidecar@${service}`)
  const install = (service: string, port: number, apiPort: number) =>
    `raft-sidecar-install ${service} PEER_SECRET_FILE=/root/peer.secret API_TOKENS_FILE= MEMBERS=${name}=${address}:${port} API_LISTEN=127.0.0.1:${apiPort}`

  const withoutChoice = install('first', 5000, 5001).replace(' API_TOKENS_FILE=', '')
  await refuses(withoutChoice, /Cannot set up raft-sidecar@first without tokens.*raft-sidecar token root operator/)
  await machine.sh('test ! -e /etc/raft-sidecar && test ! -e /etc/systemd/system/raft-sidecar@.service')

  // This leaves the directories behind as the unit of release 0.6 does, which cannot start with systemd 247.
  const directories = '-p StateDirectory=raft-sidecar/first -p RuntimeDirectory=raft-sidecar/first'
  await machine.sh(`systemd-run --quiet --wait -p DynamicUser=yes -p UMask=0077 ${directories} true`)
  await refuses(`: >empty && ${install('first', 5000, 5001)} PEER_SECRET_FILE=empty`, /PEER_SECRET: the file is empty/)
  await refuses(`${install('first', 5000, 5001)} DATA_DIR=/data`, /cannot write to DATA_DIR=\/data/)
  await refuses(withoutChoice, /Cannot set up raft-sidecar@first without tokens/)
  await machine.sh('cp -r /usr/lib/raft-sidecar /root/copy')
  await refuses('/root/copy/scripts/install.sh first', /Services cannot run \/root\/copy/)
  await machine.sh(`${install('first', 5000, 5001)} && raft-sidecar status --instance first --wait`)

  await refuses("printf '\\r\\n' | raft-sidecar-install first PEER_SECRET_FILE=-", /does not hold such a value/)
  await refuses('raft-sidecar-install first --hold --help', /Give nothing after --hold/)
  await machine.sh('cmp /root/peer.secret /etc/raft-sidecar/first.secret')
  await machine.sh("NODE_OPTIONS='--require /missing.js' raft-sidecar-install first")
  // This is how needrestart reads its settings, and looks a service up.
  const lookUp = `do "/etc/needrestart/conf.d/raft-sidecar.conf"; $o = $nrconf{override_rc};
    print map { $$o{$_} } grep { q(raft-sidecar@first.service) =~ /$_/ } keys %$o`
  assert.equal(await machine.sh(`perl -e '${lookUp}'`), '0')

  const startedMs = performance.now()
  await refuses(install('second', 5000, 5003), /Cannot listen on 10\.0\.0\.5:5000 .* already in use/)
  await until('systemd to start the second service again', async () => Number(await show('second', 'NRestarts')) >= 2)
  assert.ok(performance.now() - startedMs > 10_000, 'a port in use delays the next start')
  // With the port of the first service, it could take its place during the upgrade.
  await refuses('raft-sidecar-install second PEER_LISTEN=10.9.9.9:5002', /Cannot listen on 10\.9\.9\.9:5002/)
  await refuses(install('third', 5004, 5005).replace(name, 'other'), /does not name this node/)
  const pid = await show('first', 'MainPID')
  await machine.sh('raft-sidecar-install --upgrade')
  assert.notEqual(await show('first', 'MainPID'), pid, 'failed services do not hold back the upgrade')
  // The application of a service that is not installed yet would start with a placeholder, and keep it.
  await machine.sh('test ! -e /etc/raft-sidecar/orders.application-token')

  await machine.sh(`systemctl stop raft-sidecar@first && ${intruder}`)
  await machine.sh('raft-sidecar status --instance first --wait')
  await machine.sh('systemctl start raft-sidecar@first || true')
  assert.equal(await show('first', 'ExecMainStatus'), '75', 'the service sees that another process holds the directory')
  await machine.sh('systemctl stop intruder')
  await checkLockouts(machine)

  const restarts = '--property Restart=always --property RestartSec=100ms --property StartLimitIntervalSec=0'
  await machine.sh(`systemd-run --quiet --unit crashing ${restarts} --property Wants=raft-sidecar@first.service false`)
  await machine.sh('raft-sidecar-install --uninstall')
  const left = "systemctl list-units --no-legend 'raft-sidecar*'; pgrep -f '[m]ain.js run' || true"
  assert.equal(await machine.sh(left), '')
  await machine.sh('systemctl stop crashing || true')

  assert.match(await machine.sh('raft-sidecar-install --upgrade 2>&1'), /raft-sidecar@first is not running/)
  await machine.sh('systemctl start raft-sidecar@first')
  await refuses('API_TOKEN=0123456789abcdef raft-sidecar whoami --api 127.0.0.1:5001', /does not know the token/)
  for (const _ of ['first time', 'again']) await machine.sh('raft-sidecar-install --uninstall')
}

/** The service `first` has no tokens. Its application starts, and then the node gets tokens in each possible way. */
async function checkLockouts(machine: Machine): Promise<void> {
  const install = (settings: string) => machine.sh(`cd && raft-sidecar-install ${settings}`)
  const restart = () => machine.sh('systemctl restart application@first && raft-sidecar status --instance first --wait')
  const whoami = () =>
    machine.sh('raft-sidecar whoami --instance first --token-file /run/credentials/application@first.service/API_TOKEN')
  await machine.sh(`cd && printf '#!/bin/sh\\nexec sleep infinity\\n' >program && install program /usr/local/bin/first &&
    raft-sidecar token root operator >first.tokens && raft-sidecar token application application >>first.tokens &&
    raft-sidecar token single operator | cut -d ' ' -f 3 >single.token`)
  await restart()

  await machine.sh('systemctl stop raft-sidecar@first')
  await assert.rejects(install('first API_TOKENS_FILE=first.tokens'), /lacks the token that application@first/)

  await machine.sh('systemctl start raft-sidecar@first')
  await assert.rejects(install('first API_TOKEN_FILE=single.token'), /Run: systemctl restart application@first/)
  await install('--hand-over first first.tokens')
  await restart()
  assert.equal(await whoami(), 'API_TOKEN operator')

  await install('first API_TOKENS_FILE=first.tokens')
  await restart()
  assert.equal(await whoami(), 'application application')
  await machine.sh('systemctl stop application@first')
}
