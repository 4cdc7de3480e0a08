// Reads durable entries and verifies the checksum of each record. It may run during appends and compaction, because
// bytes of the log never change. An entry that is replaced or compacted during the read is left out, together with all
// entries after it.

import type { Entry } from '../../raft/entry.ts'
import { damaged } from '../damage.ts'
import { type ReadOnlyDisk, type ReadOnlyFile, withFile } from '../disk/disk.ts'
import { readU32 } from '../little-endian.ts'
import type { EntryIndex } from './entry-index.ts'
import { decodeRecordAt, maxRecordBytes, RecordError, recordHeaderBytes } from './record.ts'
import type { Position } from './segment.ts'
import { segmentName } from './segment.ts'

/** Consecutive entries in one segment, with ascending offsets. */
interface Run {
  readonly from: number
  readonly segment: number
  readonly offsets: readonly number[]
  /** Where the next entry begins, if it is known to follow these in the same segment. */
  readonly boundary: number | null
}

export class LogReader {
  readonly #disk: ReadOnlyDisk
  readonly #directory: string
  readonly #index: EntryIndex

  constructor(disk: ReadOnlyDisk, directory: string, index: EntryIndex) {
    this.#disk = disk
    this.#directory = directory
    this.#index = index
  }

  /**
   * Returns at least one entry if `from` is in the log. Stops before an entry that may exceed `maxBytes`, without
   * reading it. Rejects with FatalError on bit rot.
   */
  async read(from: number, through: number, maxBytes: number): Promise<Entry[]> {
    const entries: Entry[] = []
    let bytes = 0
    for (let index = from; index <= through;) {
      const first = this.#index.position(index)
      if (first === null) break
      const last = Math.min(through, this.#index.lastWithin(index, maxBytes - bytes))
      if (last < index && entries.length > 0) break
      const run = this.#run(first, { from: index, through: last, maxBytes: maxBytes - bytes })
      const read = await this.#readRun(run).catch((error: unknown) => {
        // The segment of a compacted entry may be gone.
        if (this.#isCurrent(run.from, run.segment, run.offsets[0] as number)) throw error
        return []
      })
      if (read.length === 0) break
      for (const [at, entry] of read.entries()) {
        if (!this.#isCurrent(entry.index, run.segment, run.offsets[at] as number)) return entries
        entries.push(entry)
        bytes += entry.record.length
      }
      index += read.length
    }
    return entries
  }

  #isCurrent(index: number, segment: number, offset: number): boolean {
    const position = this.#index.position(index)
    return position !== null && position.segment === segment && position.offset === offset
  }

  /** Has at least the entry at `first`. `maxBytes` also counts replaced records, which the index leaves out. */
  #run(first: Position, { from, through, maxBytes }: Record<'from' | 'through' | 'maxBytes', number>): Run {
    const offsets: number[] = []
    let position: Position | null = first
    while (follows(position, first.segment, offsets)) {
      const next = from + offsets.length
      if (offsets.length > 0 && (next > through || position.offset - first.offset >= maxBytes)) {
        return { from, segment: first.segment, offsets, boundary: position.offset }
      }
      offsets.push(position.offset)
      position = this.#index.position(next + 1)
    }
    return { from, segment: first.segment, offsets, boundary: null }
  }

  #readRun(run: Run): Promise<Entry[]> {
    const path = `${this.#directory}/${segmentName(run.segment)}`
    return withFile(this.#disk.open(path, 'read'), async (file) => {
      const start = run.offsets[0] as number
      const end = run.boundary ?? (await endOfRecord(file, path, run.offsets.at(-1) as number))
      const bytes = Buffer.allocUnsafeSlow(end - start)
      const count = await file.read(bytes, start)
      return run.offsets.map((offset, at) => decode(bytes.subarray(0, count), start, path, offset, run.from + at))
    })
  }
}

function follows(position: Position | null, segment: number, offsets: readonly number[]): position is Position {
  return position !== null && position.segment === segment && position.offset > (offsets.at(-1) ?? -1)
}

async function endOfRecord(file: ReadOnlyFile, path: string, offset: number): Promise<number> {
  const header = Buffer.alloc(recordHeaderBytes)
  await file.read(header, offset)
  const size = readU32(header, 4)
  if (size < recordHeaderBytes || size > maxRecordBytes) throw damaged(path, offset, `A record claims ${size} bytes.`)
  return offset + size
}

function decode(bytes: Buffer, start: number, path: string, offset: number, index: number): Entry {
  try {
    const entry = decodeRecordAt(bytes, offset - start)
    if (entry.index !== index) throw damaged(path, offset, `Entry ${entry.index} is where entry ${index} was written.`)
    return entry
  } catch (error) {
    if (error instanceof RecordError) throw damaged(path, offset, `${error.message}.`)
    throw error
  }
}
