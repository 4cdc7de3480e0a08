// Node b in a separate process. With `stay`, the test kills it. With `close`, it must exit after its transport has
// closed.

import { TcpTransport } from '../../../../src/server/peers/transport.ts'
import { decodeRecords } from '../../../../src/server/storage/log/record.ts'
import { identity, members, numbered, sharedSecret, standing } from '../../../tools/peers/peer-kit.ts'

const [mode, peerAddress = ''] = process.argv.slice(2)

const transport = new TcpTransport({
  ...identity('b'),
  peerAddress: null,
  answer: () => Promise.reject(new Error('No introduction was expected')),
  listen: { host: '127.0.0.1', port: 0 },
  decodeRecords,
  security: sharedSecret,
  logger: { info: () => {}, warn: () => {} },
  random: () => 0.1,
})

await transport.start({
  standing: () => standing('b'),
  configurations: () => ({ committedIndex: 0, ownIndex: 0 }),
  removed: () => {},
  departed: () => {},
  testimony: () => undefined,
  testified: () => null,
  refusedForFork: () => {},
  greeted: async () => null,
  accusedOfLostData: () => {},
  received: () => {},
  peerUp: () => {
    transport.send(numbered(1, 'b', 'a'))
    if (mode === 'close') void transport.close()
  },
  peerDown: () => {},
  called: () => {},
})
// Nothing listens on port 1, so the transport always has a pending dial to c.
transport.setMembers(members({ a: peerAddress, b: `127.0.0.1:${transport.port}`, c: '127.0.0.1:1' }))
console.log(`127.0.0.1:${transport.port}`)
