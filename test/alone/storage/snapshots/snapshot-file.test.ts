import assert from 'node:assert/strict'
import test from 'node:test'
import { crc32 } from 'node:zlib'
import type { SnapshotMetadata } from '../../../../src/server/raft/snapshot.ts'
import {
  hasApplicationState,
  maxChunkBytes,
  SnapshotEncoder,
  SnapshotFileError,
  SnapshotVerifier,
  snapshotFormatVersion,
  snapshotId,
  snapshotName,
} from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import { encodeSnapshot, founding } from '../../../tools/storage/storage-kit.ts'

const metadata: SnapshotMetadata = {
  lastIncluded: { index: 120, term: 7 },
  timestampMs: 1_700_000_000_000,
  clusterTimeMs: 86_400_000,
  configuration: { index: 118, configuration: founding },
}

function encode(application: readonly Uint8Array[], store: readonly Uint8Array[] = []): Buffer {
  const { bytes, file } = encodeSnapshot(metadata, application, 'orders', store)
  const checksum = bytes.readUInt32LE(bytes.length - 4)
  assert.deepEqual(file, { lastIncluded: metadata.lastIncluded, sizeBytes: bytes.length, checksum })
  return bytes
}

function verify(bytes: Uint8Array, pieceBytes = bytes.length, cluster: string | null = 'orders') {
  const verifier = new SnapshotVerifier(cluster)
  for (let from = 0; from < bytes.length; from += pieceBytes) verifier.push(bytes.subarray(from, from + pieceBytes))
  return verifier.end()
}

function fails(bytes: Uint8Array, cluster: string | null = 'orders'): SnapshotFileError {
  try {
    verify(bytes, bytes.length, cluster)
  } catch (error) {
    assert(error instanceof SnapshotFileError, String(error))
    return error
  }
  assert.fail('the damaged snapshot was accepted')
}

test('a file name contains index and term, and names sort by index', () => {
  const name = snapshotName({ index: 1234, term: 7 })
  assert.equal(name, '000000000001234-7.snapshot')
  assert.deepEqual(snapshotId(name), { index: 1234, term: 7 })
  assert(snapshotName({ index: 999, term: 10 }) < snapshotName({ index: 1000, term: 9 }))
  for (const other of [`${name}.tmp`, '1-7.snapshot', '000000000001234-07.snapshot', `a${name}`, 'metafile']) {
    assert.equal(snapshotId(other), null)
  }
})

test('an encoded snapshot is verified in pieces of any size', () => {
  const bytes = encode([Buffer.from('one'), Buffer.alloc(0), Buffer.alloc(700, 'two')], [Buffer.from('keys')])
  for (const pieceBytes of [1, 7, 32, 100, bytes.length]) {
    const { file, metadata: found } = verify(bytes, pieceBytes)
    assert.deepEqual(found, metadata)
    assert.deepEqual(file, {
      lastIncluded: metadata.lastIncluded,
      sizeBytes: bytes.length,
      checksum: crc32(bytes.subarray(0, -4)),
    })
  }
})

test('a snapshot may be empty, and may hold only the store', () => {
  assert.deepEqual(verify(encode([])).metadata, metadata)
  assert.deepEqual(verify(encode([], [Buffer.from('keys')])).metadata, metadata)
  assert.equal(hasApplicationState(verify(encode([]))), false)
  assert.equal(hasApplicationState(verify(encode([], [Buffer.from('keys')]))), false)
  assert.equal(hasApplicationState(verify(encode([Buffer.from('x')]))), true)
})

test('the store comes before the application, and encoder and verifier agree on both offsets', () => {
  const first = 32 + encode([]).readUInt32LE(16)
  for (const [store, application, applicationOffset] of [
    [[], [], first],
    [[], [Buffer.alloc(10)], first],
    [[Buffer.alloc(20), Buffer.alloc(30)], [Buffer.alloc(10)], first + 59],
    [[Buffer.alloc(20)], [], first + 29],
    [[Buffer.alloc(maxChunkBytes)], [Buffer.alloc(10)], first + 9 + maxChunkBytes],
    [[Buffer.alloc(maxChunkBytes + 5)], [Buffer.alloc(10)], first + 9 + maxChunkBytes + 14],
  ] as const) {
    const encoder = new SnapshotEncoder('orders', metadata)
    const parts = [Buffer.from(encoder.begin())]
    for (const piece of store) for (const chunk of encoder.addStore(piece)) parts.push(Buffer.from(chunk))
    for (const piece of application) for (const chunk of encoder.addApplication(piece)) parts.push(Buffer.from(chunk))
    for (const chunk of encoder.end()) parts.push(Buffer.from(chunk))
    const found = verify(Buffer.concat(parts), 1000)
    assert.deepEqual(encoder.verified, found)
    assert.deepEqual([found.storeOffset, found.applicationOffset], [first, applicationOffset])
  }
})

test('the store is never added after the application', () => {
  const encoder = new SnapshotEncoder('orders', metadata)
  encoder.begin()
  assert.deepEqual([...encoder.addApplication(Buffer.from('state'))], [])
  assert.throws(() => [...encoder.addStore(Buffer.from('keys'))], { code: 'ERR_ASSERTION' })
})

