// Sending one snapshot to one follower: offers, chunks, the window and the rate. The file must be closed exactly once,
// whatever happens.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError } from '../../../../../src/server/base/errors.ts'
import { chunkBytes, type SnapshotSender, windowBytes } from '../../../../../src/server/node/disk/snapshot-sender.ts'
import { bodyOf, metadataAt, patienceMs, repeatAfterMs, SenderBench, settle } from './transfer-kit.ts'

/** A sender with a snapshot of this many chunks, of which the last is not full. */
function bench(chunks: number, options: ConstructorParameters<typeof SenderBench>[0] = {}): SenderBench {
  const bench = new SenderBench(options)
  bench.shelf.put(metadataAt(10), bodyOf((chunks - 1) * chunkBytes + 1000))
  return bench
}

test('the sender offers the snapshot first, and sends no chunk before the answer', async () => {
  const b = bench(3)
  await b.begin()
  await settle()
  assert.deepEqual(b.wire, [{ type: 'SnapshotOffer', from: 'n2', to: 'n1', term: 1, file: b.shelf.newestSnapshot }])
})

test('the sender repeats the offer until it is answered', async () => {
  const b = bench(3)
  const sender = await b.begin()
  await b.advance(3 * repeatAfterMs)
  assert.equal(b.offers.length, 4)
  sender.acknowledged(b.ack(0))
  await settle()
  assert.equal(b.chunks.length, 3)
})

test('the chunks contain the whole file in order, and all but the last have the maximum size', async () => {
  const b = bench(4)
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  assert.deepEqual(
    b.chunks.map(({ bytes }) => bytes.length),
    [chunkBytes, chunkBytes, chunkBytes, b.shelf.bytes.length - 3 * chunkBytes],
  )
  assert.deepEqual(Buffer.concat(b.chunks.map(({ bytes }) => bytes)), b.shelf.bytes)
})

test('smaller chunks make the window smaller too', async () => {
  const b = bench(1, { chunkBytes: 100 })
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  assert.equal(b.chunks.length, windowBytes / chunkBytes)
  assert.ok(b.chunks.every(({ bytes }) => bytes.length === 100))
})

test('the sender fills the window, and each acknowledgement lets it send more', async () => {
  const b = bench(30)
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  assert.equal(b.chunks.length * chunkBytes, windowBytes)
  sender.acknowledged(b.ack(2 * chunkBytes))
  await settle()
  assert.equal(b.chunks.length * chunkBytes, windowBytes + 2 * chunkBytes)
  // An older or repeated acknowledgement changes nothing.
  sender.acknowledged(b.ack(chunkBytes))
  sender.acknowledged(b.ack(2 * chunkBytes))
  await settle()
  assert.equal(b.chunks.length * chunkBytes, windowBytes + 2 * chunkBytes)
})

test('the sender keeps to its rate, however fast chunks are acknowledged', async () => {
  const bytesPerSecond = 10 * chunkBytes
  const b = bench(40, { bytesPerSecond })
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  for (let ms = 0; ms < 3000; ms += 10) {
    await b.advance(10)
    const sent = b.chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
    // The first chunk is sent without a delay.
    const allowed = (bytesPerSecond * b.clock.nowMs) / 1000 + chunkBytes
    assert(sent <= allowed, `${sent} bytes after ${b.clock.nowMs} ms, ${allowed} allowed`)
    sender.acknowledged(b.ack(sent))
  }
  assert(b.chunks.length >= 30, `${b.chunks.length} chunks in three seconds, although ten per second are allowed`)
})

test('the sender repeats the offer on a new connection, and continues at the offset in the answer', async () => {
  const b = bench(6)
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  sender.acknowledged(b.ack(2 * chunkBytes))
  await settle()
  b.wire.length = 0
  sender.offer()
  await settle()
  assert.deepEqual([b.offers.length, b.chunks.length], [1, 0])
  sender.acknowledged(b.ack(4 * chunkBytes))
  await settle()
  assert.deepEqual(
    b.chunks.map(({ offset }) => offset / chunkBytes),
    [4, 5],
  )
})

test('a follower whose copy is damaged answers with offset 0, and gets the whole snapshot again', async () => {
  const b = bench(3)
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  sender.acknowledged(b.ack(2 * chunkBytes))
  await b.advance(repeatAfterMs)
  b.wire.length = 0
  sender.acknowledged(b.ack(0))
  await settle()
  assert.deepEqual(
    b.chunks.map(({ offset }) => offset / chunkBytes),
    [0, 1, 2],
  )
})

