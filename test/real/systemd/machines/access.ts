// What an ordinary user, root and Prometheus can do on a machine with tokens, and on one without.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from './machine.ts'

const asUser = 'cd / && setpriv --reuid=65534 --regid=65534 --clear-groups'

/** HAProxy sends requests only to the leader's application. Another one could be locked out until its node leads. */
export async function checkApplicationWrites({ name, address }: Machine): Promise<void> {
  const key = randomUUID()
  const request = { method: 'POST', headers: { 'idempotency-key': key }, body: JSON.stringify({ key, value: key }) }
  await until(`the application of ${name} to write`, async () => {
    const response = await fetch(`http://${address}:8080/writes`, request).catch(() => null)
    const text = await response?.text()
    assert.ok(response?.status !== 401, `the application of ${name} is locked out: ${text}`)
    return response?.ok
  })
}

export async function checkOpen(machine: Machine): Promise<void> {
  assert.equal(await machine.sh(`${asUser} raft-sidecar whoami`), 'anonymous operator')
}

export async function checkClosed(machine: Machine): Promise<void> {
  const commands = ['status --instance orders', 'get greeting', 'set greeting 1', 'snapshot /tmp/copy', 'remove n2']
  for (const command of commands)
    await assert.rejects(machine.sh(`${asUser} raft-sidecar ${command}`), /needs a token with the role/, command)
  const places = '/etc /home /run /root /tmp /var/tmp /var/lib/private /var/log'
  const search = `grep -rlsE --devices=skip 'token_[A-Za-z0-9_-]{43}' ${places} || true`
  assert.match(await machine.sh(search), /orders\.application-token/)
  assert.equal(await machine.sh(`${asUser} ${search}`), '', 'an ordinary user can read no token')
  assert.doesNotMatch(await machine.sh('journalctl --output cat'), /token_[\w-]{43}/)

  for (const option of ['', '--instance orders'])
    assert.equal(await machine.sh(`raft-sidecar whoami ${option}`), 'root operator')
  const service = 'systemd-run --quiet --pipe --wait --property DynamicUser=yes'
  const credential = '--property LoadCredential=API_TOKEN:/etc/raft-sidecar/orders.application-token'
  const whoami = '/usr/bin/raft-sidecar whoami --instance orders'
  assert.equal(await machine.sh(`${service} ${credential} ${whoami} </dev/null`), 'application application')
  await machine.sh('systemctl start raft-sidecar-backup@orders && ls /var/lib/raft-sidecar-backups/orders/*.snapshot')
  assert.equal((await fetch(`http://${machine.address}:4002/metrics`)).status, 200)
}
