// The record of an entry: the same bytes in every segment and on the wire. The leader encodes them once. Every receiver
// verifies the checksum and passes the same bytes on.
//
//  offset  bytes
//       0      4  crc32 (zlib's) over the bytes from 4 to the end of the record
//       4      4  size of the whole record
//       8      6  index
//      14      6  term
//      20      6  timestamp, Unix ms
//      26      6  cluster time, ms
//      32      6  origin
//      38      6  sequence
//      44      1  kind: 1 noop, 2 configuration, 3 json, 4 bytes, 5 store
//      45      1  1 when attributes follow, otherwise 0
//      46      …  attributes: a byte each for the length of the key and of the trace context (0: none),
//                 then these two in ASCII
//       …      …  payload
//
// Little-endian throughout. Records follow each other without padding.

import { crc32 } from 'node:zlib'
import type { Entry, EntryFields, EntryKind, EntryTimes } from '../../raft/entry.ts'
import { isU48, readU32, readU48, writeU32, writeU48 } from '../little-endian.ts'

export const recordHeaderBytes = 46
export const maxRecordBytes = 64 * 1024 * 1024

const checksumBytes = 4
const kindCodes: Readonly<Record<EntryKind, number>> = { noop: 1, configuration: 2, json: 3, bytes: 4, store: 5 }
const kinds = [undefined, 'noop', 'configuration', 'json', 'bytes', 'store'] as const
const attributesHeadBytes = 2

/** The bytes are not records, because of bit rot or a peer with another encoding. */
export class RecordError extends Error {
  /** Offset of the bad record in the given bytes. */
  readonly offset: number

  constructor(offset: number, problem: string) {
    super(`Cannot decode the record at offset ${offset}: ${problem}`)
    this.name = 'RecordError'
    this.offset = offset
  }
}

export function encodeEntry(fields: EntryFields): Entry {
  const { index, term, kind, timestampMs, clusterTimeMs, origin, sequence, key, traceparent } = fields
  const isAttributed = key !== null || traceparent !== null
  const attributesBytes = isAttributed ? attributesHeadBytes + (key?.length ?? 0) + (traceparent?.length ?? 0) : 0
  const size = recordHeaderBytes + attributesBytes + fields.payload.length
  if (size > maxRecordBytes) throw new RangeError(`A record of ${size} bytes is over the limit of ${maxRecordBytes}`)
  if (
    !isU48(index) ||
    !isU48(term) ||
    !isU48(timestampMs) ||
    !isU48(clusterTimeMs) ||
    !isU48(origin) ||
    !isU48(sequence)
  ) {
    const numbers = { index, term, timestampMs, clusterTimeMs, origin, sequence }
    throw new RangeError(`A record holds whole numbers of 48 bits, not ${JSON.stringify(numbers)}`)
  }
  const record = Buffer.allocUnsafe(size)
  writeU32(record, 4, size)
  writeU48(record, 8, index)
  writeU48(record, 14, term)
  writeU48(record, 20, timestampMs)
  writeU48(record, 26, clusterTimeMs)
  writeU48(record, 32, origin)
  writeU48(record, 38, sequence)
  record[44] = kindCodes[kind]
  record[45] = isAttributed ? 1 : 0
  if (isAttributed) writeAttributes(record, key, traceparent)
  record.set(fields.payload, recordHeaderBytes + attributesBytes)
  writeU32(record, 0, checksumOf(record))
  return new RecordEntry(index, term, kind, record, key)
}

function checksumOf(record: Buffer): number {
  return crc32(record.subarray(checksumBytes))
}

/**
 * Tens of thousands of entries are in memory at any time. So fields that are needed only once or twice are decoded from
 * the record each time.
 */
class RecordEntry implements Entry {
  readonly index: number
  readonly term: number
  readonly kind: EntryKind
  readonly record: Buffer
  /** Undefined until it is decoded. The store and delivery read it many times. */
  #key: string | null | undefined

  constructor(index: number, term: number, kind: EntryKind, record: Buffer, key?: string | null) {
    this.#key = key
    this.index = index
    this.term = term
    this.kind = kind
    this.record = record
  }

  get timestampMs(): number {
    return readU48(this.record, 20)
  }

  get clusterTimeMs(): number {
    return readU48(this.record, 26)
  }

  get origin(): number {
    return readU48(this.record, 32)
  }

  get sequence(): number {
    return readU48(this.record, 38)
  }

  get key(): string | null {
    if (!isAttributed(this.record)) return null
    const from = recordHeaderBytes + attributesHeadBytes
    this.#key ??= asciiOrNull(this.record, from, from + keyBytes(this.record))
    return this.#key
  }

  get traceparent(): string | null {
    if (!isAttributed(this.record)) return null
    const from = recordHeaderBytes + attributesHeadBytes + keyBytes(this.record)
    return asciiOrNull(this.record, from, from + traceparentBytes(this.record))
  }

  get payload(): Buffer {
    return this.record.subarray(payloadOffset(this.record))
  }
}

const erasure = Buffer.from('{"op":"erase"}')

