import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { test } from 'node:test'
import { Network } from '../../../scripts/harness/network.ts'
import { freePorts } from '../../../scripts/harness/ports.ts'
import { until } from '../../../scripts/harness/until.ts'

test('the network of the tests can cut off a node whose process has ended', () => {
  const { pid } = spawnSync('true')
  assert.doesNotThrow(() => new Network().cut({ pid, port: 1, kind: 'isolated' }))
})

test('a cut holds back what the node sends until it heals, also after the node has ended', async (t) => {
  const [relayPort = 0, peerPort = 0] = await freePorts(2)
  const heard: string[] = []
  const peer = createServer((socket) => socket.on('data', (bytes) => heard.push(String(bytes)))).listen(
    peerPort,
    '127.0.0.1',
  )
  const network = new Network()
  await network.relay(relayPort, peerPort)
  const program = `process.stdin.pipe(require('node:net').connect(${relayPort}, '127.0.0.1')).on('finish', process.exit)`
  const node = spawn(process.execPath, ['-e', program])
  t.after(() => {
    node.kill()
    network.close()
    peer.close()
  })
  const sendFromOtherNode = async (text: string) => {
    connect(relayPort, '127.0.0.1').end(text)
    await until(`the peer to hear "${text}"`, () => heard.includes(text))
  }

  node.stdin.write('before')
  await until('the peer to hear the node', () => heard.includes('before'))
  network.cut({ pid: Number(node.pid), port: 1, kind: 'isolated' })
  await sendFromOtherNode('first')
  node.stdin.end('held')
  await once(node, 'exit')
  await sendFromOtherNode('second')
  assert.deepEqual(heard, ['before', 'first', 'second'])
  network.heal()
  await until('the held bytes', () => heard.includes('held'))
})
