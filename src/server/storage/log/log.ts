// The durable log. It appends batches, with one write and one sync each, and reads entries from anywhere.
// The owner makes one call of `append` or `mark` at a time. Reads may run meanwhile.

import assert from 'node:assert/strict'

import type { Entry, EntryId } from '../../raft/entry.ts'
import type { Disk, DiskFile } from '../disk/disk.ts'
import type { EntryIndex } from './entry-index.ts'
import { LogReader } from './log-reader.ts'
import type { PastKeeper } from './past-keeper.ts'
import { isErasure } from './record.ts'
import type { ScannedLog } from './recover-log.ts'
import type { Position } from './segment.ts'
import {
  batchHeaderBytes,
  beginningBytes,
  encodeBeginning,
  paddedTo8,
  sealBatch,
  segmentHeaderBytes,
  segmentName,
} from './segment.ts'
import { type AllocatorOptions, SegmentAllocator } from './segment-allocator.ts'

/**
 * Size limit of one batch. It limits how long a write blocks the event loop, and how much space the unused end of a
 * segment can waste.
 */
export const maxBatchBytes = 1024 * 1024

/** Unit in which file systems read and write. */
const blockBytes = 4096

export interface LogOptions extends AllocatorOptions {
  /** A second handle of the log's disk, for reading old entries. */
  readonly reading: Disk
  /** Keeps compacted segments for `restore --until`. When this is absent, compacted segments are removed. */
  readonly past?: PastKeeper
}

/** The Raft log on disk: a series of segment files, to which entries are appended in synced batches. */
export class Log {
  readonly #options: LogOptions
  readonly #index: EntryIndex
  readonly #reader: LogReader
  readonly #allocator: SegmentAllocator
  /**
   * Number of the oldest segment that was not yet queued for removal. Until `start` is called, it can be lower than
   * `#wantedFrom`, the oldest segment that the log needs.
   */
  #firstSegment: number
  #wantedFrom: number
  #releasedThrough: number
  #isStarted = false
  #file: DiskFile
  /** Where the next batch begins: after the last one, or in a new segment. */
  #end: Position
  /** End of the last durable batch. The first write into a new segment may fail, so this is not always `#end`. */
  #durableEnd: Position
  /** Whether the last batch is an empty one from `mark`, which proves that all earlier batches were durable. */
  #isMarked = false
  /** The buffer in which batches are encoded. It is reused for every batch of the usual size. */
  #scratch: Buffer = Buffer.allocUnsafeSlow(64 * 1024)

  private constructor(options: LogOptions, scanned: ScannedLog, file: DiskFile) {
    const { contents, segments, end } = scanned
    this.#options = options
    this.#index = contents.index
    this.#reader = new LogReader(options.reading, options.directory, this.#index)
    const unused = segments.filter((number) => number > end.segment)
    this.#allocator = new SegmentAllocator(options, end.segment, unused)
    this.#firstSegment = segments[0] as number
    this.#wantedFrom = contents.baseSegment
    this.#releasedThrough = contents.index.baseIndex
    this.#file = file
    this.#end = end
    this.#durableEnd = end
  }

  static async open(options: LogOptions, scanned: ScannedLog): Promise<Log> {
    const path = `${options.directory}/${segmentName(scanned.end.segment)}`
    return new Log(options, scanned, await options.disk.open(path, 'update'))
  }

  /**
   * Starts to create segments in advance, and to remove old segments that a crash left. Failures there go to
   * `onFailure`.
   */
  start(): void {
    this.#allocator.prepare()
    this.#isStarted = true
    this.#retireCompactedSegments()
  }

  /** Index of the entry before the first one that can be read. */
  get baseIndex(): number {
    return this.#index.baseIndex
  }

  /**
   * Index through which the log is compacted. Unlike `baseIndex`, this index advances only when the segments before
   * that entry have been queued for removal.
   */
  get releasedThrough(): number {
    return this.#releasedThrough
  }

  /** Adds up entry sizes backwards from `index`. Returns the index at which the sum exceeds `bytes`, or 0 if never. */
  lastBeyond(index: number, bytes: number): number {
    return this.#index.lastBeyond(index, bytes)
  }

