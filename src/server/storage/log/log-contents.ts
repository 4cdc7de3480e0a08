// What the log holds, collected batch by batch at the start. Later batches replace the tail of earlier ones, with its
// terms and configurations. No object is created per entry, so a million entries take a fraction of a second.

import assert from 'node:assert/strict'
import type { IndexedConfiguration } from '../../raft/configuration.ts'
import { decodeConfiguration } from '../../raft/configuration.ts'
import type { EntryId, EntryTimes } from '../../raft/entry.ts'
import type { TermRun } from '../../raft/term-runs.ts'
import { EntryIndex } from './entry-index.ts'
import type { LogRestart } from './past-keeper.ts'
import {
  decodeRecordAt,
  isConfigurationRecordAt,
  recordIndexAt,
  recordSizeAt,
  recordTermAt,
  recordTimesAt,
} from './record.ts'
import type { BatchHeader, Position } from './segment.ts'
import { restartPointOf } from './segment.ts'

const noTimes: EntryTimes = { timestampMs: 0, clusterTimeMs: 0 }

/** Collects the log's entry positions, terms and configurations while a start reads the log's batches. */
export class LogContents {
  readonly index: EntryIndex
  termRuns: TermRun[] = []
  configurations: IndexedConfiguration[] = []
  lastTimes: EntryTimes = noTimes
  #base: EntryId | null
  /**
   * Whether the log's files state where the log begins: segment 1 still exists, or a batch records a new beginning.
   * Otherwise the first remaining entry serves as `base`, because its term can be read. If a later batch replaces that
   * entry, the batch's first entry becomes `base` instead.
   */
  #isBaseStated: boolean
  #baseSegment: number

  /** `firstSegment` is the number of the oldest log segment that still exists. */
  constructor(firstSegment: number) {
    const isWhole = firstSegment === 1
    this.#base = isWhole ? { term: 0, index: 0 } : null
    this.#isBaseStated = isWhole
    this.#baseSegment = firstSegment
    this.index = new EntryIndex(0)
  }

  /** The entry just before the log's first entry. Null while no batch that was read identifies that entry. */
  get base(): EntryId | null {
    return this.#base
  }

  /** Number of the segment that says where the log begins. Earlier segments are not needed. */
  get baseSegment(): number {
    return this.#baseSegment
  }

  /**
   * The segment and index at which the log began, or began again after a snapshot. Null when that segment was compacted
   * away.
   */
  get restart(): LogRestart | null {
    return this.#isBaseStated && this.#base ? { segment: this.#baseSegment, index: this.#base.index } : null
  }

  get lastIndex(): number {
    return this.index.lastIndex
  }

  get lastTerm(): number {
    return this.termRuns.at(-1)?.term ?? this.#base?.term ?? 0
  }

  /** Returns the term of this entry. Null for an index before `base` or after the last entry. */
  termAt(index: number): number | null {
    if (this.#base === null || index < this.#base.index || index > this.lastIndex) return null
    return this.termRuns.findLast((run) => run.from <= index)?.term ?? this.#base.term
  }

  /**
   * Adds one batch that was read from the disk. Throws when its records cannot be part of the log. `position` is where
   * `content` begins on the disk.
   */
  add(header: BatchHeader, content: Buffer, position: Position): void {
    const beginning = restartPointOf(header, content)
    if (beginning !== null) {
      this.#beginAfter(beginning, position.segment)
      this.#isBaseStated = true
      return
    }
    if (header.records > 0) {
      recordSizeAt(content, 0)
      if (recordIndexAt(content, 0) !== header.firstIndex)
        throw new Error('The first entry of a batch is not the one that its header names.')
      this.#truncateFrom(header.firstIndex, position.segment)
    }
    let offset = 0
    let last = 0
    for (let count = 0; count < header.records; count++) {
      this.#addRecord(content, offset, position)
      last = offset
      offset += recordSizeAt(content, offset)
    }
    if (header.records > 0) this.lastTimes = recordTimesAt(content, last)
    if (content.length - offset >= 8) throw new Error(`${content.length - offset} bytes follow the last record.`)
  }

  /** Adds the entry whose record begins at `offset`. Throws if its index or term cannot follow the last entry. */
  #addRecord(content: Buffer, offset: number, position: Position): void {
    const sizeBytes = recordSizeAt(content, offset)
    const index = recordIndexAt(content, offset)
    const term = recordTermAt(content, offset)
    if (this.#base === null) {
      this.#beginAfter({ index, term }, position.segment)
      return
    }
    if (index !== this.lastIndex + 1) throw new Error(`Entry ${index} follows entry ${this.lastIndex}.`)
    if (term < this.lastTerm) throw new Error(`Entry ${index} of term ${term} follows one of term ${this.lastTerm}.`)
    if (this.termRuns.length === 0 || term > this.lastTerm) {
      const { kind, sequence: id } = decodeRecordAt(content, offset)
      this.termRuns.push({ from: index, term, ...(kind === 'noop' && id !== 0 && { id }) })
    }
    if (isConfigurationRecordAt(content, offset)) {
      const configuration = decodeConfiguration(decodeRecordAt(content, offset).payload)
      this.configurations.push({ index, configuration })
    }
    this.index.append(position.segment, position.offset + offset, sizeBytes)
  }

  /** Forgets the entries from index `first` on, because a later batch replaces them. */
  #truncateFrom(first: number, segment: number): void {
    if (!this.#isBaseStated && (this.#base === null || first <= this.#base.index)) {
      this.#beginAfter(null, segment)
      return
    }
    assert(this.#base !== null)
    if (first <= this.#base.index || first > this.lastIndex + 1) {
      throw new Error(`A batch begins with entry ${first}, the log holds ${this.#base.index + 1} to ${this.lastIndex}.`)
    }
    this.index.truncate(first)
    while ((this.termRuns.at(-1)?.from ?? 0) >= first) this.termRuns.pop()
    while ((this.configurations.at(-1)?.index ?? 0) >= first) this.configurations.pop()
  }

  /** Forgets all entries, and begins the log after `base`. With null, the next added entry becomes the base. */
  #beginAfter(base: EntryId | null, segment: number): void {
    this.#base = base
    this.#baseSegment = segment
    this.index.reset(base?.index ?? 0)
    this.termRuns = []
    this.configurations = []
    this.lastTimes = noTimes
  }
}
