// Nodes without a cluster introduce themselves, and learn what the other nodes are.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { parseAddress } from '../../../../src/server/config/address.ts'
import { decodeGreeting } from '../../../../src/server/peers/handshake/greeting.ts'
import { versionFields } from '../../../../src/server/peers/handshake/protocol-version.ts'
import { answerTimeoutMs } from '../../../../src/server/peers/introductions/introducing.ts'
import {
  encodeAnswer,
  encodeIntroduction,
  type Introduction,
  type MemberNode,
  type NodeAnswer,
  type WaitingNode,
} from '../../../../src/server/peers/introductions/introduction.ts'
import { Reception } from '../../../../src/server/peers/introductions/reception.ts'
import { frame, ProtocolError } from '../../../../src/server/peers/wire/frames.ts'
import { packHeader, unpackHeader } from '../../../../src/server/peers/wire/header.ts'
import { decodeRecords } from '../../../../src/server/storage/log/record.ts'
import {
  type Bench,
  connected,
  HandPeer,
  hello,
  identity,
  members,
  sharedSecret,
  unprotected,
  withBench,
} from '../../../tools/peers/peer-kit.ts'

const introduction: Introduction = {
  cluster: 'test',
  name: 'b',
  incarnation: '00112233aabbccdd',
  peerAddress: '10.0.0.2:4000',
  wantsToJoin: true,
}

const waiting: WaitingNode = {
  type: 'waiting',
  name: 'a',
  incarnation: 'ffeeddccbbaa9988',
  membersDigest: '0123',
  unixMs: 1_700_000_000_000,
  freeBytes: 2 ** 40,
}

const member: MemberNode = {
  type: 'member',
  id: 'a',
  founding: {
    digest: '01',
    configuration: {
      members: [
        { id: 'a', peerAddress: '10.0.0.1:4000', role: 'voter' },
        { id: 'c', peerAddress: '[fd00::3]:4000', role: 'learner' },
      ],
    },
    founders: { a: 'ffeeddccbbaa9988' },
    after: { index: 1_000_000_000_000, term: 1_700_000_000 },
  },
  cluster: { voters: 3, configurationIndex: 41, hasQuorum: true, last: { index: 50, term: 6 } },
  joined: { id: 'b~00112233', index: 57 },
  refusal: null,
}

const emptyBody = new Uint8Array(0)

describe('an introduction', () => {
  test('is decoded to what was encoded, and so is its answer', () => {
    const asked = decodeGreeting(unpackHeader(encodeIntroduction(introduction).header), emptyBody)
    assert.deepEqual(asked, { type: 'introduction', introduction })
    const answers: readonly NodeAnswer[] = [
      waiting,
      { ...waiting, membersDigest: null },
      member,
      { ...member, joined: null, refusal: 'Another change is in progress.' },
      { ...member, founding: { ...member.founding, founders: {} } },
    ]
    for (const answer of answers)
      assert.deepEqual(decodeGreeting(unpackHeader(encodeAnswer(answer).header), emptyBody), { type: 'answer', answer })
  })

  test('is answered by a waiting node with the last field that the previous release reads', () => {
    const { name, incarnation, membersDigest, unixMs, freeBytes } = waiting
    const fields = [5, ...versionFields, 'waiting', name, incarnation, membersDigest, unixMs, freeBytes, true] as const
    assert.deepEqual(encodeAnswer(waiting).header, frame(packHeader(fields)).header)
  })

  const start = ['test', 'b', 'i'] as const
  const garbage: readonly (readonly [string, readonly (string | number | boolean | null)[]])[] = [
    ['an introduction without an address', [4, ...versionFields, ...start, null, true]],
    ['an introduction with an address without a port', [4, ...versionFields, ...start, '10.0.0.1', true]],
    ['an introduction that ends early', [4, ...versionFields, ...start, '10.0.0.1:4000']],
    ['an answer of an unknown type', [5, ...versionFields, 'other']],
    ['an answer with more members than any cluster', [5, ...versionFields, 'member', 'a', '01', null, null, null, 65]],
    ['an answer that lacks a member', [5, ...versionFields, 'member', 'a', '01', null, null, null, 1]],
    [
      'an answer with a member of an unknown role',
      [5, ...versionFields, 'member', 'a', '01', null, null, null, 1, 'a', 'h:1', 'king', null],
    ],
  ]
  for (const [name, fields] of garbage) {
    test(`is refused when it is ${name}`, () => {
      assert.throws(() => decodeGreeting(unpackHeader(packHeader(fields)), emptyBody), ProtocolError)
    })
  }
})