test('repeated offers on a slow link do not make the sender repeat the first chunk each time', async () => {
  const b = bench(3)
  const sender = await b.begin()
  // Each offer is answered immediately, but the first chunk takes ten times as long as the repeat interval of offers.
  for (let passed = 0; passed < 10; passed += 0.5) {
    if (b.wire.at(-1)?.type === 'SnapshotOffer') sender.acknowledged(b.ack(0))
    await b.advance(repeatAfterMs / 2)
  }
  assert.ok(b.chunks.filter(({ offset }) => offset === 0).length <= 4)
  sender.acknowledged(b.ack(chunkBytes))
  const offers = b.offers.length
  await b.advance(4 * repeatAfterMs)
  assert.equal(b.offers.length, offers, 'the sender must not offer again, because the next chunk takes as long')
})

test('an older acknowledgement that arrives after a new offer does not make the sender repeat chunks', async () => {
  const b = bench(12)
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  sender.offer()
  b.wire.length = 0
  // The follower sent the first acknowledgement before it got the offer. The second one answers the offer.
  b.shelf.gates.read.shut()
  sender.acknowledged(b.ack(chunkBytes))
  sender.acknowledged(b.ack(8 * chunkBytes))
  b.shelf.gates.read.open()
  await settle()
  assert.deepEqual(
    b.chunks.map(({ offset }) => offset / chunkBytes),
    [8, 9, 10, 11],
  )
})

test('the sender stops when the follower reports that it needs nothing more', async () => {
  const b = bench(30)
  const sender = await b.begin()
  const { length } = b.shelf.bytes
  sender.acknowledged(b.ack(0))
  await settle()
  b.wire.length = 0
  sender.acknowledged(b.ack(length))
  await settle()
  assert.deepEqual([b.chunks.length, b.sentAfterMs.length], [0, 1])
})

test('a chunk that is being read when the snapshot is offered again is not sent, because the answer may name another offset', async () => {
  const b = bench(4)
  b.shelf.gates.read.shut()
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  sender.offer()
  sender.acknowledged(b.ack(3 * chunkBytes))
  b.shelf.gates.read.open()
  await settle()
  assert.deepEqual(
    b.chunks.map(({ offset }) => offset / chunkBytes),
    [3],
  )
})

test('the sender reports once that the follower has the whole snapshot, with the duration', async () => {
  const b = bench(2)
  const sender = await b.begin()
  const { length } = b.shelf.bytes
  sender.acknowledged(b.ack(0))
  await b.advance(400)
  sender.acknowledged(b.ack(length))
  await b.advance(repeatAfterMs)
  sender.acknowledged(b.ack(length))
  assert.deepEqual(b.sentAfterMs, [400])
})

for (const { name, changed } of [
  { name: 'of another term', changed: { term: 2 } },
  { name: 'of a snapshot through another entry', changed: { lastIncluded: { index: 11, term: 1 } } },
  { name: 'of a snapshot through an entry of another term', changed: { lastIncluded: { index: 10, term: 2 } } },
  { name: 'past the end of the file', changed: { offset: 1e9 } },
]) {
  test(`an acknowledgement ${name} is ignored`, async () => {
    const b = bench(3)
    const sender = await b.begin()
    sender.acknowledged(b.ack(0, changed))
    await settle()
    assert.deepEqual([b.chunks.length, b.sentAfterMs.length], [0, 0])
  })
}