  /** Makes the entries from `index` on unreadable. Call it before an append that replaces them. */
  forget(index: number): void {
    this.#index.truncate(index)
  }

  /** Makes all current entries unreadable. Call it before the log begins again after `baseIndex`. */
  forgetAll(baseIndex: number): void {
    this.#index.reset(baseIndex)
  }

  /**
   * Removes the entries through this one, which must be durable. Segments that are no longer needed are removed in the
   * background.
   */
  compact(through: EntryId): void {
    const position = this.#index.position(through.index)
    assert(position !== null, `entry ${through.index} is not in the log`)
    this.#index.compact(through.index)
    // Keep the segment with the last compacted entry, because that entry tells the next start where the log begins.
    this.#wantedFrom = position.segment
    this.#releasedThrough = through.index
    this.#retireCompactedSegments()
  }

  /**
   * Appends the entries, and resolves when they are durable. They must be contiguous, and replace existing entries from
   * their first index on. `replacedFrom()` returns the first index that a newer save has replaced meanwhile. Entries
   * from that index on stay unreadable.
   */
  async append(entries: readonly Entry[], replacedFrom: () => number): Promise<void> {
    for (let from = 0; from < entries.length;) {
      const through = batchEnd(entries, from)
      const first = (entries[from] as Entry).index
      if (isErasure(entries[from] as Entry)) await this.beginSegment()
      const { segment, offset } = await this.#write(this.#encode(entries, from, through), through - from, first)
      const limit = replacedFrom()
      if (first < limit) this.#index.truncate(first)
      let at = offset + batchHeaderBytes
      for (; from < through; from++) {
        const { index, record } = entries[from] as Entry
        if (index < limit) {
          const { lastIndex } = this.#index
          if (index !== lastIndex + 1) assert.fail(`entry ${index} was written after ${lastIndex}`)
          this.#index.append(segment, at, record.length)
        }
        at += record.length
      }
    }
  }

  /**
   * Resolves when the log durably begins again after this entry, without anything that it held. The entry's snapshot
   * must be durable. Call `forgetAll` first. The old segments are removed in the background.
   */
  async beginAfter(base: EntryId): Promise<void> {
    const bytes = this.#space(batchHeaderBytes + beginningBytes)
    encodeBeginning(bytes.subarray(batchHeaderBytes), base.term)
    const { segment } = await this.#write(bytes, 0, base.index + 1)
    this.#options.past?.restarted({ segment, index: base.index })
    this.#wantedFrom = segment
    this.#releasedThrough = base.index
    this.#retireCompactedSegments()
  }