/** A node without a cluster, and what it has noticed. */
async function reception(security = sharedSecret, answer: () => Promise<NodeAnswer> = async () => waiting) {
  const visitors: string[] = []
  const lines: string[] = []
  const log = (_fields: object, sentence: string) => lines.push(sentence)
  const created = new Reception(
    {
      ...identity('a', { foundingDigest: '' }),
      peerAddress: null,
      answer,
      listen: { host: '127.0.0.1', port: 0 },
      decodeRecords,
      logger: { info: log, warn: log },
      security,
      random: () => 0.1,
    },
    (peerAddress) => visitors.push(peerAddress),
  )
  await created.listen()
  return { reception: created, address: `127.0.0.1:${created.port}`, visitors, lines }
}

describe('a node without a cluster', () => {
  for (const [means, security] of [
    ['with the secret', sharedSecret],
    ['on loopback without a secret', unprotected],
  ] as const) {
    test(`answers another node ${means}, and learns the address of a member that calls`, () =>
      withBench(async (bench) => {
        const a = await reception(security)
        const b = await reception(security)
        const address = parseAddress(a.address) ?? assert.fail()
        const { peerAddress: _own, ...draft } = introduction
        assert.deepEqual(await b.reception.introduce(address, draft), waiting)
        await assert.rejects(b.reception.introduce(address, { ...draft, cluster: 'other' }), /refuses this node/)

        const caller = await bench.node('m')
        caller.transport.setMembers(members({ m: caller.address, a: a.address }))
        await until('the member calls again soon', () => a.visitors.length > 1)
        assert.equal(a.visitors[0], caller.address)
        assert.equal(connected(caller, 'a'), false)
        assert.match(caller.transport.peers()[0]?.refusal ?? '', /has not found its cluster yet/)
        await Promise.all([a.reception.close(), b.reception.close()])
      }, security))
  }

  test('tells a caller without the secret nothing', () =>
    withBench(async (bench) => {
      const a = await reception()
      for (const greeting of [
        encodeIntroduction(introduction),
        encodeIntroduction({ ...introduction, cluster: 'x' }),
      ]) {
        const stranger = new HandPeer(await bench.dial(a.address))
        stranger.say(greeting)
        await until('the connection is closed', () => stranger.ended)
        assert.deepEqual(stranger.greetings, [])
      }
      await a.reception.close()
    }, unprotected))

  test('gives no answer after it has decided to start', () =>
    withBench(async () => {
      const a = await reception(sharedSecret, () => Promise.reject(new Error('it is about to start')))
      const b = await reception()
      const { peerAddress: _own, ...draft } = introduction
      await assert.rejects(b.reception.introduce(parseAddress(a.address) ?? assert.fail(), draft))
      await Promise.all([a.reception.close(), b.reception.close()])
    }))
})

/** Node a, which knows only itself through entry 5, and its address as a member. */
async function lagging(bench: Bench) {
  const a = await bench.node('a')
  a.events.known = { committedIndex: 5, ownIndex: 5 }
  a.transport.setMembers(members({ a: a.address }))
  return a
}

