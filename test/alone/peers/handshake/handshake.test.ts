import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { pack, unpack } from 'msgpackr'
import { until } from '../../../../scripts/harness/until.ts'
import { floorVersion, newestVersion } from '../../../../src/common/cluster-version.ts'
import type { Greeting } from '../../../../src/server/peers/handshake/greeting.ts'
import { encodeHello, encodeRefusal, type PeerIdentity } from '../../../../src/server/peers/handshake/handshake.ts'
import { describeVersions, spokenVersions } from '../../../../src/server/peers/handshake/protocol-version.ts'
import { type Frame, frame, frameBytes } from '../../../../src/server/peers/wire/frames.ts'
import { packHeader } from '../../../../src/server/peers/wire/header.ts'
import {
  type Bench,
  connected,
  HandPeer,
  hello,
  identity,
  members,
  numbered,
  numbers,
  sharedSecret,
  unprotected,
  withBench,
} from '../../../tools/peers/peer-kit.ts'

/**
 * A greeting of a later release that speaks these protocol versions. It has a field that this version does not know.
 */
function laterHello(newest: number, oldest: number): Frame {
  const testimony = { history: [], commitIndex: 0, term: 0, isLeader: false }
  const { header } = encodeHello(hello('b', 'a', { testimony }))
  const fields: unknown[] = unpack(header)
  return frame(pack([...fields.with(2, newest).with(3, oldest), 'a new field']))
}

/** A greeting with only the fields that every release sends, of a release that speaks the versions up to `newest`. */
function olderHello(newest: number): Frame {
  const identity = ['test', 'b', 'a', null, false, '01'] as const
  const standing = ['0011223344556677', 1, '8899aabbccddeeff', null, 1, 0] as const
  return frame(packHeader([0, 'raft-sidecar', newest, 5, ...identity, 'consensus', ...standing, '127.0.0.1:1', 0]))
}

const step = 'runs an older release, so stop all nodes, upgrade them, and start them'

const wrong: readonly (readonly [code: string, greeting: Frame])[] = [
  ['protocol-version', laterHello(100, 90)],
  ['older-release', olderHello(floorVersion - 1)],
  ['cluster', encodeHello(hello('b', 'a', { cluster: 'other' }))],
  ['own-id', encodeHello(hello('a', 'a'))],
  ['wrong-node', encodeHello(hello('b', 'c'))],
  ['not-a-member', encodeHello(hello('x', 'a'))],
  ['founding', encodeHello(hello('b', 'a', { foundingDigest: '02' }))],
]

const unanswerable = 'http'

async function listener(bench: Bench, overrides: Partial<PeerIdentity> = {}) {
  const a = await bench.node('a', overrides)
  a.transport.setMembers(members({ a: a.address, b: '127.0.0.1:1' }))
  return a
}

