// The files of the log. A segment is created at full size, filled with zeros, before it is used. Batches are then
// written one after the other, so an append is one write and one sync without a change of metadata. Little-endian
// throughout.
//
//  segment  0000000001.segment, numbered from 1 without gaps
//  ┌────────┬─────────┬─────────┬─────┬─────────────────────────────┐
//  │ header │ batch 1 │ batch 2 │  …  │ zeros: the end of the data  │
//  └────────┴─────────┴─────────┴─────┴─────────────────────────────┘
//
//  header   offset bytes
//                0     8  "RAFT-LOG"
//                8     4  format version, 2
//               12     4  crc32 of the cluster's name
//               16     4  crc32 of the data directory's incarnation: segments of two directories never mix
//               20     4  number of the segment
//               24     4  0
//               28     4  crc32 over the bytes 0 to 28
//
//  batch    begins at a multiple of 8, so that later batches can be found after damage
//                0     4  "RBAT"
//                4     4  crc32 over the bytes 8 to 48: a header can be trusted alone
//                8     4  crc32 of the incarnation
//               12     4  number of the segment  ┐ position of this batch, so that a copy of a batch inside
//               16     4  offset of the batch    ┘ a payload is never taken for a batch
//               20     4  number of a segment    ┐ the durable mark: when this batch was written, the log was
//               24     4  offset in it           ┘ known to be on the disk up to here
//               28     4  bytes of records and padding, a multiple of 8
//               32     4  crc32 over the records and padding
//               36     4  number of records
//               40     6  index of the first record's entry
//               46     2  0
//               48     …  records (see record.ts), then zeros up to the multiple of 8
//
// Truncation has no format of its own: a batch whose first index is not after the last one replaces everything from
// that index on. So no durable byte ever changes, and one write removes the old tail and adds the new one.
//
// A batch without records and with index 0 only carries the mark. A batch without records and with another index says
// that the log begins again with that index, after a snapshot, and holds nothing from before. Its content is the term
// of the previous entry (6 bytes) and 2 zeros. Segments that a snapshot replaces are removed in ascending order. Then
// the log begins with the first entry that it still holds.

import { crc32 } from 'node:zlib'
import type { EntryId } from '../../raft/entry.ts'
import { readU32, readU48, writeU32, writeU48 } from '../little-endian.ts'

export const segmentHeaderBytes = 32
export const batchHeaderBytes = 48
export const formatVersion = 2

const segmentMagic = Buffer.from('RAFT-LOG')
const batchMagic = Buffer.from('RBAT').readUInt32LE()
const namePattern = /^(\d{10})\.segment$/

/** A position in the log's files. */
export interface Position {
  readonly segment: number
  readonly offset: number
}

/** Two checksums in every segment that say which log it belongs to. */
export interface LogIdentity {
  readonly cluster: number
  readonly incarnation: number
}

export interface BatchHeader {
  readonly mark: Position
  readonly contentBytes: number
  readonly contentChecksum: number
  readonly records: number
  readonly firstIndex: number
}

export function logIdentity(cluster: string, incarnation: string): LogIdentity {
  return { cluster: crc32(cluster), incarnation: crc32(incarnation) }
}

export function segmentName(number: number): string {
  return `${String(number).padStart(10, '0')}.segment`
}

/** Null when this is not the name of a segment. */
export function segmentNumber(name: string): number | null {
  const digits = namePattern.exec(name)?.[1]
  return digits === undefined ? null : Number(digits)
}

export function isBefore(a: Position, b: Position): boolean {
  return a.segment !== b.segment ? a.segment < b.segment : a.offset < b.offset
}

export function paddedTo8(bytes: number): number {
  return Math.ceil(bytes / 8) * 8
}

export function encodeSegmentHeader(identity: LogIdentity, number: number): Buffer {
  const header = Buffer.alloc(segmentHeaderBytes)
  segmentMagic.copy(header)
  writeU32(header, 8, formatVersion)
  writeU32(header, 12, identity.cluster)
  writeU32(header, 16, identity.incarnation)
  writeU32(header, 20, number)
  writeU32(header, 28, crc32(header.subarray(0, 28)))
  return header
}