  /** Durably switches the log to a new segment. Erasing deleted data needs that, as only whole segments are removed. */
  async beginSegment(): Promise<void> {
    if (this.#end.offset === segmentHeaderBytes) return
    await this.#rollOver()
    this.#isMarked = false
    await this.mark()
  }

  /** Writes an empty batch. It proves that everything before it was durable. */
  async mark(): Promise<void> {
    if (this.#isMarked) return
    if (!this.#hasRoomHere) await this.#rollOver()
    await this.#writeInCurrentSegment(Buffer.alloc(batchHeaderBytes), 0, 0)
    this.#isMarked = true
  }

  /** Whether the current segment has room for one more empty batch. Only an oversized batch leaves no such room. */
  get #hasRoomHere(): boolean {
    return this.#end.offset + batchHeaderBytes <= this.#options.segmentBytes
  }

  read(from: number, through: number, maxBytes: number): Promise<Entry[]> {
    return this.#reader.read(from, through, maxBytes)
  }

  async close(): Promise<void> {
    await this.#allocator.close()
    await this.#file.close()
  }

  /** Writes one batch and resolves with its position when it is durable. `bytes` begins with space for the header. */
  async #write(bytes: Buffer, records: number, firstIndex: number): Promise<Position> {
    // Always leave room after the last batch of a segment for the empty batch that `mark` writes.
    const full = this.#end.offset + bytes.length + batchHeaderBytes > this.#options.segmentBytes
    // A batch larger than a segment gets its own segment, which grows during the write.
    if (full && this.#end.offset > segmentHeaderBytes) await this.#rollOver()
    return await this.#writeInCurrentSegment(bytes, records, firstIndex)
  }

  /** Writes and syncs one batch at the end of the current segment, and resolves with the batch's position. */
  async #writeInCurrentSegment(bytes: Buffer, records: number, firstIndex: number): Promise<Position> {
    const position = this.#end
    this.#isMarked = false
    sealBatch(bytes, { identity: this.#options.identity, position, mark: this.#durableEnd, records, firstIndex })
    await this.#put(bytes, position.offset)
    await this.#file.sync()
    this.#end = { segment: position.segment, offset: position.offset + bytes.length }
    this.#durableEnd = this.#end
    this.#allocator.used(this.#end.offset)
    return position
  }

  /**
   * Writes into the page cache. Only a copy-on-write file system, or a batch larger than a segment, may have to wait
   * for disk space.
   */
  async #put(batch: Buffer, offset: number): Promise<void> {
    const bytes = this.#upToBlock(batch, offset)
    try {
      this.#file.write(bytes, offset)
    } catch (error) {
      // The partial write was not acknowledged, and nothing follows it. After a crash it is a torn tail.
      await this.#options.space.retry(error, bytes.length, () => this.#file.write(bytes, offset))
    }
  }

  /** Copies the records of `entries.slice(from, through)` into a batch, leaving space for the batch's header. */
  #encode(entries: readonly Entry[], from: number, through: number): Buffer {
    let content = 0
    for (let at = from; at < through; at++) content += (entries[at] as Entry).record.length
    const batch = this.#space(batchHeaderBytes + paddedTo8(content))
    let offset = batchHeaderBytes
    for (let at = from; at < through; at++) {
      const { record } = entries[at] as Entry
      batch.set(record, offset)
      offset += record.length
    }
    batch.fill(0, offset)
    return batch
  }

  /** Memory for a batch. The underlying buffer has room for another block after it, which `#upToBlock` uses. */
  #space(bytes: number): Buffer {
    if (bytes + blockBytes <= this.#scratch.length) return this.#scratch.subarray(0, bytes)
    const buffer = Buffer.allocUnsafeSlow(bytes + blockBytes)
    if (bytes <= 2 * maxBatchBytes) this.#scratch = buffer
    return buffer.subarray(0, bytes)
  }

  /**
   * Pads the batch with zeros to the end of its last disk block. The segment already holds zeros there. Without
   * padding, the kernel must first read a block that is not in the page cache, which blocks the event loop for about a
   * millisecond. The empty batch of `mark` is not padded, but its block is still cached from the previous write.
   */
  #upToBlock(batch: Buffer, offset: number): Buffer {
    const end = offset + batch.length
    const room = Math.min(this.#options.segmentBytes - end, batch.buffer.byteLength - batch.length)
    const zeros = Math.max(Math.min(-end & (blockBytes - 1), room), 0)
    return Buffer.from(batch.buffer, batch.byteOffset, batch.length + zeros).fill(0, batch.length)
  }

  /** Queues the segments that the log no longer needs for removal, or for being kept for `restore --until`. */
  #retireCompactedSegments(): void {
    if (!this.#isStarted) return
    const { space, past } = this.#options
    for (; this.#firstSegment < this.#wantedFrom; this.#firstSegment++) {
      const number = this.#firstSegment
      if (past) space.removeBy(() => past.retire(number, () => !space.isFull))
      else space.remove(segmentName(number))
    }
  }

  /** Closes the current segment, and moves the log's end to the next one. */
  async #rollOver(): Promise<void> {
    // Mark the last batch as durable before a long wait for a segment. Otherwise damage to it would look like a torn
    // write.
    if (this.#hasRoomHere && !this.#allocator.isReady) await this.mark()
    const { number, file } = await this.#allocator.take()
    await this.#file.close()
    this.#file = file
    this.#end = { segment: number, offset: segmentHeaderBytes }
  }
}

/** Returns the position in `entries` at which the next batch ends. A batch has at least one entry. */
function batchEnd(entries: readonly Entry[], from: number): number {
  let bytes = (entries[from] as Entry).record.length
  let through = from + 1
  for (; through < entries.length; through++) {
    bytes += (entries[through] as Entry).record.length
    if (bytes > maxBatchBytes || isErasure(entries[through] as Entry)) break
  }
  return through
}