/** Whether this is the entry of store/erasure.ts. Every append asks, so it reads a few bytes in place. */
export function isErasure({ kind, record }: Entry): boolean {
  if (kind !== 'store') return false
  const from = payloadOffset(record)
  for (let at = erasure.length - 1; at >= 0; at--) if (record[from + at] !== erasure[at]) return false
  return true
}

function writeAttributes(record: Buffer, key: string | null, traceparent: string | null): void {
  const from = recordHeaderBytes + attributesHeadBytes
  record[recordHeaderBytes] = writeAttribute(record, from, key)
  record[recordHeaderBytes + 1] = writeAttribute(record, from + keyBytes(record), traceparent)
}

/** Returns its length. For such short texts, a loop is faster than a pattern and `write`. */
function writeAttribute(record: Buffer, offset: number, text: string | null): number {
  if (text === null) return 0
  let isValid = text.length >= 1 && text.length <= 255
  for (let at = 0; isValid && at < text.length; at++) {
    const code = text.charCodeAt(at)
    isValid = code >= 0x21 && code <= 0x7e
    record[offset + at] = code
  }
  if (isValid) return text.length
  throw new RangeError('Key and trace context are 1 to 255 visible ASCII characters each')
}

function isAttributed(record: Uint8Array): boolean {
  return record[45] === 1
}

function keyBytes(record: Uint8Array): number {
  return record[recordHeaderBytes] as number
}

function traceparentBytes(record: Uint8Array): number {
  return record[recordHeaderBytes + 1] as number
}

function payloadOffset(record: Uint8Array): number {
  if (!isAttributed(record)) return recordHeaderBytes
  return recordHeaderBytes + attributesHeadBytes + keyBytes(record) + traceparentBytes(record)
}

function asciiOrNull(record: Buffer, from: number, end: number): string | null {
  return from === end ? null : record.toString('latin1', from, end)
}

/** Decodes records that fill `bytes` exactly. The entries are views of it. Throws RecordError. */
export function decodeRecords(bytes: Uint8Array): Entry[] {
  const buffer = asBuffer(bytes)
  const entries: Entry[] = []
  for (let offset = 0; offset < buffer.length;) {
    const entry = decode(buffer, offset)
    entries.push(entry)
    offset += entry.record.length
  }
  return entries
}

/**
 * Decodes the record that begins at `offset`, as a view. The next record follows after `record.length`. Throws
 * RecordError.
 */
export function decodeRecordAt(bytes: Uint8Array, offset: number): Entry {
  return decode(asBuffer(bytes), offset)
}

// These functions are for scans that must not create an object per entry. The caller has verified a checksum over the
// bytes.

/** Size that the record at `offset` claims. Throws RecordError when a record of that size is impossible. */
export function recordSizeAt(bytes: Uint8Array, offset: number): number {
  if (offset + recordHeaderBytes > bytes.length) {
    throw new RecordError(offset, `its header has ${recordHeaderBytes} bytes, ${bytes.length - offset} are left`)
  }
  const size = readU32(bytes, offset + 4)
  if (size < recordHeaderBytes || size > maxRecordBytes) {
    throw new RecordError(offset, `its size is ${size}, not ${recordHeaderBytes} to ${maxRecordBytes}`)
  }
  if (offset + size > bytes.length) {
    throw new RecordError(offset, `its size is ${size}, ${bytes.length - offset} bytes are left`)
  }
  return size
}

export function recordIndexAt(bytes: Uint8Array, offset: number): number {
  return readU48(bytes, offset + 8)
}

export function recordTermAt(bytes: Uint8Array, offset: number): number {
  return readU48(bytes, offset + 14)
}

export function recordTimesAt(bytes: Uint8Array, offset: number): EntryTimes {
  return { timestampMs: readU48(bytes, offset + 20), clusterTimeMs: readU48(bytes, offset + 26) }
}

export function isConfigurationRecordAt(bytes: Uint8Array, offset: number): boolean {
  return bytes[offset + 44] === kindCodes.configuration
}

function decode(buffer: Buffer, offset: number): Entry {
  const record = buffer.subarray(offset, offset + recordSizeAt(buffer, offset))
  const stored = readU32(record, 0)
  const computed = checksumOf(record)
  if (stored !== computed) {
    throw new RecordError(offset, `its checksum is ${hex(stored)}, its bytes have ${hex(computed)}`)
  }
  const code = record[44] as number
  const kind = kinds[code]
  if (kind === undefined) throw new RecordError(offset, `its kind is ${code}, not 1 to ${kinds.length - 1}`)
  if (record[45] !== 0 && record[45] !== 1)
    throw new RecordError(offset, `its byte for attributes is ${record[45]}, not 0 or 1`)
  if (isAttributed(record)) checkAttributes(record, offset)
  return new RecordEntry(readU48(record, 8), readU48(record, 14), kind, record)
}

/** The checksum is valid, so only a faulty encoder could have written such a record. */
function checkAttributes(record: Buffer, offset: number): void {
  if (record.length < recordHeaderBytes + attributesHeadBytes || payloadOffset(record) > record.length) {
    throw new RecordError(offset, 'its attributes reach past its end')
  }
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

function hex(checksum: number): string {
  return checksum.toString(16).padStart(8, '0')
}
