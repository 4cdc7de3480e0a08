// Finds the newest row of key-rows.ts that has a given idempotency key. It is a hash table outside the heap. Each
// bucket has a chain of rows, newest first. A chain ends at the first row that has left the queue, so no link is ever
// removed. The keys themselves are compared, so a collision changes no answer.
//
// The store has no randomness, so a client can compute keys that share a bucket. A chain therefore has a maximum
// length. Further keys go into a Map, whose hash has a secret seed. Such keys cost more memory, but slow no search.

import type { KeyedCommand, KeyRows } from './key-rows.ts'

/** Ordinary keys practically never fill a chain, because there are at least as many buckets as rows. */
const maxChainLength = 16
const minCapacity = 16
const noRow = -1
/** The gap of a row that is in `#overflow`, and not in a chain. */
const unchained = 0

export class KeyIndex {
  readonly #rows: KeyRows
  /** Position of the newest row of each bucket. The length of all three arrays is the same power of two. */
  #heads = new Float64Array(minCapacity).fill(noRow)
  /** Hash of each row's key. This array and `#gaps` are rings: see `#slotOf`. */
  #hashes = new Int32Array(minCapacity)
  /** Each row's position minus that of the next row in its chain. */
  #gaps = new Int32Array(minCapacity)
  /** Position of the newest row of each key that found its chain full. */
  readonly #overflow = new Map<string, number>()

  constructor(rows: KeyRows) {
    this.#rows = rows
  }

  find(key: string): KeyedCommand | null {
    const hash = hashOfKey(key)
    const overflowed = this.#overflow.size === 0 ? noRow : (this.#overflow.get(key) ?? noRow)
    // A key that was used twice may be in both places. The chain counts only if its row is the newer one.
    const oldest = Math.max(this.#rows.first, overflowed)
    for (let at = this.#headOf(hash); at >= oldest; at = this.#nextInChain(at)) {
      if (this.#hashes[this.#slotOf(at)] !== hash) continue
      const command = this.#rows.commandAt(at)
      if (command.key === key) return command
    }
    return overflowed === noRow ? null : this.#rows.commandAt(overflowed)
  }

  /** Call it after each row that was appended, with the key of that row. */
  addNewest(key: string): void {
    const { first, end } = this.#rows
    const capacity = this.#heads.length
    if (end - first > capacity) this.#resize(2 * capacity, end - 1)
    this.#link(end - 1, hashOfKey(key))
  }

  /** Call it before each row is dropped. */
  removeOldest(): void {
    const { first, end } = this.#rows
    const capacity = this.#heads.length
    if (capacity > minCapacity && end - first < capacity / 4) this.#resize(capacity / 2, end)
    if (this.#gaps[this.#slotOf(first)] !== unchained) return
    const { key } = this.#rows.commandAt(first)
    if (this.#overflow.get(key) === first) this.#overflow.delete(key)
  }

  /** Puts a row at the head of its chain, or into `#overflow`. It must be newer than all rows that are linked. */
  #link(position: number, hash: number): void {
    const { first } = this.#rows
    const head = this.#headOf(hash)
    let length = 0
    for (let at = head; at >= first; at = this.#nextInChain(at)) length++
    const slot = this.#slotOf(position)
    this.#hashes[slot] = hash
    if (length < maxChainLength) {
      // The head of an empty chain may have left the queue so long ago that its gap would not fit into 32 bits.
      this.#gaps[slot] = position - Math.max(head, first - 1)
      this.#heads[this.#slotOf(hash)] = position
    } else {
      this.#gaps[slot] = unchained
      this.#overflow.set(this.#rows.commandAt(position).key, position)
    }
  }

  /** Builds the index again, with the rows before the position `end`. */
  #resize(capacity: number, end: number): void {
    const hashes = this.#hashes
    this.#heads = new Float64Array(capacity).fill(noRow)
    this.#hashes = new Int32Array(capacity)
    this.#gaps = new Int32Array(capacity)
    this.#overflow.clear()
    for (let at = this.#rows.first; at < end; at++) this.#link(at, hashes[at & (hashes.length - 1)] as number)
  }

  #headOf(hash: number): number {
    return this.#heads[this.#slotOf(hash)] as number
  }

  #nextInChain(position: number): number {
    return position - (this.#gaps[this.#slotOf(position)] as number)
  }

  /** Returns the bucket of a hash, or the place of a position in a ring: the remainder after the arrays' length. */
  #slotOf(value: number): number {
    return value & (this.#heads.length - 1)
  }
}

/** It only chooses a bucket, so it may change with any release. The constant is MurmurHash3's. */
export function hashOfKey(key: string): number {
  let hash = key.length
  for (let at = 0; at < key.length; at++) {
    hash = Math.imul(hash ^ key.charCodeAt(at), 0xcc9e2d51)
    hash ^= hash >>> 15
  }
  return hash
}
