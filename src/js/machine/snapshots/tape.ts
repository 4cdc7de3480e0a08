// Notes what a state holds now, in one quick pass. Commands may then change the state, while state-writer.ts checks the
// notes and turns them into text.
//
// Each object is followed by a head, and then by the values in it. The head is the list of a record's keys, the size of
// a collection, or a copy of a date or of bytes. So { a: 1, b: [true] } gives: the record, ['a', 'b'], 1, the array, 1,
// true.

import { maxDepth } from '../flaws.ts'
import { copyLeaf, isLeafKind, isObject, isRecordKind, kindOf, type Props } from '../values.ts'

/** Stands for a missing item of an array. */
export const hole = Symbol('hole')

/** One long array would be copied each time that it grows. */
const reelLength = 8192
/** Remembering every object would make the pass several times slower. */
const maxUnwatchedNotes = 64

export class Tape {
  /** The size of the largest Map or Set. */
  mostEntries = 0
  readonly #reels: unknown[][] = []
  #reel: unknown[] = []
  #length = 0
  /** The keys of the last record at each depth. Most rows have the same keys, so they can share one list. */
  readonly #keys: (readonly string[] | undefined)[] = []
  /** A large object that every row refers to would fill the memory. */
  readonly #large = new Set<object>()

  constructor(state: object) {
    this.#visit(state, 0)
  }

  at(position: number): unknown {
    return (this.#reels[Math.floor(position / reelLength)] as unknown[])[position % reelLength]
  }

  #note(value: unknown): void {
    const offset = this.#length++ % reelLength
    if (offset === 0) {
      this.#reel = this.#length === 1 ? [] : new Array(reelLength)
      this.#reels.push(this.#reel)
    }
    this.#reel[offset] = value
  }

  /** Returns false to end the pass at a flaw. The writer finds that flaw, or an earlier one, before the tape ends. */
  #visit(value: unknown, depth: number): boolean {
    this.#note(value)
    if (!isObject(value)) return true
    const kind = kindOf(value)
    if (kind === null || depth > maxDepth) return false
    if (isLeafKind(kind)) {
      this.#note(copyLeaf(value, kind))
      return kind === 'Date' || (value as Uint8Array).length <= maxUnwatchedNotes || this.#isFirstVisit(value)
    }
    const keys = isRecordKind(kind) ? this.#keysOf(value, depth) : null
    const size = keys?.length ?? (kind === 'Array' ? (value as unknown[]).length : (value as Set<unknown>).size)
    if (size > maxUnwatchedNotes && !this.#isFirstVisit(value)) return false
    if (size > this.mostEntries && (kind === 'Map' || kind === 'Set')) this.mostEntries = size
    const start = this.#length
    this.#note(keys ?? size)
    if (keys !== null) {
      for (const key of keys) if (!this.#visit((value as Props)[key], depth + 1)) return false
    } else if (kind === 'Map') {
      for (const [key, item] of value as Map<unknown, unknown>)
        if (!this.#visit(key, depth + 1) || !this.#visit(item, depth + 1)) return false
    } else if (!this.#visitItems(value as unknown[] | Set<unknown>, depth + 1)) return false
    return size > maxUnwatchedNotes || this.#length - start <= maxUnwatchedNotes || this.#isFirstVisit(value)
  }

  #visitItems(items: unknown[] | Set<unknown>, depth: number): boolean {
    let at = 0
    for (const item of items) {
      const isHole = item === undefined && Array.isArray(items) && !(at in items)
      if (!this.#visit(isHole ? hole : item, depth) || isHole) return false
      at++
    }
    return true
  }

  #keysOf(record: object, depth: number): readonly string[] {
    const keys = Object.keys(record)
    const last = this.#keys[depth]
    if (last?.length === keys.length && last.every((key, at) => key === keys[at])) return last
    this.#keys[depth] = keys
    return keys
  }

  #isFirstVisit(value: object): boolean {
    return this.#large.size < this.#large.add(value).size
  }
}
