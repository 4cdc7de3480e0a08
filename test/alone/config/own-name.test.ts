// The image listens at [::], so that address must also work where the kernel has no IPv6.

import assert from 'node:assert/strict'
import { Server } from 'node:net'
import { test } from 'node:test'
import { loadConfig } from '../../../src/server/config/config.ts'
import { withReachableListeners } from '../../../src/server/config/own-name.ts'
import { temporaryDirectory } from '../../tools/apps/temporary-directory.ts'

test('without IPv6 in the kernel, only a listener at [::] moves to 0.0.0.0', async (t) => {
  const node = { NODE_ID: 'n1', MEMBERS: 'n1=n1:4000', DATA_DIR: 'data', PEER_SECRET: `peer_${'A'.repeat(43)}` }
  const listeners = { PEER_LISTEN: '[::]:4000', API_LISTEN: '[::1]:4001', STATUS_LISTEN: '[::]:4002' }
  const config = loadConfig({ ...node, ...listeners }, await temporaryDirectory(t))
  t.mock.method(Server.prototype, 'listen', function (this: Server) {
    process.nextTick(() => this.emit('error', new Error('listen EAFNOSUPPORT')))
    return this
  })
  assert.deepEqual(await withReachableListeners(config), {
    ...config,
    peerListen: { host: '0.0.0.0', port: 4000 },
    statusListen: { host: '0.0.0.0', port: 4002 },
  })
})
