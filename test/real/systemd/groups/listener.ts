// The section "Connect a listener" of docs/operate/installing.md, with a listener that uses no library of ours.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { World } from '../world.ts'

/** It stores the bodies that have a valid signature, and refuses the others. */
const listener = `#!/opt/node
const { createHmac } = require('node:crypto')
const { appendFileSync, readFileSync } = require('node:fs')
const { text } = require('node:stream/consumers')
const [secret] = readFileSync(process.env.CREDENTIALS_DIRECTORY + '/APP_SECRET', 'utf8').trim().split(/\\s+/)
const key = Buffer.from(secret.replace('whsec_', ''), 'base64')
require('node:http').createServer(async (request, response) => {
  if (request.url === '/healthz') return response.end()
  const { 'webhook-id': id, 'webhook-timestamp': time, 'webhook-signature': signatures = '' } = request.headers
  const body = await text(request)
  const expected = createHmac('sha256', key).update([id, time, body].join('.')).digest('base64')
  if (signatures.split(' ').includes('v1,' + expected)) appendFileSync(process.env.STATE_DIRECTORY + '/bodies', body)
  else response.statusCode = 401
  response.end()
}).listen(8080, '127.0.0.1')
`

export async function checkSignedListener(world: World): Promise<void> {
  await world.step('Install', async () => {
    await world.boot()
    for (const machine of world.members) await machine.write('/usr/local/bin/orders', listener)
    world.edit('Connect a listener')
    await world.follow('Install')
    await world.startApplications()
    await checkDelivered(world, 'user/42')
  })
  await world.step('Rotate the secret of the signatures', async () => {
    const old = await world.cluster('secret APP_SECRET')
    await world.follow("Rotate the application's secret")
    await checkDelivered(world, 'user/43')
    await world.restartApplications()
    await world.follow("Rotate the application's secret", 1)
    await checkDelivered(world, 'user/44')
    const secret = await world.cluster('secret APP_SECRET')
    assert.notEqual(secret, old)
    for (const kept of await world.each('cat /etc/raft-sidecar/orders.app-secret')) assert.equal(kept, secret.trim())
  })
}

async function checkDelivered({ members, machines: [n1] }: World, key: string): Promise<void> {
  await n1.sh(`raft-sidecar status --wait && raft-sidecar propose '{"drop":"${key}"}'`)
  for (const machine of members) {
    await until(`the listener of ${machine.name} to accept the command`, async () =>
      (await machine.sh('cat /var/lib/orders/bodies || true')).includes(`"command":{"drop":"${key}"}`),
    )
    await until(`${machine.name} to report no problem`, async () =>
      (await machine.sh('raft-sidecar status || true')).includes('All is well'),
    )
  }
}