test('small pieces are joined into a chunk, and large ones are split', () => {
  const sizes = (pieces: readonly Uint8Array[]) => {
    const encoder = new SnapshotEncoder('orders', metadata)
    encoder.begin()
    const found: number[] = []
    for (const piece of pieces) for (const chunk of encoder.addApplication(piece)) found.push(chunk.length)
    for (const chunk of encoder.end()) found.push(chunk.length)
    return found
  }
  const end = [15, 4]
  const full = maxChunkBytes + 9
  assert.deepEqual(sizes(Array.from({ length: 1000 }, () => Buffer.alloc(100))), [100_009, ...end])
  assert.deepEqual(sizes([Buffer.alloc(2 * maxChunkBytes)]), [full, full, ...end])
  assert.deepEqual(sizes([Buffer.alloc(10), Buffer.alloc(2 * maxChunkBytes)]), [full, full, 19, ...end])
})

test('a flipped bit anywhere is detected at or before its offset', () => {
  const bytes = encode([Buffer.from('the state of an application')], [Buffer.from('the store')])
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    const flipped = Buffer.from(bytes)
    flipped[bit >> 3] = (flipped[bit >> 3] as number) ^ (1 << (bit & 7))
    const { offset } = fails(flipped)
    assert(offset !== null && offset <= bit >> 3, `bit ${bit}: ${offset}`)
  }
})

test('a truncated snapshot, or one with extra bytes, is refused', () => {
  const bytes = encode([Buffer.from('state')], [Buffer.from('keys')])
  for (let length = 0; length < bytes.length; length++) {
    assert.match(fails(bytes.subarray(0, length)).message, /offset \d+\. The file is truncated/)
  }
  assert.match(fails(Buffer.concat([bytes, Buffer.from([0])])).message, /More bytes follow/)
})

/** Changes bytes of the header and corrects its checksum. */
function withHeader(bytes: Buffer, change: (header: Buffer) => void): Buffer {
  const changed = Buffer.from(bytes)
  change(changed)
  changed.writeUInt32LE(crc32(changed.subarray(0, 28)), 28)
  return changed
}

/** A snapshot file with this head and correct checksums. */
function withHead(head: string): Buffer {
  const bytes = Buffer.concat([encode([]).subarray(0, 32), Buffer.from(head)])
  return withHeader(bytes, (changed) => {
    changed.writeUInt32LE(head.length, 16)
    changed.writeUInt32LE(crc32(head), 20)
  })
}

test('another format version or cluster is refused with a specific error, not as damage', () => {
  const bytes = encode([])
  const newer = fails(withHeader(bytes, (changed) => changed.writeUInt32LE(snapshotFormatVersion + 1, 8)))
  assert.equal(newer.offset, null)
  assert.match(newer.message, /format 3, this program reads format 2/)
  const foreign = fails(bytes, 'invoices')
  assert.equal(foreign.offset, null)
  assert.match(foreign.message, /another cluster/)
  assert.deepEqual(verify(bytes, bytes.length, null).metadata, metadata)
})

test('a head with invalid content is refused, although its checksum is correct', () => {
  const good = JSON.stringify(metadata)
  for (const head of [
    'text',
    'null',
    '{}',
    good.replace('120', '0'),
    good.replace('120', '1.5'),
    good.replace('118', '121'),
    good.replace('"members":', '"people":'),
    good.replace('"timestampMs":', '"when":'),
    good.replace('"clusterTimeMs":', '"elapsed":'),
  ]) {
    assert.match(fails(withHead(head)).message, /head of the snapshot/)
  }
  const { offset } = fails(withHeader(encode([]), (changed) => changed.writeUInt32LE(0xffff_ffff, 16)))
  assert.equal(offset, 0)
})

test('a chunk with an unknown section or an invalid size is refused, although its checksum is correct', () => {
  const bytes = encode([Buffer.from('state')])
  const at = 32 + bytes.readUInt32LE(16)
  const changes: readonly [change: (chunk: Buffer) => void, problem: RegExp][] = [
    [(chunk) => chunk.writeUInt8(3, 8), /section 3/],
    [(chunk) => chunk.writeUInt8(255, 8), /section 255/],
    [(chunk) => chunk.writeUInt32LE(0, 4), /claims 0 bytes/],
    [(chunk) => chunk.writeUInt32LE(maxChunkBytes + 1, 4), /claims 262145 bytes/],
  ]
  for (const [change, problem] of changes) {
    const changed = Buffer.from(bytes)
    const chunk = changed.subarray(at, at + 14)
    change(chunk)
    chunk.writeUInt32LE(crc32(chunk.subarray(4)), 0)
    const error = fails(changed)
    assert.match(error.message, problem)
    assert.equal(error.offset, at)
  }
})

test('a chunk of the store after one of the application is refused, although its checksum is correct', () => {
  const bytes = encode([Buffer.from('state')], [Buffer.from('keys!')])
  const at = 32 + bytes.readUInt32LE(16)
  const [store, application] = [bytes.subarray(at, at + 14), bytes.subarray(at + 14, at + 28)]
  const swapped = Buffer.concat([bytes.subarray(0, at), application, store, bytes.subarray(at + 28)])
  const { message, offset } = fails(swapped)
  assert.match(message, /chunk of the store follows the application/)
  assert.equal(offset, at + 14)
})