describe('callers', () => {
  for (const [code, greeting] of wrong) {
    for (const [means, security] of [
      ['with the secret receives the reason', sharedSecret],
      ['without a secret does not receive the reason', unprotected],
    ] as const) {
      // A caller that names the founding digest has been a member, and may learn that it was removed.
      const isTold = security === sharedSecret || code === 'not-a-member'
      test(`a caller ${means} when it is refused for ${code}, and the refusal is logged once`, () =>
        withBench(async (bench) => {
          const a = await listener(bench)
          for (let call = 0; call < 3; call++) {
            const peer = new HandPeer(await bench.dial(a.address))
            peer.say(greeting)
            await until('the connection is closed', () => peer.ended)
            assert.deepEqual(peer.greetings.map(refusalCode), [isTold ? code : 'refused'])
          }
          assert.equal(a.lines.filter((line) => line.startsWith('Refused') && line.includes(`(${code})`)).length, 1)
        }, security))
    }
  }

  test('a caller with another protocol version receives both versions, and what to do', () =>
    withBench(async (bench) => {
      const a = await listener(bench)
      const peer = new HandPeer(await bench.dial(a.address))
      peer.say(laterHello(100, 90))
      await until('the connection is closed', () => peer.ended)
      const [greeting] = peer.greetings
      assert.equal(
        greeting?.type === 'refused' && greeting.refusal.sentence,
        `it speaks protocols 90 to 100, this node speaks ${describeVersions(spokenVersions)}: this node ${step}`,
      )
    }))

  for (const newest of [5, floorVersion - 1])
    test(`a caller that speaks only up to version ${newest} is named with the step, in the log and in the status`, () =>
      withBench(async (bench) => {
        const a = await listener(bench)
        const peer = new HandPeer(await bench.dial(a.address))
        peer.say(olderHello(newest))
        await until('the connection is closed', () => peer.ended)
        assert.ok(a.lines.some((line) => line.endsWith(`b ${step}`)))
        assert.ok(a.transport.peers()[0]?.refusal?.endsWith(`b ${step}`))
      }, unprotected))

  test('a caller of a later release is accepted when it still speaks this protocol version', () =>
    withBench(async (bench) => {
      const a = await listener(bench)
      const peer = new HandPeer(await bench.dial(a.address))
      peer.say(laterHello(100, 5))
      await until('a answers', () => peer.greetings.length === 1)
      const [greeting] = peer.greetings
      assert.ok(greeting?.type === 'hello')
      assert.equal(greeting.version, newestVersion)
      assert.deepEqual(greeting.hello, hello('a', 'b', { peerAddress: a.address }))
    }))

  test('a refusal is logged again when its reason has changed', () =>
    withBench(async (bench) => {
      const a = await listener(bench)
      for (const own of [identity('b', { cluster: 'other' }), identity('b', { foundingDigest: '02' })]) {
        const peer = new HandPeer(await bench.dial(a.address))
        peer.hello(own, 'a')
        await until('the connection is closed', () => peer.ended)
      }
      assert.equal(a.lines.filter((line) => line.startsWith('Refused')).length, 2)
    }))

  test('a peer with two connections can use both, and is reported as lost when the last one closes', () =>
    withBench(async (bench) => {
      const a = await listener(bench)
      const peers: HandPeer[] = []
      for (let call = 0; call < 2; call++) {
        const peer = new HandPeer(await bench.dial(a.address))
        peer.hello(identity('b'), 'a')
        await until('the greeting is accepted', () => peer.greetings.length === 1)
        peers.push(peer)
      }
      const [older, newer] = peers
      newer?.say(readIndexRequest(2))
      await until('a message arrives on the newer connection', () => a.events.messages.length === 1)
      // The peer has found that the older connection works after all.
      newer?.socket.destroy()
      older?.say(readIndexRequest(3))
      await until('a message arrives on the older connection', () => a.events.messages.length === 2)
      assert.deepEqual(numbers(a.events.messages), [2, 3])
      // Each refused dial to port 1 is also reported as a loss, so only the losses from here on count.
      older?.socket.destroy()
      const before = a.events.downs.length
      await until('the loss of the last connection is reported', () => a.events.downs.length > before)
    }))

  test('the oldest connection is closed when a peer opens too many', () =>
    withBench(async (bench) => {
      const a = await listener(bench)
      const peers: HandPeer[] = []
      while (peers[0]?.ended !== true) {
        assert.ok(peers.length < 20, 'no connection was closed')
        const peer = new HandPeer(await bench.dial(a.address))
        peer.hello(identity('b'), 'a')
        peers.push(peer)
        await until('the greeting is accepted', () => peer.greetings.length === 1)
      }
      assert.equal(peers.at(-1)?.ended, false)
    }))

  test('a peer that is no longer a member is refused', () =>
    withBench(async (bench) => {
      const [a, b] = await bench.pair()
      a.transport.setMembers(members({ a: a.address }))
      await until('b is told', () => b.lines.some((line) => line.includes('(not-a-member)')))
      assert.equal(connected(b, 'a'), false)
      b.transport.send(numbered(1, 'b', 'a'))
      assert.deepEqual(a.events.messages, [])
    }))
})

// Each test waits for the long backoff after a refusal, so these tests run concurrently.
describe('answers', { concurrency: true }, () => {
  const answers: readonly (readonly [code: string, answer: Frame, line: RegExp])[] = [
    ['protocol-version', laterHello(100, 90), /^Refused the node that answers as b .*\(protocol-version\)/],
    [
      'cluster',
      encodeHello(hello('b', 'a', { cluster: 'other' })),
      /^Refused the node that answers as b .*\(cluster\)/,
    ],
    ['wrong-node', encodeHello(hello('c', 'a')), /^Refused the node that answers as b .*\(wrong-node\)/],
    ['founding', encodeHello(hello('b', 'a', { foundingDigest: '02' })), /\(founding\)/],
    [
      'not-a-member',
      encodeRefusal({ code: 'not-a-member', sentence: 'go away', committedIndex: 0 }),
      /^Connection refused by b .*\(not-a-member\), it says: go away/,
    ],
    ['a-later-reason', encodeRefusal({ code: 'a-later-reason', sentence: 'so' }), /\(a-later-reason\), it says: so/],
    [unanswerable, frame(packHeader([16, 1])), /is not a peer: the first frame is not a greeting/],
  ]
  for (const [code, answer, line] of answers) {
    test(`a refused connection (${code}) is logged once, and is dialled again after the long backoff`, () =>
      withBench(async (bench) => {
        // With this random value, the normal backoff would dial again immediately.
        const a = await bench.node('a', { foundingDigest: '01', random: () => 0 })
        const refusals = () => a.lines.filter((logged) => line.test(logged)).length
        // On a busy machine, earlier dials may time out before they are refused.
        let dialsAfterRefusal = 0
        const address = await bench.server((socket) => {
          if (refusals() > 0) dialsAfterRefusal++
          socket.on('data', () => socket.write(frameBytes(answer)))
        })
        a.transport.setMembers(members({ a: a.address, b: address }))
        await until('a dials again', () => dialsAfterRefusal === 1)
        assert.equal(refusals(), 1, a.lines.join('\n'))
        assert.deepEqual(a.events.ups, [])
        assert.equal(a.transport.peers()[0]?.connected, false)
      }))
  }
})

