// Reads the bytes of one segment from start to end: its batches, and how it ends. Pure. What a bad batch means depends
// on the other segments, so recover-log.ts decides it.

import type { BatchHeader, LogIdentity, Position } from './segment.ts'
import { batchContent, batchHeaderAt, batchHeaderBytes, isBefore, segmentHeaderBytes } from './segment.ts'

export interface SegmentEnd {
  /** End of the last good batch. */
  readonly offset: number
  /** Null when only zeros follow. */
  readonly bad: BadBatch | null
}

export interface BadBatch {
  readonly problem: string
  /** The highest durable mark in any header from the bad batch on, or null. */
  readonly mark: Position | null
  /** End of the last byte that is not zero. */
  readonly through: number
}

/** Calls `accept` for each good batch, in order. Its header and its content have been verified. */
export function scanSegment(
  segment: Buffer,
  identity: LogIdentity,
  number: number,
  accept: (header: BatchHeader, content: Buffer, offset: number) => void,
): SegmentEnd {
  let offset = segmentHeaderBytes
  while (true) {
    const header = batchHeaderAt(segment, identity, { segment: number, offset })
    const content = header && batchContent(segment, offset, header)
    if (!header || !content) return { offset, bad: badBatch(segment, identity, { segment: number, offset }, header) }
    accept(header, content, offset)
    offset += batchHeaderBytes + content.length
  }
}

export function isZero(bytes: Buffer, from: number): boolean {
  return lastNonZero(bytes, from) === -1
}

function badBatch(
  segment: Buffer,
  identity: LogIdentity,
  position: Position,
  header: BatchHeader | null,
): BadBatch | null {
  const last = lastNonZero(segment, position.offset)
  if (last === -1) return null
  const problem = header
    ? 'The content of a batch does not match its checksum.'
    : 'There is no batch where one must begin.'
  return { problem, mark: highestMark(segment, identity, position), through: last + 1 }
}

function highestMark(segment: Buffer, identity: LogIdentity, from: Position): Position | null {
  let highest: Position | null = null
  for (let offset = from.offset; offset + batchHeaderBytes <= segment.length; offset += 8) {
    const header = batchHeaderAt(segment, identity, { segment: from.segment, offset })
    if (header && (highest === null || isBefore(highest, header.mark))) highest = header.mark
  }
  return highest
}

/** Offset of the last byte from `from` on that is not zero, or -1. */
function lastNonZero(bytes: Buffer, from: number): number {
  const zeros = Buffer.alloc(Math.min(64 * 1024, Math.max(bytes.length - from, 0)))
  for (let end = bytes.length; end > from; end -= zeros.length) {
    const start = Math.max(from, end - zeros.length)
    if (bytes.compare(zeros, 0, end - start, start, end) === 0) continue
    let at = end - 1
    while (bytes[at] === 0) at--
    return at
  }
  return -1
}
