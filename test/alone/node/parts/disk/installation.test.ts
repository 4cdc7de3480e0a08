// Receiving a leader's snapshot: which chunks are accepted, and what happens when the disk fails or the leader changes.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError, StorageFullError } from '../../../../../src/server/base/errors.ts'
import { chunkBytes, windowBytes } from '../../../../../src/server/node/disk/snapshot-sender.ts'
import type { SnapshotChunk } from '../../../../../src/server/node/peer-messages.ts'
import { Outgoing, ReceiverBench, settle } from './transfer-kit.ts'

async function offered(outgoing = new Outgoing()): Promise<ReceiverBench> {
  const bench = new ReceiverBench()
  bench.offered(outgoing.offer, 0)
  await settle()
  return bench
}

test('the receiver answers the offer and each chunk with its offset, and hands over the verified snapshot', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  for (const chunk of outgoing.chunksFrom()) {
    b.chunk(chunk)
    await settle()
  }
  const { sizeBytes } = outgoing.file
  assert.deepEqual(b.acknowledged, [0, chunkBytes, 2 * chunkBytes, 3 * chunkBytes, sizeBytes])
  assert.deepEqual(
    b.received.map(({ from, term, snapshot }) => [from, term, snapshot.lastIncluded]),
    [['n2', 1, { index: 10, term: 1 }]],
  )
  assert.deepEqual(b.shelf.received, outgoing.bytes)
})

test('a snapshot of committed entries is acknowledged as complete without being received', async () => {
  const outgoing = new Outgoing({ index: 10 })
  const b = new ReceiverBench()
  b.offered(outgoing.offer, 10)
  await settle()
  assert.deepEqual(b.acknowledged, [outgoing.file.sizeBytes])
  b.chunk(outgoing.chunk(0))
  await settle()
  assert.deepEqual([b.acknowledged.length, b.shelf.received.length], [1, 0])
})

test('a transfer continues at its last offset after an interruption, even after a restart', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  b.chunk(outgoing.chunk(0))
  await settle()
  b.acks.length = 0
  b.offered(outgoing.offer, 0)
  assert.deepEqual(b.acknowledged, [chunkBytes])
  b.restart()
  b.acks.length = 0
  b.offered(outgoing.offer, 0)
  await settle()
  assert.deepEqual(b.acknowledged, [chunkBytes])
})

test('a transfer continues under a new leader that offers the same file', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  b.chunk(outgoing.chunk(0))
  await settle()
  b.acks.length = 0
  const next = new Outgoing({ from: 'n3', term: 2 })
  b.offered(next.offer, 0)
  await settle()
  assert.deepEqual(
    b.acks.map(({ to, term, offset }) => [to, term, offset]),
    [['n3', 2, chunkBytes]],
  )
})

for (const { name, of } of [
  { name: 'of another leader', of: (chunk: SnapshotChunk) => ({ ...chunk, from: 'n3' }) },
  { name: 'of another term', of: (chunk: SnapshotChunk) => ({ ...chunk, term: 2 }) },
  {
    name: 'of a snapshot through another entry',
    of: (chunk: SnapshotChunk) => ({ ...chunk, lastIncluded: { index: 9, term: 1 } }),
  },
  {
    name: 'of a snapshot through an entry of another term',
    of: (chunk: SnapshotChunk) => ({ ...chunk, lastIncluded: { index: 10, term: 2 } }),
  },
  { name: 'that leaves a gap', of: (chunk: SnapshotChunk) => ({ ...chunk, offset: 1 }) },
  { name: 'without bytes', of: (chunk: SnapshotChunk) => ({ ...chunk, bytes: new Uint8Array(0) }) },
  {
    name: 'that is longer than the file',
    of: (chunk: SnapshotChunk) => ({ ...chunk, bytes: new Uint8Array(10 * chunkBytes) }),
  },
]) {
  test(`a chunk ${name} is ignored`, async () => {
    const outgoing = new Outgoing()
    const b = await offered(outgoing)
    b.acks.length = 0
    b.chunk(of(outgoing.chunk(0)))
    await settle()
    assert.deepEqual([b.acks.length, b.shelf.received.length], [0, 0])
  })
}

test('a repeated chunk is written once', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  b.chunk(outgoing.chunk(0))
  b.chunk(outgoing.chunk(0))
  b.chunk(outgoing.chunk(chunkBytes))
  b.chunk(outgoing.chunk(chunkBytes))
  await settle()
  assert.equal(b.shelf.received.length, 2 * chunkBytes)
  assert.deepEqual(b.shelf.received, outgoing.bytes.subarray(0, 2 * chunkBytes))
})