describe('a member with an old configuration', () => {
  test('connects to a caller that knows a newer configuration, until its own log says otherwise', () =>
    withBench(async (bench) => {
      const a = await lagging(bench)
      const leader = await bench.node('n')
      leader.events.known = { committedIndex: 9, ownIndex: 9 }
      leader.transport.setMembers(members({ a: a.address, n: leader.address }))
      await until('both ends connect', () => connected(leader, 'a') && connected(a, 'n'))

      a.events.known = { committedIndex: 12, ownIndex: 12 }
      a.transport.setMembers(members({ a: a.address }))
      assert.deepEqual(a.transport.peers(), [])
      await until('the other node learns that it was removed', () => leader.events.removers.length > 0)
      assert.deepEqual(leader.events.removers[0], 'a')
    }))

  test('keeps at most 16 such connections', () =>
    withBench(async (bench) => {
      const a = await lagging(bench)
      for (let i = 0; i < 20; i++) {
        const peer = new HandPeer(await bench.dial(a.address))
        peer.hello(identity(`x${i}`), 'a', { ownIndex: 2 ** 40 })
        await until('a answers', () => peer.greetings.length === 1)
      }
      assert.deepEqual(
        a.transport.peers().map(({ id }) => id),
        Array.from({ length: 16 }, (_, i) => `x${i + 4}`),
      )
    }))

  test('tells a caller that it was removed, when only an older configuration names the caller', () =>
    withBench(async (bench) => {
      const a = await lagging(bench)
      for (const [ownIndex, isRemoved] of [
        [4, true],
        [5, false],
      ] as const) {
        const b = await bench.node('b')
        b.events.known = { committedIndex: ownIndex, ownIndex }
        b.transport.setMembers(members({ a: a.address, b: b.address }))
        await until('b is refused', () => b.lines.some((line) => line.includes('(not-a-member)')))
        assert.equal(b.events.removers.length > 0, isRemoved)
        await b.transport.close()
      }
    }))
})

describe('a member with a new address', () => {
  test('is dialled where it announces itself, and the address is reported', () =>
    withBench(async (bench) => {
      const a = await bench.node('a')
      const b = await bench.node('b')
      // Nothing listens on port 1.
      a.transport.setMembers(members({ a: a.address, b: '127.0.0.1:1' }))
      b.transport.setMembers(members({ a: a.address, b: b.address }))
      await until('both ends connect', () => connected(a, 'b') && connected(b, 'a'))
      assert.equal(a.transport.peers()[0]?.address, b.address)
      const { downs } = a.events
      const before = downs.length
      a.transport.setMembers(members({ a: a.address, b: b.address }))
      assert.ok(connected(a, 'b'), 'the connection stays when the configuration has the new address')
      assert.equal(downs.length, before)
    }))

  test('keeps its connection when it announces another address than the one that works', () =>
    withBench(async (bench) => {
      const a = await bench.node('a')
      const peer = new HandPeer(await bench.dial(a.address))
      const b = await bench.node('b')
      a.transport.setMembers(members({ a: a.address, b: b.address }))
      b.transport.setMembers(members({ a: a.address, b: b.address }))
      await until('a connects', () => connected(a, 'b'))
      const { standing } = hello('b', 'a')
      peer.hello(identity('b'), 'a', { standing, peerAddress: '127.0.0.1:1' })
      await until('a answers', () => peer.greetings.length === 1)
      assert.ok(connected(a, 'b'))
      assert.equal(a.transport.peers()[0]?.address, b.address)
    }))

  test('is dialled where a visit has met it, although neither end knows an address of the other', () =>
    withBench(async (bench) => {
      const answer = async () => ({ ...member, id: 'b' })
      const a = await bench.node('a')
      const b = await bench.node('b', { answer })
      // Nothing listens on port 1.
      for (const { transport } of [a, b]) transport.setMembers(members({ a: '127.0.0.1:1', b: '127.0.0.1:1' }))
      const visited = await a.transport.visit(b.address, true)
      assert.equal(visited.type === 'member' && visited.id, 'b')
      assert.deepEqual(b.events.callers, [a.address])
      a.transport.dialAt('b', b.address)
      await until('both ends connect', () => connected(a, 'b') && connected(b, 'a'))
    }))
})

test('regular visits resolve one name at a time', () =>
  withBench(async (bench) => {
    const asked: string[] = []
    const a = await bench.node('a', { lookup: (name) => asked.push(name) })
    const visits = ['b.test', 'c.test'].map((host) => assert.rejects(a.transport.visit(`${host}:4000`, true)))
    await Promise.all(visits)
    assert.deepEqual(asked, ['b.test'])
  }))

test('a node stops without waiting for the answer to a visit', () =>
  withBench(async (bench) => {
    let isCalled = false
    const silent = await bench.server(() => {
      isCalled = true
    })
    const a = await bench.node('a')
    const visit = assert.rejects(a.transport.visit(silent, true))
    await until('the visit begins', () => isCalled)
    const startedMs = performance.now()
    await a.transport.close()
    assert.ok(performance.now() - startedMs < answerTimeoutMs / 2)
    await visit
  }))
