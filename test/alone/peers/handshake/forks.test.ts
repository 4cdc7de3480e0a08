// Testimonies on the wire, and the refusal of a fork.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import type { PeerMessage } from '../../../../src/server/node/peer-messages.ts'
import { decodeGreeting } from '../../../../src/server/peers/handshake/greeting.ts'
import { encodeHello } from '../../../../src/server/peers/handshake/handshake.ts'
import { unpackHeader } from '../../../../src/server/peers/wire/header.ts'
import {
  connected,
  HandPeer,
  hello,
  identity,
  members,
  run,
  standing,
  unprotected,
  withBench,
} from '../../../tools/peers/peer-kit.ts'
import { ofFollower, ofLeader } from '../../raft/kit/testimonies.ts'

const kept = ofFollower('1a@1', 9)
const forked = ofLeader('1a@1 2b@6', 6)

for (const isMember of [true, false])
  test(`a forked ${isMember ? 'member' : 'former member'} hears of the fork, and of no reason to exit`, () =>
    withBench(async (bench) => {
      const [a, b] = [await bench.node('a'), await bench.node('b')]
      a.events.said = kept
      b.events.said = forked
      b.events.known = { committedIndex: 7, ownIndex: 7 }
      b.events.judge = async () => 'it has lost data'
      for (const { transport } of isMember ? [a, b] : [a]) transport.setMembers(members({ a: a.address, b: b.address }))
      await until('b refuses a', () => a.events.forks.length > 0)
      assert.deepEqual([a.events.forks[0], a.events.accusations, a.events.removers], [{ by: 'b', index: 6 }, [], []])
    }, unprotected))

test('nodes that forked while they were connected refuse each other after a disconnect', () =>
  withBench(async (bench) => {
    const [a, b] = await bench.pair()
    a.events.said = kept
    b.events.said = forked
    a.transport.disconnect('b')
    await until('both are refused', () => a.events.forks.length > 0 && b.events.forks.length > 0)
    assert.deepEqual([connected(a, 'b'), connected(b, 'a')], [false, false])
  }))

test('a forked clone of a member does not end the links of that member', () =>
  withBench(async (bench) => {
    const [a] = await bench.pair()
    a.events.said = kept
    const clone = new HandPeer(await bench.dial(a.address))
    clone.hello(identity('b'), 'a', { testimony: forked, standing: standing('b', { run: run('clone') }) })
    await until('a refuses the clone', () => clone.ended)
    assert.deepEqual(a.events.downs, [])
  }))

test('entries and offers arrive with their testimony', () =>
  withBench(async (bench) => {
    const [a, b] = await bench.pair()
    const common = { from: 'a', to: 'b', term: 2, testimony: forked }
    const log = { prev: { term: 1, index: 5 }, entries: [], leaderCommit: 5 }
    const messages: PeerMessage[] = [
      { type: 'AppendEntries', ...common, ...log, round: 1 },
      { type: 'CommittedEntries', ...common, ...log, fetchId: 1, sendsSnapshot: false, leader: 'a' },
      { type: 'SnapshotOffer', ...common, file: { lastIncluded: log.prev, sizeBytes: 1, checksum: 1 } },
    ]
    for (const message of messages) a.transport.send(message)
    await until('all arrive', () => b.events.messages.length === messages.length)
    assert.deepEqual(b.events.messages, messages)
  }))

test('a history that no log can have is refused', () => {
  for (const text of ['2a@1 1b@6', '1a@6 2b@6', '0a@1']) {
    const { header } = encodeHello(hello('a', 'b', { testimony: ofFollower(text, 0) }))
    assert.throws(() => decodeGreeting(unpackHeader(header), new Uint8Array()), /no valid history/)
  }
})
