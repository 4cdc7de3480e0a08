// The section "Connect a listener" of docs/operate/installing.md, with a listener that uses no library of ours.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from './machine.ts'
import type { PackageCheck } from './packages.ts'
import { readRunbooks } from './runbooks.ts'

/** It stores the bodies that have a valid signature, and refuses the others. */
const listener = `#!/opt/node
const { createHmac } = require('node:crypto')
const { appendFileSync, readFileSync } = require('node:fs')
const { text } = require('node:stream/consumers')
const secret = readFileSync(process.env.CREDENTIALS_DIRECTORY + '/APP_SECRET', 'utf8').trim()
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

export const checkSignedListener: PackageCheck = async (operator, machines) => {
  for (const machine of machines) {
    await machine.sh(`cat >/usr/local/bin/orders <<'END'\n${listener}END`)
    await machine.sh('systemctl enable --no-block --now application@orders')
  }
  const [install = ''] = readRunbooks().blocks.get('Install') ?? []
  const steps = [
    quotedFrom('settings="$settings \'APP_WEBHOOK_URL='),
    quotedFrom('echo "whsec_'),
    'copy app.secret',
    `settings="$settings ${quotedFrom('APP_SECRET_FILE=')}"`,
  ]
  await operator.paste([...steps, install].join('\n'))
  await (machines[0] as Machine).sh(`raft-sidecar propose '{"drop":"user/42"}'`)
  for (const machine of machines) {
    await until(`the listener of ${machine.name} to accept the command`, async () =>
      (await machine.sh('cat /var/lib/orders/bodies || true')).includes('"command":{"drop":"user/42"}'),
    )
    await until(`${machine.name} to report no problem`, async () =>
      (await machine.sh('raft-sidecar status || true')).includes('All is well'),
    )
  }
}

/** The code within a sentence of the page that begins like this. */
function quotedFrom(start: string): string {
  const page = readFileSync(new URL('../../../../docs/operate/installing.md', import.meta.url), 'utf8')
  return page.split('`').find((part) => part.startsWith(start)) ?? assert.fail(`The page does not quote ${start}`)
}
