// Stores the file position of each log entry in 8 bytes, so that a log of millions of entries can be read from
// anywhere. The index also measures ranges of the log in bytes, not counting replaced entries and unused ends of
// segments.

import assert from 'node:assert/strict'
import type { Position } from './segment.ts'

const chunkEntries = 8192

interface Chunk {
  readonly segments: Uint32Array
  readonly offsets: Uint32Array
}

/** Entries that follow each other in one segment. */
interface Run {
  readonly from: number
  /** Add this to a record's offset in its segment to get the number of bytes that the log has before that record. */
  readonly shiftBytes: number
}

/** Maps the index of each entry after `baseIndex` to the segment and offset of its record. */
export class EntryIndex {
  #chunks: Chunk[] = []
  #baseIndex = 0
  #lastIndex = 0
  /** The log index before the first entry that `#chunks` stores. It is never higher than `baseIndex`. */
  #origin = 0
  #runs: Run[] = []
  /** Number of the segment with the newest range of entries in `#runs`. Null when the next entry starts a new range. */
  #runSegment: number | null = null
  /** Running total of the log's bytes before the next entry. Only differences between such totals are meaningful. */
  #endBytes = 0

  constructor(baseIndex: number) {
    this.reset(baseIndex)
  }

  get baseIndex(): number {
    return this.#baseIndex
  }

  get lastIndex(): number {
    return this.#lastIndex
  }

  append(segment: number, offset: number, sizeBytes: number): void {
    if (segment !== this.#runSegment) {
      this.#runs.push({ from: this.#lastIndex + 1, shiftBytes: this.#endBytes - offset })
      this.#runSegment = segment
    }
    this.#endBytes = (this.#runs.at(-1) as Run).shiftBytes + offset + sizeBytes
    const at = this.#lastIndex - this.#origin
    const slot = at % chunkEntries
    if (slot === 0) {
      this.#chunks.push({ segments: new Uint32Array(chunkEntries), offsets: new Uint32Array(chunkEntries) })
    }
    const chunk = this.#chunks.at(-1) as Chunk
    chunk.segments[slot] = segment
    chunk.offsets[slot] = offset
    this.#lastIndex++
  }

  /** Forgets the entries from `index` on. */
  truncate(index: number): void {
    assert(index > this.#baseIndex, `cannot truncate from ${index}: the log begins after ${this.#baseIndex}`)
    if (index > this.#lastIndex) return
    this.#endBytes = this.#bytesBefore(index)
    this.#runs = this.#runs.filter(({ from }) => from < index)
    this.#runSegment = null
    this.#lastIndex = index - 1
    this.#chunks.length = Math.ceil((this.#lastIndex - this.#origin) / chunkEntries)
  }

  /** Forgets the entries through `index`. */
  compact(index: number): void {
    assert(index >= this.#baseIndex && index <= this.#lastIndex, `cannot compact through ${index}: ${this.#range()}`)
    this.#baseIndex = index
    while ((this.#runs[1]?.from ?? Number.POSITIVE_INFINITY) <= index + 1) this.#runs.shift()
    const forgotten = Math.floor((index - this.#origin) / chunkEntries)
    this.#chunks.splice(0, forgotten)
    this.#origin += forgotten * chunkEntries
  }

  /** Forgets everything. The next entry is the one after `baseIndex`. */
  reset(baseIndex: number): void {
    this.#chunks = []
    this.#runs = []
    this.#runSegment = null
    this.#baseIndex = baseIndex
    this.#lastIndex = baseIndex
    this.#origin = baseIndex
  }

  /** Returns the segment and offset of this entry's record. Null when the log has no such entry. */
  position(index: number): Position | null {
    if (index <= this.#baseIndex || index > this.#lastIndex) return null
    const at = index - this.#origin - 1
    const chunk = this.#chunks[Math.floor(at / chunkEntries)] as Chunk
    const slot = at % chunkEntries
    return { segment: chunk.segments[slot] as number, offset: chunk.offsets[slot] as number }
  }

  /**
   * Adds up record sizes backwards from `index`, and returns the index of the first entry that no longer fits into
   * `bytes`. 0 when all entries fit.
   */
  lastBeyond(index: number, bytes: number): number {
    let beyond = this.#baseIndex + 1
    let within = Math.min(index, this.#lastIndex) + 1
    if (within <= beyond) return 0
    const limit = this.#bytesBefore(within) - bytes
    if (this.#bytesBefore(beyond) >= limit) return 0
    while (within - beyond > 1) {
      const middle = Math.floor((beyond + within) / 2)
      if (this.#bytesBefore(middle) < limit) beyond = middle
      else within = middle
    }
    return beyond
  }

  /**
   * Returns the last entry of those from `index` on that fit into `bytes`, with the headers of batches between and
   * after them. `index - 1` when none fits. The log must have the entry at `index`.
   */
  lastWithin(index: number, bytes: number): number {
    const limit = this.#bytesBefore(index) + bytes
    let within = index - 1
    let beyond = this.#lastIndex + 1
    while (beyond - within > 1) {
      const middle = Math.floor((within + beyond) / 2)
      if (this.#bytesBefore(middle + 1) <= limit) within = middle
      else beyond = middle
    }
    return within
  }

  /** Returns the running total of the log's bytes before the entry at `index`. */
  #bytesBefore(index: number): number {
    if (index > this.#lastIndex) return this.#endBytes
    const { shiftBytes } = this.#runs.findLast(({ from }) => from <= index) as Run
    return shiftBytes + (this.position(index) as Position).offset
  }

  /** Describes the range of the log's entries, for the message of an assertion. */
  #range(): string {
    return `the log holds ${this.#baseIndex + 1} to ${this.#lastIndex}`
  }
}
