// The digest of an atomic machine's state. Unlike the hash in each result, it covers the order of keys, and trusts no
// kept sum. So it also finds a state that a read has changed.

import { maxDepth } from '../flaws.ts'
import type { Tape } from '../snapshots/tape.ts'
import { isLeafKind, isObject, isRecordKind, kindOf } from '../values.ts'
import { combine, hashOfLeaf, hashOfScalar, kindSeeds } from './mixing.ts'

/** Effort counts characters and bytes. This much takes less than a millisecond. */
const effortPerPortion = 64 * 1024
const effortPerNote = 32

/** Yields empty portions, so that its caller can pause, and then the hash in digits. */
export function* writeOrderedHash(tape: Tape): Generator<string> {
  const reader = new HashReader(tape)
  yield String(yield* reader.hashOf(reader.next() as object, 0))
}

class HashReader {
  readonly #tape: Tape
  #position = 0
  #effort = 0

  constructor(tape: Tape) {
    this.#tape = tape
  }

  next(): unknown {
    const note = this.#tape.at(this.#position++)
    this.#effort += effortPerNote + (typeof note === 'string' ? note.length : 0)
    return note
  }

  *hashOf(object: object, depth: number): Generator<string, number> {
    const kind = kindOf(object)
    if (kind === null || depth > maxDepth)
      throw new TypeError('Cannot compute the digest: the state was changed outside a command. Restart this instance.')
    let hash = kindSeeds[kind]
    const head = this.next()
    if (ArrayBuffer.isView(head)) this.#effort += head.byteLength
    if (isLeafKind(kind)) return combine(hash, hashOfLeaf(head as Date | Uint8Array))
    const keys = isRecordKind(kind) ? (head as readonly string[]) : null
    for (let at = 0, size = keys?.length ?? (head as number); at < size; at++) {
      const key = kind === 'Map' ? this.next() : (keys?.[at] ?? at)
      // The contents of a key do not count, but they are on the tape.
      if (isObject(key)) yield* this.hashOf(key, depth + 1)
      const value = this.next()
      hash = combine(hash, hashOfScalar(kind === 'Set' ? value : key))
      hash = combine(hash, isObject(value) ? yield* this.hashOf(value, depth + 1) : hashOfScalar(value))
      if (this.#effort < effortPerPortion) continue
      this.#effort = 0
      yield ''
    }
    return hash
  }
}
