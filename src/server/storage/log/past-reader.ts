// Reads compacted entries from the segments that still hold them, while the node runs. Its time does not depend on the
// length of the past log. A segment also holds entries that were replaced later, so the caller names the term of each
// index: an index and a term identify an entry.

import type { PastRange } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { unlessMissing, withFile } from '../disk/disk.ts'
import { ShortenedError } from '../guard/guarded-file.ts'
import { readSegmentHead } from './past-keeper.ts'
import { withPast } from './past-segments.ts'
import { decodeRecordAt, RecordError } from './record.ts'
import {
  batchHeaderAt,
  batchHeaderBytes,
  bytesToSkip,
  segmentHeaderBytes,
  segmentName,
  segmentNumber,
} from './segment.ts'

/** Each read gives the event loop a turn. */
const windowBytes = 1024 * 1024

type Source = Parameters<typeof readSegmentHead>[0]

/** Returns consecutive entries from `range.from` on. They end early at a gap or at damage, and may be none. */
export async function readPastEntries(given: Source, range: PastRange): Promise<readonly Entry[]> {
  const source = { ...given, disk: await withPast(given.disk, given.directory) }
  const segments = (await source.disk.list(source.directory)).flatMap((name) => segmentNumber(name) ?? [])
  const page = new Page(range)
  try {
    for (const segment of await segmentsFrom(source, segments, range.from))
      if (!(await scan(source, segment, page))) break
  } catch (error) {
    // The node may delete a past segment at any time. Damage in one must not stop a node that does not need it.
    if (!(error instanceof RecordError || error instanceof ShortenedError)) unlessMissing(error)
  }
  return page.entries
}

/** A segment that begins by `index` has replaced everything from there on, so no earlier segment is needed. */
async function segmentsFrom(source: Source, segments: readonly number[], index: number): Promise<readonly number[]> {
  let [low, high] = [0, segments.length]
  while (high - low > 1) {
    const middle = (low + high) >> 1
    const segment = segments[middle] as number
    const { baseIndex } = await readSegmentHead(source, segment, segmentName(segment))
    if (baseIndex !== null && baseIndex < index) low = middle
    else high = middle
  }
  return segments.slice(low)
}

/** Passes the segment's batches to the page. Resolves with whether the page wants more. */
function scan({ disk, directory, identity }: Source, segment: number, page: Page): Promise<boolean> {
  return withFile(disk.open(`${directory}/${segmentName(segment)}`, 'read'), async (file) => {
    let window: Buffer = Buffer.alloc(0)
    let windowOffset = 0
    let buffer = window
    async function read(offset: number, bytes: number): Promise<void> {
      // The page's entries point into the buffer, so it is reused only during the search for the first one.
      if (page.entries.length > 0 || buffer.length < bytes)
        buffer = Buffer.allocUnsafeSlow(Math.max(bytes, windowBytes))
      window = buffer.subarray(0, await file.read(buffer, offset))
      windowOffset = offset
    }
    for (let offset = segmentHeaderBytes; ;) {
      if (offset + batchHeaderBytes > windowOffset + window.length) await read(offset, batchHeaderBytes)
      const skipped = bytesToSkip(window, offset - windowOffset, page.next)
      offset += skipped
      if (skipped > 0) continue
      const header = batchHeaderAt(window, identity, { segment, offset }, offset - windowOffset)
      if (header === null) return true
      offset += batchHeaderBytes
      if (offset + header.contentBytes > windowOffset + window.length) await read(offset, header.contentBytes)
      if (!page.add(window, offset - windowOffset, header.records)) return false
      offset += header.contentBytes
    }
  })
}

class Page {
  readonly entries: Entry[] = []
  readonly #range: PastRange
  #bytes = 0

  constructor(range: PastRange) {
    this.#range = range
  }

  get next(): number {
    return this.#range.from + this.entries.length
  }

  /** Takes what it needs from the records at `offset`. Returns false when it is full, or has met a gap. */
  add(bytes: Buffer, offset: number, count: number): boolean {
    const { through, maxBytes, termAt } = this.#range
    for (let [left, at] = [count, offset]; left > 0; left--) {
      const entry = decodeRecordAt(bytes, at)
      at += entry.record.length
      if (entry.index < this.next || entry.term !== termAt(entry.index)) continue
      if (entry.index > this.next) return false
      this.#bytes += entry.record.length
      if (this.#bytes > maxBytes && this.entries.length > 0) return false
      this.entries.push(entry)
      if (entry.index >= through) return false
    }
    return true
  }
}