for (const { name, prepare } of [
  { name: 'before an answer', prepare: async () => {} },
  {
    name: 'while it reads',
    prepare: async (b: SenderBench, acknowledge: (offset: number) => void) => {
      b.shelf.gates.read.shut()
      acknowledge(0)
      await settle()
      assert.equal(b.shelf.gates.read.waiting, 1)
    },
  },
  {
    name: 'while it reads, after which the read fails,',
    prepare: async (b: SenderBench, acknowledge: (offset: number) => void) => {
      b.shelf.gates.read.shut()
      acknowledge(0)
      await settle()
      b.shelf.gates.read.fail(new Error('closed'))
    },
  },
  {
    name: 'while the rate holds it back',
    prepare: async (_: SenderBench, acknowledge: (offset: number) => void) => {
      acknowledge(0)
      await settle()
    },
  },
  {
    name: 'when the whole file is acknowledged',
    prepare: async (b: SenderBench, acknowledge: (offset: number) => void) => {
      acknowledge(b.shelf.bytes.length)
      await settle()
    },
  },
]) {
  test(`a sender that is stopped ${name} closes the file once, keeps no timer, and sends nothing more`, async () => {
    const b = bench(3, { bytesPerSecond: 1000 })
    const sender = await b.begin()
    await prepare(b, (offset) => sender.acknowledged(b.ack(offset)))
    const sent = b.wire.length
    sender.stop()
    sender.stop()
    sender.offer()
    sender.acknowledged(b.ack(0))
    assert.equal(b.clock.timers, 0)
    b.shelf.gates.read.open()
    await b.advance(60_000)
    assert.deepEqual([b.shelf.opened, b.shelf.closedTwice], [0, 0])
    assert.deepEqual([b.wire.length, b.failures, b.clock.timers], [sent, [], 0])
  })
}

test('a failed read is reported as a failure of this node, and the file is closed once', async () => {
  const b = bench(3)
  const rot = new FatalError(exitCodes.dataError, 'The snapshot is damaged')
  b.shelf.gates.read.fail(rot)
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  assert.deepEqual(b.failures, [rot])
  sender.stop()
  await settle()
  assert.deepEqual([b.shelf.opened, b.shelf.closedTwice], [0, 0])
})

test('a file that ends too early is reported as damaged', async () => {
  const b = bench(2)
  const snapshot = await b.shelf.openSnapshot()
  assert(snapshot !== null, 'There is a snapshot')
  b.shelf.openSnapshot = async () => ({ ...snapshot, read: async () => 7 })
  const sender = await b.begin()
  sender.acknowledged(b.ack(0))
  await settle()
  assert.deepEqual(
    b.failures.map((error) => error instanceof FatalError && error.exitCode),
    [exitCodes.dataError],
  )
  assert.deepEqual(b.chunks, [])
})

test('the sender gives up a follower that answers without progress for too long', async () => {
  const b = bench(30)
  const sender = await b.begin()
  const answerFor = async (ms: number, offset: number) => {
    for (let passedMs = 0; passedMs < ms; passedMs += repeatAfterMs / 2) {
      sender.acknowledged(b.ack(offset))
      await b.advance(repeatAfterMs / 2)
    }
  }
  await answerFor(patienceMs / 2, 0)
  await answerFor(patienceMs / 2, chunkBytes)
  await answerFor(patienceMs / 2, 2 * chunkBytes)
  assert.equal(b.stuck, 0)
  await answerFor(patienceMs, 2 * chunkBytes)
  assert.equal(b.stuck, 1)
})

/** The follower answers an offer with an empty file. */
async function startOver(b: SenderBench, sender: SnapshotSender): Promise<void> {
  sender.offer()
  sender.acknowledged(b.ack(0))
  await settle()
}

test('the sender reports a damaged file after the follower has refused it, and does not send it again', async () => {
  const b = bench(3)
  b.shelf.bytes.write('rot', chunkBytes)
  const sender = await b.begin()
  await startOver(b, sender)
  assert.deepEqual([b.chunks.length, b.failures.length], [3, 0])
  await startOver(b, sender)
  assert.equal(b.chunks.length, 3)
  assert(b.failures[0] instanceof FatalError && b.failures[0].exitCode === exitCodes.dataError)
})

test('the sender sends an intact file again after refusals, and verifies it only now and then', async () => {
  const b = bench(3)
  const sender = await b.begin()
  for (let i = 0; i < 4; i++) await startOver(b, sender)
  assert.deepEqual([b.chunks.length, b.shelf.verified], [12, 1])
  await b.advance(patienceMs)
  await startOver(b, sender)
  assert.deepEqual([b.shelf.verified, b.failures], [2, []])
})

test('a sender that is stopped while it verifies closes the file afterwards', async () => {
  const b = bench(3)
  const sender = await b.begin()
  await startOver(b, sender)
  b.shelf.gates.read.shut()
  await startOver(b, sender)
  sender.stop()
  assert.equal(b.shelf.opened, 1)
  b.shelf.gates.read.open()
  await settle()
  assert.deepEqual([b.shelf.opened, b.shelf.closedTwice, b.failures], [0, 0, []])
})