describe('refusals', () => {
  test('a peer that refuses the versions of this node is named with the step, also to a visitor', () =>
    withBench(async (bench) => {
      const a = await bench.node('a')
      const refusal = encodeRefusal({ code: 'protocol-version', sentence: 'run the same release on every node' })
      const address = await bench.server((socket) => socket.on('data', () => socket.write(frameBytes(refusal))))
      a.transport.setMembers(members({ a: a.address, b: address }))
      const sentence = `b at ${address} ${step}`
      await until('a logs the step', () => a.lines.includes(sentence))
      assert.equal(a.transport.peers()[0]?.refusal, sentence)
      await assert.rejects(a.transport.visit(address), { message: `${address}: it ${step}` })
    }))

  test('both ends of a refused connection log the reason in one line', () =>
    withBench(async (bench) => {
      const a = await bench.node('a')
      const b = await bench.node('b', { cluster: 'other' })
      a.transport.setMembers(members({ a: a.address, b: b.address }))
      await until('both log', () => a.lines.length > 0 && b.lines.length > 0)
      assert.match(
        a.lines.join('\n'),
        /^Connection refused by b at .* \(refused\), it says: the log of the refusing node/,
      )
      assert.match(b.lines.join('\n'), /^Refused a connection from a \(cluster\): it belongs to cluster 'test'/)
    }, unprotected))
})

describe('strangers', () => {
  const garbage: readonly (readonly [name: string, bytes: Uint8Array])[] = [
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')],
    ['a TLS hello', Uint8Array.of(0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01)],
    ['zeros', new Uint8Array(100)],
    ['a frame that is too large for a greeting', Uint8Array.of(0, 0, 0xff, 0xff, 0, 5)],
    ['a header that is not a msgpack array', frameBytes(frame(Uint8Array.of(0xc1, 1, 2)))],
    ['another protocol with the same framing', frameBytes(frame(packHeader([0, 'raft-other', 1])))],
    ['a message without a greeting', frameBytes(frame(packHeader([16, 1])))],
    ['a refusal without a call', frameBytes(encodeRefusal({ code: 'cluster', sentence: 'no' }))],
  ]
  for (const [name, bytes] of garbage) {
    test(`a stranger that sends ${name} is disconnected, and logged once`, () =>
      withBench(async (bench) => {
        const [a, b] = await bench.pair()
        for (let call = 0; call < 3; call++) {
          const socket = await bench.dial(a.address)
          let closed = false
          socket.on('close', () => {
            closed = true
          })
          socket.resume()
          socket.write(bytes)
          await until('its connection is closed', () => closed)
        }
        assert.equal(a.lines.filter((line) => line.startsWith('Closed a connection from 127.0.0.1')).length, 1)
        assert.ok(connected(a, 'b') && connected(b, 'a'))
        b.transport.send(numbered(1, 'b', 'a'))
        await until('members still exchange messages', () => a.events.messages.length === 1)
      }))
  }

  test('a stranger that sends nothing is disconnected after a time-out', () =>
    withBench(async (bench) => {
      const a = await bench.node('a', { rpcTimeoutMs: 1000 })
      const peer = new HandPeer(await bench.dial(a.address))
      await until('its connection is closed', () => peer.ended)
    }))

  test('at most 128 strangers stay connected, and members can still connect', () =>
    withBench(async (bench) => {
      const a = await bench.node('a')
      const strangers: HandPeer[] = []
      for (let i = 0; i < 134; i++) strangers.push(new HandPeer(await bench.dial(a.address, unprotected)))
      await until('the oldest are dropped', () => strangers.filter((stranger) => stranger.ended).length === 6)
      assert.ok(strangers.slice(0, 6).every((stranger) => stranger.ended))
      const b = await bench.node('b')
      a.transport.setMembers(members({ a: a.address, b: b.address }))
      b.transport.setMembers(members({ a: a.address, b: b.address }))
      await until('a member connects', () => connected(b, 'a'))
    }))
})

describe('members', () => {
  test('a member that sends garbage after its greeting is disconnected, and no message is received', () =>
    withBench(async (bench) => {
      const a = await listener(bench)
      const peer = new HandPeer(await bench.dial(a.address))
      peer.hello(identity('b'), 'a')
      await until('the greeting is accepted', () => peer.greetings.length === 1)
      peer.say(frame(packHeader([14, 5, 4, 9, 0, 0, 1]), [Buffer.alloc(50, 'x')]))
      peer.say(readIndexRequest(1))
      await until('its connection is closed', () => peer.ended)
      assert.deepEqual(a.events.messages, [])
      assert.equal(
        a.lines.filter((line) => line.startsWith('Closed a connection from b: AppendEntries has a bad')).length,
        1,
      )
    }))
})

function readIndexRequest(readId: number): Frame {
  return frame(packHeader([17, 1, readId]))
}

function refusalCode(greeting: Greeting): string {
  return greeting.type === 'refused' ? greeting.refusal.code : greeting.type
}
