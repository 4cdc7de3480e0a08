// Reads the whole log at the start, and tells corruption from a torn write. At most one write is in progress, so only
// the last batch can be torn. Each batch has a durable mark: the position up to which the log was durable when the
// batch was written. A bad batch before the highest mark, or before a segment with data, is corruption and is refused.
// Any other bad batch is taken for a torn write, and is cut off. Damage to the last write looks the same. So
// the start also compares the log with the metafile, and the node is unconfirmed afterwards (raft/confirmation.ts).

import { messageOf } from '../../base/errors.ts'
import { damaged, misplaced } from '../damage.ts'
import { type Disk, type ReadOnlyDisk, readWhole, withFile } from '../disk/disk.ts'
import { LogContents } from './log-contents.ts'
import { recordTermAt } from './record.ts'
import type { BadBatch } from './scan-segment.ts'
import { isZero, scanSegment } from './scan-segment.ts'
import type { BatchHeader, LogIdentity, Position } from './segment.ts'
import {
  batchHeaderBytes,
  isBefore,
  segmentHeaderBytes,
  segmentHeaderProblem,
  segmentName,
  segmentNumber,
} from './segment.ts'

/** What the start cut off the end of the log: the remains of a write that was interrupted or damaged. */
export interface TornTail {
  readonly file: string
  readonly offset: number
  readonly bytes: number
  readonly problem: string
}

/**
 * What the log's files hold. Nothing has been changed in them. It grows during the scan, so that a report can include
 * the part before damage.
 */
export interface ScannedLog {
  readonly contents: LogContents
  /** In ascending order, without gaps. */
  readonly segments: readonly number[]
  /** The segments that were read. */
  readonly read: Map<number, SegmentContents>
  /** Where the last batch begins, and where it ends. */
  lastBatch: Position | null
  end: Position
  /** The last position up to which the log is known to have been durable. Null when no batch names one. */
  mark: DurableMark | null
  torn: { readonly at: Position; readonly bad: BadBatch } | null
}

export interface SegmentContents {
  batches: number
  /** End of the last good batch. */
  usedBytes: number
  /** Range of the entries in good batches, including entries that were replaced later. Null when there are none. */
  entries: {
    readonly first: number
    readonly last: number
    readonly lowestTerm: number
    readonly highestTerm: number
  } | null
}

export interface DurableMark {
  readonly position: Position
  /** The last entry before the mark. Null when the mark lies after the part that could be read. */
  readonly index: number | null
}

/** Lists the segments. `readLog` then reads them. */
export async function findLog(disk: ReadOnlyDisk, directory: string): Promise<ScannedLog> {
  const segments = await segmentNumbers(disk, directory)
  const first = segments[0] as number
  const end = { segment: first, offset: segmentHeaderBytes }
  return { contents: new LogContents(first), segments, read: new Map(), end, lastBatch: null, mark: null, torn: null }
}

/** Rejects with FatalError (dataError) when durable bytes are not what was written. */
export async function readLog(
  disk: ReadOnlyDisk,
  directory: string,
  identity: LogIdentity,
  log: ScannedLog,
): Promise<void> {
  for await (const { number, bytes } of readSegments(disk, directory, identity, log.segments)) {
    const path = `${directory}/${segmentName(number)}`
    const segment: SegmentContents = { batches: 0, usedBytes: segmentHeaderBytes, entries: null }
    log.read.set(number, segment)
    if (log.torn) {
      if (!isZero(bytes, segmentHeaderBytes))
        throw corrupt(directory, log.torn.at, `${log.torn.bad.problem} Segment ${number} was written after it.`)
      continue
    }
    const ending = scanSegment(bytes, identity, number, (header, content, offset) => {
      noteMark(log, header.mark)
      if (isBefore(log.end, header.mark)) {
        const mark = `segment ${header.mark.segment}, offset ${header.mark.offset}`
        throw corrupt(directory, log.end, `The log was durable up to ${mark}, but it is empty from here on.`)
      }
      try {
        log.contents.add(header, content, { segment: number, offset: offset + batchHeaderBytes })
      } catch (error) {
        throw damaged(path, offset, messageOf(error))
      }
      segment.batches++
      segment.usedBytes = offset + batchHeaderBytes + content.length
      log.lastBatch = { segment: number, offset }
      log.end = { segment: number, offset: segment.usedBytes }
      if (header.records > 0) segment.entries = widened(segment.entries, header, content, log.contents.lastTerm)
    })
    if (ending.bad) {
      const { bad, offset } = ending
      log.torn = { at: { segment: number, offset }, bad }
      if (bad.mark) noteMark(log, bad.mark)
      if (bad.mark && isBefore(log.torn.at, bad.mark)) {
        throw corrupt(directory, log.torn.at, `${bad.problem} The log was durable beyond this batch.`)
      }
    }
  }
}