test('chunks that arrive before the offer, or while its file is being opened, are ignored', async () => {
  const outgoing = new Outgoing()
  const b = new ReceiverBench()
  b.chunk(outgoing.chunk(0))
  b.shelf.gates.receive.shut()
  b.offered(outgoing.offer, 0)
  await settle()
  b.chunk(outgoing.chunk(0))
  b.shelf.gates.receive.open()
  await settle()
  assert.deepEqual([b.acknowledged, b.shelf.received.length], [[0], 0])
})

test('the receiver holds a bounded number of bytes for a slow disk', async () => {
  const outgoing = new Outgoing({ bytes: 60 * chunkBytes })
  const b = await offered(outgoing)
  b.shelf.gates.append.shut()
  for (const chunk of outgoing.chunksFrom()) b.chunk(chunk)
  b.shelf.gates.append.open()
  await settle()
  assert.equal(b.shelf.received.length, 2 * windowBytes)
  b.chunk(outgoing.chunk(2 * windowBytes))
  await settle()
  assert.equal(b.shelf.received.length, 2 * windowBytes + chunkBytes, 'the transfer continues from there')
})

test('a repeated offer is not answered during a write, because the answer would reopen the sender’s window', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  b.shelf.gates.append.shut()
  b.chunk(outgoing.chunk(0))
  await settle()
  b.acks.length = 0
  b.offered(outgoing.offer, 0)
  assert.deepEqual(b.acks, [])
  b.shelf.gates.append.open()
  await settle()
  assert.deepEqual(b.acknowledged, [chunkBytes])
})

for (const { name, gate, chunks } of [
  { name: 'opened', gate: 'receive', chunks: 0 },
  { name: 'written', gate: 'append', chunks: 4 },
  { name: 'verified', gate: 'finish', chunks: 4 },
] as const) {
  test(`repeated offers while the snapshot is being ${name} do no harm`, async () => {
    const outgoing = new Outgoing()
    const b = new ReceiverBench()
    b.shelf.gates[gate].shut()
    b.offered(outgoing.offer, 0)
    await settle()
    for (const chunk of outgoing.chunksFrom().slice(0, chunks)) {
      b.chunk(chunk)
      await settle()
    }
    for (let i = 0; i < 5; i++) b.offered(outgoing.offer, 0)
    await settle()
    b.shelf.gates[gate].open()
    await settle()
    for (const chunk of outgoing.chunksFrom()) b.chunk(chunk)
    await settle()
    assert.deepEqual([b.received.length, b.failures], [1, []])
    assert.deepEqual(b.shelf.received, outgoing.bytes)
  })
}

test('the receiver accepts no other snapshot until the complete one is settled', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  for (const chunk of outgoing.chunksFrom()) b.chunk(chunk)
  await settle()
  assert.equal(b.received.length, 1)
  b.acks.length = 0
  const newer = new Outgoing({ index: 20, seed: 2 })
  b.offered(newer.offer, 0)
  b.offered(outgoing.offer, 0)
  await settle()
  assert.deepEqual([b.acks, b.shelf.received], [[], outgoing.bytes])
  b.declined()
  b.offered(newer.offer, 10)
  await settle()
  assert.deepEqual(b.acknowledged, [0])
})

test('a newer offer replaces an older one', async () => {
  const older = new Outgoing()
  const b = await offered(older)
  b.chunk(older.chunk(0))
  await settle()
  b.acks.length = 0
  const newer = new Outgoing({ index: 20, seed: 2 })
  b.offered(newer.offer, 0)
  await settle()
  b.chunk(older.chunk(chunkBytes))
  for (const chunk of newer.chunksFrom()) b.chunk(chunk)
  await settle()
  assert.deepEqual(
    b.received.map(({ snapshot }) => snapshot.lastIncluded),
    [newer.file.lastIncluded],
  )
  assert.deepEqual(
    b.acks.map(({ lastIncluded }) => lastIncluded.index),
    b.acks.map(() => 20),
  )
})

test('an older offer that the sender keeps repeating replaces the newer one', async () => {
  const b = await offered(new Outgoing({ index: 20, seed: 2 }))
  const older = new Outgoing()
  for (let count = 0; count < 4; count++) b.offered(older.offer, 0)
  await settle()
  assert.deepEqual(b.acks.at(-1)?.lastIncluded, older.file.lastIncluded)
})