/** Why the header of segment `number` cannot be used, as a sentence, or null. */
export function segmentHeaderProblem(bytes: Buffer, identity: LogIdentity, number: number): string | null {
  if (bytes.length < segmentHeaderBytes)
    return `It has ${bytes.length} bytes, its header alone has ${segmentHeaderBytes}.`
  if (!bytes.subarray(0, 8).equals(segmentMagic)) return 'It does not begin like a segment.'
  const version = readU32(bytes, 8)
  if (readU32(bytes, 28) !== crc32(bytes.subarray(0, 28))) {
    // A later format may keep its checksum elsewhere, so this cannot be distinguished from damage.
    if (version !== formatVersion)
      return `Its header is damaged, or of format ${version}; this program reads ${formatVersion}.`
    return 'Its header is damaged: the checksum does not match.'
  }
  if (version !== formatVersion) return `It is of format ${version}, this program reads format ${formatVersion}.`
  if (readU32(bytes, 12) !== identity.cluster) return 'It belongs to another cluster.'
  if (readU32(bytes, 16) !== identity.incarnation)
    return "It belongs to another node's data directory, or an earlier one's."
  if (readU32(bytes, 20) !== number) return `Its header says that it is segment ${readU32(bytes, 20)}: it was renamed.`
  return null
}

/** Fills in the header at the start of `batch`. The content must already follow it. */
export function sealBatch(
  batch: Buffer,
  fields: { identity: LogIdentity; position: Position; mark: Position; records: number; firstIndex: number },
): void {
  const content = batch.subarray(batchHeaderBytes)
  writeU32(batch, 0, batchMagic)
  writeU32(batch, 8, fields.identity.incarnation)
  writeU32(batch, 12, fields.position.segment)
  writeU32(batch, 16, fields.position.offset)
  writeU32(batch, 20, fields.mark.segment)
  writeU32(batch, 24, fields.mark.offset)
  writeU32(batch, 28, content.length)
  writeU32(batch, 32, crc32(content))
  writeU32(batch, 36, fields.records)
  writeU48(batch, 40, fields.firstIndex)
  batch[46] = 0
  batch[47] = 0
  writeU32(batch, 4, crc32(batch.subarray(8, batchHeaderBytes)))
}

/** Size of the content of a batch with which the log begins again. */
export const beginningBytes = 8

export function encodeBeginning(content: Uint8Array, termBefore: number): void {
  writeU48(content, 0, termBefore)
  content[6] = 0
  content[7] = 0
}

/** The entry after which the log begins again with this batch. Null for any other batch. */
export function restartPointOf(header: BatchHeader, content: Uint8Array): EntryId | null {
  if (header.records > 0 || header.firstIndex === 0 || content.length !== beginningBytes) return null
  return { index: header.firstIndex - 1, term: readU48(content, 0) }
}

/**
 * Header of the batch at this position, or null when none can be trusted. The content is not checked. If `segment` is
 * only a part of the file, `offset` says where the batch begins in that part.
 */
export function batchHeaderAt(
  segment: Buffer,
  identity: LogIdentity,
  position: Position,
  offset = position.offset,
): BatchHeader | null {
  if (offset + batchHeaderBytes > segment.length || readU32(segment, offset) !== batchMagic) return null
  const checksum = crc32(segment.subarray(offset + 8, offset + batchHeaderBytes))
  if (readU32(segment, offset + 4) !== checksum) return null
  if (readU32(segment, offset + 8) !== identity.incarnation) return null
  if (readU32(segment, offset + 12) !== position.segment || readU32(segment, offset + 16) !== position.offset)
    return null
  return {
    mark: { segment: readU32(segment, offset + 20), offset: readU32(segment, offset + 24) },
    contentBytes: readU32(segment, offset + 28),
    contentChecksum: readU32(segment, offset + 32),
    records: readU32(segment, offset + 36),
    firstIndex: readU48(segment, offset + 40),
  }
}

/**
 * Size of the batch at `offset` if it holds no entry from `index` on, or else 0. This is quick because it skips the
 * header's checksum. So after damage, the caller may miss entries.
 */
export function bytesToSkip(segment: Buffer, offset: number, index: number): number {
  if (offset + batchHeaderBytes > segment.length || readU32(segment, offset) !== batchMagic) return 0
  const records = readU32(segment, offset + 36)
  if (records > 0 && readU48(segment, offset + 40) + records > index) return 0
  return batchHeaderBytes + readU32(segment, offset + 28)
}

/** The batch's records and padding, or null when they are not what was written. */
export function batchContent(segment: Buffer, offset: number, header: BatchHeader): Buffer | null {
  const from = offset + batchHeaderBytes
  if (from + header.contentBytes > segment.length) return null
  const content = segment.subarray(from, from + header.contentBytes)
  return crc32(content) === header.contentChecksum ? content : null
}
