// A scene of host-names.test.ts. A handshake with the only working address takes longer than Node.js allows.

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { connected, members, withBench } from '../../../../tools/peers/peer-kit.ts'
import { callers, serve } from './callers.ts'
import { startNameServer } from './name-server.ts'

const [own, distant, silent, unreachable] = ['10.9.0.1', '10.9.0.2', '10.9.0.3', '10.8.0.1']

/** Returns each packet for `distant` after 300 ms, with its addresses exchanged. So that is this machine, far away. */
const mirror = `import fcntl, os, socket, struct, threading
link = os.open('/dev/net/tun', os.O_RDWR)
fcntl.ioctl(link, 0x400454ca, struct.pack('16sH', b'far', 0x1001))
print('ready', flush=True)
while True:
    p = os.read(link, 65536)
    if p[16:20] == socket.inet_aton('${distant}'):
        threading.Timer(0.3, os.write, (link, p[:12] + p[16:20] + p[12:16] + p[20:])).start()`

const { names } = await startNameServer()
await once(spawn('python3', ['-c', mirror], { stdio: ['ignore', 'pipe', 'inherit'] }).stdout, 'data')
execFileSync('sh', ['-ec', `ip link set far up; ip address add ${own}/24 dev far`])

const waiting = { type: 'waiting', name: 'b', incarnation: 'b', membersDigest: '0', unixMs: 0, freeBytes: 0 } as const

const cases = {
  'the second address has no route': [distant, unreachable],
  'the second address is silent': [distant, silent],
  'the first address is silent': [silent, distant],
}

describe('a distant host', { concurrency: true }, () => {
  for (const [at, [fault, addresses]] of Object.entries(cases).entries()) {
    const name = `host${at}.test`
    names.set(name, addresses)

    for (const [caller, connect] of Object.entries(callers))
      it(`gets the first request of the ${caller} once, when ${fault}`, { timeout: 60_000 }, async (t) => {
        const { port, bodies } = await serve(t)
        assert.equal(await connect(t, `http://${name}:${port}`)('first'), own)
        assert.deepEqual(bodies, ['first'])
      })

    it(`is visited and dialled by its peer, when ${fault}`, () =>
      withBench(async (bench) => {
        const a = await bench.node('a')
        const b = await bench.node('b', { listen: { host: own, port: 0 }, answer: async () => waiting })
        const address = `${name}:${b.transport.port}`
        assert.equal((await a.transport.visit(address, false)).type, 'waiting')
        for (const { transport } of [a, b]) transport.setMembers(members({ a: '127.0.0.1:1', b: address }))
        await until('a connects', () => connected(a, 'b'))
      }))
  }
})