function noteMark(log: ScannedLog, position: Position): void {
  if (log.mark !== null && !isBefore(log.mark.position, position)) return
  // At most one write is in progress, so a mark is the end of the previous batch, unless something is missing.
  const isEnd = log.end.segment === position.segment && log.end.offset === position.offset
  log.mark = { position, index: isEnd ? log.contents.lastIndex : null }
}

/** Adds the entries of a batch, whose terms never decrease. */
function widened(
  entries: SegmentContents['entries'],
  { firstIndex, records }: BatchHeader,
  content: Buffer,
  lastTerm: number,
): SegmentContents['entries'] {
  const firstTerm = recordTermAt(content, 0)
  return {
    first: Math.min(entries?.first ?? firstIndex, firstIndex),
    last: Math.max(entries?.last ?? 0, firstIndex + records - 1),
    lowestTerm: Math.min(entries?.lowestTerm ?? firstTerm, firstTerm),
    highestTerm: Math.max(entries?.highestTerm ?? 0, lastTerm),
  }
}

/** Prepares the scanned log for appends. */
export async function settleLog(disk: Disk, directory: string, log: ScannedLog): Promise<void> {
  const { torn } = log
  await makeCertain(disk, directory, log)
  if (torn) await cut(disk, directory, torn)
}

/** The torn tail that settleLog cuts off, or null. */
export function tornTailOf(directory: string, torn: ScannedLog['torn']): TornTail | null {
  if (torn === null) return null
  const { at, bad } = torn
  const file = `${directory}/${segmentName(at.segment)}`
  return { file, offset: at.offset, bytes: bad.through - at.offset, problem: bad.problem }
}

/** True when no segment holds anything. Then the founding of the directory is not complete. */
export async function isLogUnused(disk: ReadOnlyDisk, directory: string): Promise<boolean> {
  const buffer = Buffer.allocUnsafeSlow(1024 * 1024)
  for (const name of await disk.list(directory)) {
    if (segmentNumber(name) === null) continue
    const isUnused = await withFile(disk.open(`${directory}/${name}`, 'read'), async (file) => {
      for (let at = 0, count = buffer.length; count === buffer.length; at += count) {
        count = await file.read(buffer, at)
        if (!isZero(buffer.subarray(0, count), at === 0 ? segmentHeaderBytes : 0)) return false
      }
      return true
    })
    if (!isUnused) return false
  }
  return true
}

async function segmentNumbers(disk: ReadOnlyDisk, directory: string): Promise<number[]> {
  const names = await disk.list(directory)
  const numbers = names.map(segmentNumber).filter((number) => number !== null)
  const first = numbers[0]
  if (first === undefined)
    throw misplaced(`${directory}/${segmentName(1)}`, 'It is missing, and there are no other segments.')
  for (const [at, number] of numbers.entries()) {
    if (number === first + at) continue
    throw misplaced(`${directory}/${segmentName(first + at)}`, `It is missing between segments ${first} and ${number}.`)
  }
  return numbers
}

/** Reuses one buffer: the bytes of a segment are valid only until the next one is read. */
async function* readSegments(
  disk: ReadOnlyDisk,
  directory: string,
  identity: LogIdentity,
  numbers: readonly number[],
): AsyncGenerator<{ number: number; bytes: Buffer }> {
  let buffer: Buffer | null = null
  for (const number of numbers) {
    const path = `${directory}/${segmentName(number)}`
    buffer = await readWhole(disk, path, buffer)
    const problem = segmentHeaderProblem(buffer, identity, number)
    if (problem !== null) throw misplaced(path, problem)
    yield { number, bytes: buffer }
  }
}

/**
 * The last batch may exist only in the page cache, because the process died before its sync or the sync failed. Writing
 * and syncing the same bytes again makes it durable before anything depends on it.
 */
async function makeCertain(disk: Disk, directory: string, { lastBatch, end }: ScannedLog): Promise<void> {
  await disk.syncDirectory(directory)
  if (lastBatch === null) return
  const { segment, offset } = lastBatch
  await withFile(disk.open(`${directory}/${segmentName(segment)}`, 'update'), async (file) => {
    const bytes = Buffer.allocUnsafeSlow(end.offset - offset)
    await file.read(bytes, offset)
    file.write(bytes, offset)
    await file.sync()
  })
}

async function cut(disk: Disk, directory: string, { at, bad }: NonNullable<ScannedLog['torn']>): Promise<void> {
  await withFile(disk.open(`${directory}/${segmentName(at.segment)}`, 'update'), async (file) => {
    await file.zeroFill(at.offset, bad.through)
    await file.sync()
  })
}

function corrupt(directory: string, at: Position, problem: string): Error {
  return damaged(`${directory}/${segmentName(at.segment)}`, at.offset, problem)
}
