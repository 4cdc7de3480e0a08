// The planted bugs of freed buffers, and of delivery from memory. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const freed = 'test/alone/delivery/slow/freed-bodies.test.ts'
const fromMemory = 'test/sim/slow/delivery-from-memory.test.ts'
const client = 'server/delivery/http/hook-client.ts'

export const largeCommandBugs: readonly PlantedBug[] = [
  {
    ...bug('large command: freed while the socket sends it', client, ' && this.#http1Socket.writableLength === 0', ''),
    directed: `${freed}: a body stays when`,
  },
  {
    ...bug('large command: freed while HTTP/2 sends it', client, "socket.alpnProtocol === 'h2'", 'false'),
    directed: `${freed}: a body stays when`,
  },
  {
    ...bug('large command: shared memory is freed', 'server/base/free.ts', ' && length === buffer.byteLength', ''),
    directed: `${freed}: free empties a large buffer`,
  },
  {
    ...bug(
      'large command: delivered from the disk',
      'server/raft/log.ts',
      'Math.min(sentIndex, delivered)',
      'sentIndex',
    ),
    directed: `${fromMemory}: a short delay causes no read`,
  },
  {
    ...bug(
      'large command: kept in memory for a listener that is down',
      'server/node/wiring/loop.ts',
      'listener?.blocked === null',
      'listener',
    ),
    directed: `${fromMemory}: no command waits in memory`,
  },
]
