// The contract of `Transport`. The same tests run against each implementation.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import type { Transport, TransportEvents } from '../../../src/server/node/ports.ts'
import { entry } from '../../tools/entries.ts'
import { chunk, chunksArrive, members, numbered, numbers, Recorder, standing } from '../../tools/peers/peer-kit.ts'
import { appendEntries } from '../../tools/raft/kit/entries.ts'

const chunkBytes = 256 * 1024
const chunks = 128

export interface TransportNetwork {
  /** A started transport of the node with this id. */
  start(id: string, events: TransportEvents): Promise<{ readonly transport: Transport; readonly peerAddress: string }>
  close(): Promise<void>
}

interface Side {
  readonly transport: Transport
  readonly peerAddress: string
  readonly events: Recorder
}

export function transportContract(name: string, createNetwork: () => TransportNetwork): void {
  async function withNetwork(run: (start: (id: string) => Promise<Side>) => Promise<void>): Promise<void> {
    const network = createNetwork()
    try {
      await run(async (id) => {
        const events = new Recorder(standing(id))
        return { ...(await network.start(id, events)), events }
      })
    } finally {
      await network.close()
    }
  }

  function introduce(a: Side, b: Side): void {
    const both = members({ a: a.peerAddress, b: b.peerAddress })
    a.transport.setMembers(both)
    b.transport.setMembers(both)
  }

  async function connect(a: Side, b: Side): Promise<void> {
    introduce(a, b)
    await until('both links are up', () => isUp(a) && isUp(b))
  }

  function isUp(side: Side): boolean {
    return side.transport.peers().every((peer) => peer.connected)
  }

  describe(`${name} as a Transport`, () => {
    test('the transport delivers 10,000 messages once and in order', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        await connect(a, b)
        const sent = Array.from({ length: 10_000 }, (_, i) => i)
        for (const n of sent) {
          a.transport.send(numbered(n))
          if (n % 1000 === 999) await new Promise((resolve) => setImmediate(resolve))
        }
        await until('all have arrived', () => b.events.messages.length >= sent.length)
        assert.deepEqual(numbers(b.events.messages), sent)
      }))

    test('the transport delivers complete messages in both directions', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        await connect(a, b)
        const prev = { term: 1, index: 8 }
        const entries = [
          entry({ term: 1, index: 9, kind: 'bytes', payload: Buffer.from('x') }),
          entry({ term: 2, index: 10, kind: 'bytes', payload: Buffer.alloc(300_000, 'y') }),
          entry({ term: 2, index: 11 }),
        ]
        a.transport.send(appendEntries({ from: 'a', to: 'b', term: 2, prev, entries, leaderCommit: 9, round: 3 }))
        b.transport.send(numbered(1, 'b', 'a'))
        await until('both have arrived', () => b.events.messages.length === 1 && a.events.messages.length === 1)
        const message = b.events.messages[0]
        assert.ok(message?.type === 'AppendEntries')
        assert.deepEqual([message.from, message.to, message.term, message.prev], ['a', 'b', 2, prev])
        assert.deepEqual(
          message.entries.map(({ record }) => Buffer.from(record)),
          entries.map(({ record }) => Buffer.from(record)),
        )
      }))

    test('the transport delivers a snapshot of 32 MiB in order, and other messages overtake its chunks', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        await connect(a, b)
        const bytes = Buffer.alloc(chunkBytes, 'x')
        await chunksArrive(a, b.events)
        const received: number[] = []
        let sent = 0
        let pulses = 0
        let overtook = 0
        b.events.onReceived = (message) => {
          if (message.type === 'SnapshotChunk') {
            assert.equal(message.bytes.length, chunkBytes)
            received.push(message.offset / chunkBytes)
            const { term, lastIncluded, offset } = message
            b.transport.send({ type: 'SnapshotAck', from: 'b', to: 'a', term, lastIncluded, offset })
          } else if (message.type === 'ReadIndexRequest') {
            pulses++
            if (received.length < message.readId) overtook++
          }
        }
        a.events.onReceived = () => {
          // Keeps 8 chunks (2 MiB) in flight. Each acknowledgement makes room for the next chunk.
          while (sent < Math.min(received.length + 8, chunks)) a.transport.send(chunk(sent++ * chunkBytes, bytes))
          if (sent < chunks) a.transport.send(numbered(sent))
        }
        a.events.onReceived(numbered(0))
        await until('the whole snapshot has arrived', () => received.length === chunks)
        assert.deepEqual(
          received,
          Array.from({ length: chunks }, (_, i) => i),
        )
        assert.ok(pulses > chunks / 2, `only ${pulses} messages arrived during the transfer`)
        assert.ok(overtook > 0, 'no message overtook a chunk')
      }))

    test('the transport shows the standing of its node, and delivers no message before the peer has judged it', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        a.events.shown = standing('a', { currentTerm: 7, lastIndex: 9 })
        let decide: (sentence: string | null) => void = () => {}
        b.events.judge = () =>
          new Promise((resolve) => {
            decide = resolve
          })
        introduce(a, b)
        await until('b is asked to judge a', () => b.events.greetings.length > 0)
        assert.deepEqual(b.events.greetings[0], { id: 'a', standing: standing('a', { currentTerm: 7, lastIndex: 9 }) })
        a.transport.send(numbered(1))
        b.transport.send(numbered(1, 'b', 'a'))
        assert.deepEqual([a.events.ups, b.events.ups], [[], []])
        decide(null)
        await until('both links are up', () => isUp(a) && isUp(b))
        a.transport.send(numbered(2))
        b.transport.send(numbered(2, 'b', 'a'))
        await until('messages flow', () => b.events.messages.length > 0 && a.events.messages.length > 0)
        assert.deepEqual([numbers(a.events.messages), numbers(b.events.messages)], [[2], [2]])
      }))

    test('the transport delivers no message of a peer that is refused for lost data, and both sides know the reason', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        let judgement: string | null = 'b has forgotten its vote'
        a.events.judge = async () => judgement
        introduce(a, b)
        const says = (side: Side) => side.transport.peers()[0]?.refusal?.includes('b has forgotten its vote')
        await until('both know the reason', () => says(a) === true && says(b) === true)
        a.transport.send(numbered(1))
        b.transport.send(numbered(1, 'b', 'a'))
        assert.deepEqual([a.events.ups, b.events.ups], [[], []])
        judgement = null
        await until('both links are up', () => isUp(a) && isUp(b))
        assert.deepEqual([a.transport.peers()[0]?.refusal, b.transport.peers()[0]?.refusal], [null, null])
        assert.deepEqual([a.events.messages, b.events.messages], [[], []])
        await b.transport.close()
        await until('b is gone', () => !isUp(a))
        assert.equal(a.transport.peers()[0]?.refusal, null, 'the earlier refusal is not the reason for this loss')
      }))

    test('the transport reports when a peer connects and disconnects', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        await connect(a, b)
        await until('a is told of b', () => a.events.ups.includes('b'))
        await b.transport.close()
        await until('a is told that b is gone', () => a.events.downs.includes('b') && !isUp(a))
      }))

    test('the transport drops messages to a node that is not a member or not connected', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        a.transport.send(numbered(1))
        await connect(a, b)
        a.transport.send(numbered(2, 'a', 'c'))
        a.transport.send(numbered(3))
        await until('a message arrives', () => b.events.messages.length > 0)
        assert.deepEqual(numbers(b.events.messages), [3])
      }))

    test('the transport lists every member except its own node', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        await connect(a, b)
        assert.deepEqual(
          a.transport.peers().map(({ id, connected, refusal }) => ({ id, connected, refusal })),
          [{ id: 'b', connected: true, refusal: null }],
        )
        a.transport.setMembers(members({ a: a.peerAddress }))
        assert.deepEqual(a.transport.peers(), [])
      }))

    test('the transport reports no event after it has closed', () =>
      withNetwork(async (start) => {
        const [a, b] = [await start('a'), await start('b')]
        await connect(a, b)
        await a.transport.close()
        const { length } = a.events.downs
        a.transport.send(numbered(1))
        await b.transport.close()
        await a.transport.close()
        assert.equal(a.events.downs.length, length)
      }))
  })
}
