// Recomputes the checksums of damaged files, so that they do not reveal the damage. An attacker would do the same.

import { crc32 } from 'node:zlib'
import { logFileNamed } from '../../../../src/server/recovery/backups/log-file.ts'
import { batchHeaderBytes, segmentHeaderBytes, segmentNumber } from '../../../../src/server/storage/log/segment.ts'
import {
  chunkHeadBytes,
  snapshotHeaderBytes,
  snapshotId,
} from '../../../../src/server/storage/snapshots/snapshot-file.ts'

const slotHeaderBytes = 24
const logFileHeaderBytes = 32

export function withChecksums(name: string, bytes: Buffer): Buffer {
  const sealed = Buffer.from(bytes)
  if (segmentNumber(name) !== null) sealSegment(sealed)
  else if (snapshotId(name) !== null) sealSnapshot(sealed)
  else if (logFileNamed('', name) !== null) sealLogFile(sealed)
  else sealSlots(sealed)
  return sealed
}

function sealSegment(bytes: Buffer): void {
  seal(bytes, 28, 0, 28)
  for (let offset = segmentHeaderBytes; offset + batchHeaderBytes < bytes.length;) {
    const end = offset + batchHeaderBytes + bytes.readUInt32LE(offset + 28)
    if (end > bytes.length || bytes.readUInt32LE(offset) === 0) return
    for (let record = offset + batchHeaderBytes; record + 8 < end;) {
      const size = bytes.readUInt32LE(record + 4)
      if (size < 8 || record + size > end) break
      seal(bytes, record, record + 4, record + size)
      record += size
    }
    seal(bytes, offset + 32, offset + batchHeaderBytes, end)
    seal(bytes, offset + 4, offset + 8, offset + batchHeaderBytes)
    offset = end
  }
}

function sealSnapshot(bytes: Buffer): void {
  if (bytes.length < snapshotHeaderBytes) return
  let offset = snapshotHeaderBytes + bytes.readUInt32LE(16)
  seal(bytes, 20, snapshotHeaderBytes, offset)
  seal(bytes, 28, 0, 28)
  while (offset + chunkHeadBytes <= bytes.length) {
    const end = offset + chunkHeadBytes + bytes.readUInt32LE(offset + 4)
    if (end > bytes.length) return
    const isLast = bytes[offset + 8] === 0
    if (isLast && end <= bytes.length - 4) bytes.writeUIntLE(end + 4, end - 6, 6)
    seal(bytes, offset, offset + 4, end)
    if (isLast) seal(bytes, end, 0, end)
    offset = isLast ? bytes.length : end
  }
}

function sealLogFile(bytes: Buffer): void {
  for (let record = logFileHeaderBytes; record + 8 < bytes.length;) {
    const size = bytes.readUInt32LE(record + 4)
    if (size < 8 || record + size > bytes.length) break
    seal(bytes, record, record + 4, record + size)
    // The header repeats the checksum of the last record.
    bytes.copy(bytes, 24, record, record + 4)
    record += size
  }
  seal(bytes, 28, 0, 28)
}

function sealSlots(bytes: Buffer): void {
  for (const offset of [0, bytes.length / 2]) {
    if (!Number.isInteger(offset) || offset + slotHeaderBytes > bytes.length) return
    const end = offset + slotHeaderBytes + bytes.readUInt32LE(offset + 12)
    seal(bytes, offset + 4, offset + 8, Math.min(end, bytes.length))
  }
}

/** Writes the checksum over the bytes from `from` to `to`. */
function seal(bytes: Buffer, at: number, from: number, to: number): void {
  if (at + 4 <= bytes.length) bytes.writeUInt32LE(crc32(bytes.subarray(from, to)), at)
}
