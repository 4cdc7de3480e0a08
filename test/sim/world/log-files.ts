// Reads the durable part of a log from outside, with the segment format of the production code but its own loop over
// the batches.

import {
  type BatchHeader,
  batchHeaderAt,
  batchHeaderBytes,
  type LogIdentity,
  logIdentity,
  segmentHeaderBytes,
  segmentNumber,
} from '../../../src/server/storage/log/segment.ts'
import type { SimDisk } from './disk.ts'
import type { Inode } from './inode.ts'

export interface SegmentFile {
  readonly path: string
  readonly inode: Inode
  readonly number: number
}

/** The segments of a disk in ascending order. */
export function segmentsOf(disk: SimDisk): SegmentFile[] {
  return [...disk.durableFiles]
    .map(([path, inode]) => ({ path, inode, number: segmentNumber(path.split('/').at(-1) ?? '') ?? 0 }))
    .filter(({ number }) => number > 0)
    .sort((a, b) => a.number - b.number)
}

/** Returns null before the first start of a node. */
export function logIdentityOf(disk: SimDisk, directory: string): LogIdentity | null {
  const bytes = disk.durableFiles.get(`${directory}/metafile`)?.durable.bytes
  const incarnation = bytes && /"incarnation":"([0-9a-f]+)"/.exec(bytes.toString('latin1'))?.[1]
  return incarnation ? logIdentity('simulated', incarnation) : null
}

export function* batchesOf({ inode, number }: SegmentFile, identity: LogIdentity): Generator<BatchHeader> {
  const { bytes } = inode.durable
  for (let offset = segmentHeaderBytes; ;) {
    const header = batchHeaderAt(bytes, identity, { segment: number, offset })
    if (header === null) return
    yield header
    offset += batchHeaderBytes + header.contentBytes
  }
}

/**
 * Whether a segment is left that holds only compacted entries. The segment with the entry at `baseIndex`, or a later
 * one, stays.
 */
export function holdsGivenUpSegment(disk: SimDisk, directory: string, baseIndex: number): boolean {
  const identity = logIdentityOf(disk, directory)
  const second = segmentsOf(disk)[1]
  if (identity === null || second === undefined) return false
  for (const { records, firstIndex } of batchesOf(second, identity)) if (records > 0) return firstIndex <= baseIndex
  return false
}