test('a late, older offer of the same leader does not replace the newer one', async () => {
  const newer = new Outgoing({ index: 20, seed: 2 })
  const b = await offered(newer)
  b.chunk(newer.chunk(0))
  await settle()
  b.offered(new Outgoing().offer, 0)
  await settle()
  assert.deepEqual([b.acknowledged, b.shelf.received.length], [[0, chunkBytes], chunkBytes])
})

for (const { name, gate } of [
  { name: 'while it is being opened', gate: 'receive' },
  { name: 'while its last bytes are being written', gate: 'append' },
] as const) {
  test(`a snapshot that is superseded ${name} is neither finished nor acknowledged`, async () => {
    const older = new Outgoing({ bytes: 1000 })
    const b = new ReceiverBench()
    b.shelf.gates[gate].shut()
    b.offered(older.offer, 0)
    await settle()
    b.chunk(older.chunk(0))
    await settle()
    const acks = b.acks.length
    const newer = new Outgoing({ index: 20, seed: 2 })
    b.offered(newer.offer, 0)
    b.shelf.gates[gate].open()
    await settle()
    assert.equal(b.received.length, 0)
    assert.deepEqual(
      b.acks.slice(acks).map(({ lastIncluded, offset }) => [lastIncluded.index, offset]),
      [[20, 0]],
    )
    for (const chunk of newer.chunksFrom()) b.chunk(chunk)
    await settle()
    assert.deepEqual(
      b.received.map(({ snapshot }) => snapshot.lastIncluded),
      [newer.file.lastIncluded],
    )
  })
}

test('a damaged snapshot is reported, and the next offer starts the transfer again', async () => {
  const outgoing = new Outgoing()
  const b = await offered(outgoing)
  const [first, ...others] = outgoing.chunksFrom()
  assert(first !== undefined, 'There is a first chunk')
  b.chunk({ ...first, bytes: Buffer.alloc(first.bytes.length, 0xff) })
  for (const chunk of others) b.chunk(chunk)
  await settle()
  assert.deepEqual([b.received, b.setbacks], [[], ['The received snapshot differs from the offered file']])
  b.acks.length = 0
  b.offered(outgoing.offer, 0)
  await settle()
  assert.deepEqual(b.acknowledged, [0])
  for (const chunk of outgoing.chunksFrom()) b.chunk(chunk)
  await settle()
  assert.deepEqual([b.received.length, b.failures], [1, []])
})

for (const gate of ['receive', 'append', 'finish'] as const) {
  test(`a receiver whose disk is full (${gate}) waits for the next offer and tries again`, async () => {
    const outgoing = new Outgoing({ bytes: chunkBytes })
    const b = new ReceiverBench()
    b.shelf.gates[gate].fail(new StorageFullError('No room'))
    b.offered(outgoing.offer, 0)
    await settle()
    for (const chunk of outgoing.chunksFrom()) b.chunk(chunk)
    await settle()
    assert.deepEqual([b.received.length, b.setbacks.length, b.failures], [0, 1, []])
    b.acks.length = 0
    b.offered(outgoing.offer, 0)
    await settle()
    for (const chunk of outgoing.chunksFrom(b.acknowledged.at(-1))) b.chunk(chunk)
    await settle()
    assert.equal(b.received.length, 1)
  })

  test(`a disk error (${gate}) is reported as a failure of this node, and nothing is acknowledged after it`, async () => {
    const outgoing = new Outgoing({ bytes: chunkBytes })
    const b = new ReceiverBench()
    const failure = new FatalError(exitCodes.ioError, 'fdatasync failed')
    if (gate === 'receive') b.shelf.gates.receive.fail(failure)
    b.offered(outgoing.offer, 0)
    await settle()
    b.shelf.gates[gate].fail(failure)
    b.acks.length = 0
    const [first, ...others] = outgoing.chunksFrom()
    assert(first !== undefined, 'There is a first chunk')
    if (gate === 'finish') b.chunk(first)
    await settle()
    b.acks.length = 0
    for (const chunk of gate === 'finish' ? others : [first, ...others]) b.chunk(chunk)
    await settle()
    assert.deepEqual([b.received, b.acks, b.failures], [[], [], [failure]])
  })

  test(`a receiver that is stopped while the disk works (${gate}) sends and reports nothing more`, async () => {
    const outgoing = new Outgoing({ bytes: 1000 })
    const b = new ReceiverBench()
    b.shelf.gates[gate].shut()
    b.offered(outgoing.offer, 0)
    await settle()
    b.chunk(outgoing.chunk(0))
    await settle()
    b.acks.length = 0
    b.loop.state = 'stopped'
    b.shelf.gates[gate].open()
    await settle()
    assert.deepEqual([b.received, b.acks, b.failures], [[], [], []])
  })
}
