// Two members are connected while one of them wants the other.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import {
  type Bench,
  connected,
  HandPeer,
  identity,
  members,
  type TestNode,
  withBench,
} from '../../../tools/peers/peer-kit.ts'

const ids = ({ transport }: TestNode) => transport.peers().map(({ id }) => id)

/** Members that want no connections. */
async function strangers(bench: Bench): Promise<readonly [TestNode, TestNode, TestNode]> {
  const nodes = [await bench.node('a'), await bench.node('b'), await bench.node('c')] as const
  const [a, b, c] = nodes
  for (const { transport } of nodes) {
    transport.setWanted(new Set())
    transport.setMembers(members({ a: a.address, b: b.address, c: c.address }))
  }
  return nodes
}

test('a member calls back a member that wants it, and no other one', () =>
  withBench(async (bench) => {
    const [a, b, c] = await strangers(bench)
    a.transport.setWanted(new Set(['b']))
    await until('a and b connect', () => connected(a, 'b') && connected(b, 'a'))
    b.transport.send({ type: 'TimeoutNow', from: 'b', to: 'a', term: 1 })
    await until('a gets the message', () => a.events.messages.length === 1)
    assert.deepEqual([ids(a), ids(b), ids(c), c.events.greetings], [['b'], ['a'], [], []])
  }))

test('the connections stay when the interest changes sides, and neither reports a loss when it ends', () =>
  withBench(async (bench) => {
    const [a, b] = await strangers(bench)
    a.transport.setWanted(new Set(['b']))
    await until('a and b connect', () => connected(a, 'b') && connected(b, 'a'))
    b.transport.setWanted(new Set(['a']))
    a.transport.setWanted(new Set())
    await until('a knows that b wants it', () => connected(a, 'b'))
    assert.deepEqual([a.events.ups, b.events.ups], [['b'], ['a']])
    b.transport.setWanted(new Set())
    await until('neither lists the other', () => ids(a).length + ids(b).length === 0)
    assert.deepEqual([a.events.downs, b.events.downs], [[], []])
  }))

test('a member does not dial a member that has wanted it and is gone', () =>
  withBench(async (bench) => {
    const [a, b] = await strangers(bench)
    a.transport.setWanted(new Set(['b']))
    await until('a and b connect', () => connected(b, 'a'))
    await a.transport.close()
    await until('b forgets a', () => ids(b).length === 0)
    assert.ok(b.events.downs.includes('a'))
  }))

test('a member that has departed learns that it may return, and is reported as a caller', () =>
  withBench(async (bench) => {
    const [a, b] = [await bench.node('a'), await bench.node('b')]
    a.events.known = { committedIndex: 9, ownIndex: 9, departed: ['b'] }
    b.transport.setMembers(members({ a: a.address, b: b.address }))
    await until('b is refused', () => b.events.departures > 0)
    assert.deepEqual([b.events.removers, a.events.callers[0]], [[], b.address])
  }))

test('a caller that is still checking the answer to its greeting gets no pong', () =>
  withBench(async (bench) => {
    const a = await bench.node('a', { rpcTimeoutMs: 1500 })
    a.transport.setWanted(new Set(['b']))
    a.transport.setMembers(members({ a: a.address, b: await bench.server(() => {}) }))
    const peer = new HandPeer(await bench.dial(a.address))
    peer.hello(identity('b'), 'a')
    await until('a closes the silent link', () => peer.ended)
    assert.deepEqual([peer.greetings.length, peer.frames], [1, []])
  }))

test('a node that replaces a member does not dial that member, whose address is its own', () =>
  withBench(async (bench) => {
    const [a, b] = [await bench.node('a~00000002'), await bench.node('b')]
    b.transport.setMembers(members({ 'a~00000002': a.address, b: b.address }))
    a.transport.setMembers(members({ 'a~00000001': a.address, b: b.address }))
    await until('a connects to b', () => connected(a, 'b'))
    assert.deepEqual(ids(a), ['b'])
  }))
