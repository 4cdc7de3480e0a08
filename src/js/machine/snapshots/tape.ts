// Notes what a state holds at one moment. state-writer.ts checks the notes and turns them into text, and
// ordered-hash.ts hashes them.
//
// Each object is followed by a head, and then by the values in it. The head is the list of a record's keys, the size of
// a collection, or a copy of a date or of bytes. So { a: 1, b: [true] } gives: the record, ['a', 'b'], 1, the array, 1,
// true.
//
// The pass over the state runs in steps, and reads each object from a shallow copy. It makes that copy when it reaches
// the object, unless `keep` has made it before a change. So a row that a command moves is still found in the copy of
// its old parent, and not in that of its new one. Before any other change, the pass must end: see recorder.ts.

import { maxDepth } from '../flaws.ts'
import { copyLeaf, isLeafKind, isObject, isRecordKind, type Kind, kindOf, type Props } from '../values.ts'

/** Stands for a missing item of an array. */
export const hole = Symbol('hole')

/** One long array would be copied each time that it grows. */
const reelLength = 8192
const notesPerStep = 1024
/** Remembering every object would make the pass several times slower. */
const maxUnwatchedNotes = 64

/** A text refuses holes and shared objects, so its tape may end there. A hash takes them as they are. */
export type TapeUse = 'text' | 'hash'

interface ShallowCopy {
  readonly head: unknown
  readonly values: readonly unknown[]
  readonly mapKeys?: readonly unknown[]
}

export class Tape {
  /** The size of the largest Map or Set. */
  mostEntries = 0
  readonly #use: TapeUse
  readonly #reels: (unknown[] | null)[] = []
  #reel: unknown[] = []
  #length = 0
  #stepEnd = 0
  /** The keys of the last record at each depth. Most rows have the same keys, so they can share one list. */
  readonly #keys: (readonly string[] | undefined)[] = []
  /** The large objects that the pass has reached. One that every row refers to would fill the memory. */
  readonly #large = new Set<object>()
  readonly #kept = new Map<object, ShallowCopy>()
  readonly #pass: Generator<void, boolean>
  /** What a getter in the state has thrown. It must fail the reader of the tape, and never a command. */
  #failure: unknown

  constructor(state: object, use: TapeUse) {
    this.#use = use
    this.#note(state)
    this.#pass = this.#visit(state, 0)
  }

  /** Continues the pass as far as necessary. A hash reads each note once and in order, so its notes are dropped. */
  at(position: number): unknown {
    while (position >= this.#length) if (!this.step() && position >= this.#length) throw this.#failure
    const reel = Math.floor(position / reelLength)
    if (this.#use === 'hash' && reel > 0) this.#reels[reel - 1] = null
    return (this.#reels[reel] as unknown[])[position % reelLength]
  }

  /** Returns false when the pass has ended. From then on, the state may change in any way. */
  step(): boolean {
    this.#stepEnd = this.#length + notesPerStep
    try {
      if (!this.#pass.next().done) return true
    } catch (error) {
      this.#failure = error
    }
    this.#kept.clear()
    return false
  }

  finish(): this {
    while (this.step());
    return this
  }

  /** Call it before an object of the state changes. */
  keep(object: object, kind: Kind): void {
    if (this.#kept.has(object) || this.#large.has(object)) return
    try {
      this.#kept.set(object, this.#copy(object, kind, 0))
    } catch {
      this.finish()
    }
  }

  #note(value: unknown): void {
    const offset = this.#length++ % reelLength
    if (offset === 0) {
      this.#reel = this.#length === 1 ? [] : new Array(reelLength)
      this.#reels.push(this.#reel)
    }
    this.#reel[offset] = value
  }

  /** Returns false to end the pass at a flaw. The reader finds that flaw, or an earlier one, before the tape ends. */
  *#visit(object: object, depth: number): Generator<void, boolean> {
    const kind = kindOf(object)
    if (kind === null || depth > maxDepth) return false
    const { head, values, mapKeys } = this.#kept.get(object) ?? this.#copy(object, kind, depth)
    const size = ArrayBuffer.isView(head) ? head.byteLength : values.length
    if (size > maxUnwatchedNotes && !this.#watch(object)) return false
    if (size > this.mostEntries && (kind === 'Map' || kind === 'Set')) this.mostEntries = size
    const start = this.#length
    this.#note(head)
    // Copying takes time too, and bytes have only one note.
    this.#stepEnd -= size >>> 8
    for (let at = 0; at < values.length; at++) {
      if (this.#length >= this.#stepEnd) yield
      if (mapKeys !== undefined) {
        const key = mapKeys[at]
        this.#note(key)
        if (isObject(key) && !(yield* this.#visit(key, depth + 1))) return false
      }
      const value = values[at]
      this.#note(value)
      if (isObject(value) && !(yield* this.#visit(value, depth + 1))) return false
    }
    return size > maxUnwatchedNotes || this.#length - start <= maxUnwatchedNotes || this.#watch(object)
  }

  #copy(object: object, kind: Kind, depth: number): ShallowCopy {
    if (isRecordKind(kind)) {
      const keys = this.#keysOf(object, depth)
      return { head: keys, values: keys.map((key) => (object as Props)[key]) }
    }
    if (isLeafKind(kind)) return { head: copyLeaf(object, kind), values: [] }
    if (kind === 'Map') {
      const map = object as Map<unknown, unknown>
      return { head: map.size, values: [...map.values()], mapKeys: [...map.keys()] }
    }
    const values =
      kind === 'Array' && this.#use === 'text' ? upToHole(object as unknown[]) : [...(object as Set<unknown>)]
    return { head: values.length, values }
  }

  #keysOf(record: object, depth: number): readonly string[] {
    const keys = Object.keys(record)
    const last = this.#keys[depth]
    if (last?.length === keys.length && last.every((key, at) => key === keys[at])) return last
    this.#keys[depth] = keys
    return keys
  }

  /** Remembers a large object. Returns false if the pass must end, because it has met that object before. */
  #watch(object: object): boolean {
    return this.#large.size < this.#large.add(object).size || this.#use === 'hash'
  }
}

/** After `rows[id] = row`, an array may have a billion holes. */
function upToHole(items: readonly unknown[]): unknown[] {
  const holeAt = items.includes(undefined) ? items.findIndex((_, at) => !(at in items)) : -1
  return holeAt === -1 ? [...items] : [...items.slice(0, holeAt), hole]
}
