// A sorted set. The values are in sorted chunks, because an insertion into one array of a million values would move
// half of them. The order depends only on the values, so it is the same on a node that has loaded them from a snapshot.

import { pushAll } from './lists.ts'

/**
 * Most values in one chunk. Shifting this many takes no noticeable time, and smaller chunks would only lengthen the
 * list of chunks.
 */
const maxChunkLength = 512
const noValues: readonly never[] = []

/**
 * A sorted set of values. `Place` is a value's sort key. It is unique, and must not change while the value is in the
 * set.
 */
export class Ordered<Value extends Place, Place = Value> {
  /** The values in order, split into arrays. No chunk is empty. */
  readonly #chunks: Value[][] = []
  /**
   * For each chunk, whether a result of `copy` or `frozen` may still read it. Such a chunk is replaced instead of
   * changed. Chunks that were appended after the last copy have no flag, so a short queue pays nothing.
   */
  #isShared: boolean[] = []
  readonly #compare: (a: Place, b: Place) => number
  #size = 0
  /**
   * Number of empty places at the beginning of the first chunk. A queue mostly removes its first value, and moving the
   * others each time is slow.
   */
  #gap = 0

  constructor(compare: (a: Place, b: Place) => number) {
    this.#compare = compare
  }

  get size(): number {
    return this.#size
  }

  /** The function that orders the set's sort keys. */
  get compare(): (a: Place, b: Place) => number {
    return this.#compare
  }

  get first(): Value | undefined {
    return this.#chunks[0]?.[this.#gap]
  }

  /** Adds a value. The set must not yet hold a value with the same sort key. */
  add(value: Value): void {
    this.#size++
    const last = this.#chunks.at(-1)
    // Values that are added in ascending order need no search, and fill whole chunks.
    if (last === undefined || this.#compare(last[last.length - 1] as Value, value) < 0) {
      if (last === undefined || last.length >= maxChunkLength) this.#chunks.push([value])
      else this.#changeable(this.#chunks.length - 1).push(value)
      return
    }
    const at = this.#chunkOf(value)
    const chunk = this.#changeable(at)
    chunk.splice(firstFrom(chunk, value, this.#compare), 0, value)
    if (chunk.length > maxChunkLength) this.#insertChunk(at + 1, chunk.splice(maxChunkLength / 2))
  }

  /** Adds a value, or replaces the value with the same sort key. */
  put(value: Value): void {
    const at = this.#chunkOf(value)
    const chunk = this.#chunks[at] ?? []
    const within = firstFrom(chunk, value, this.#compare)
    if (within === chunk.length || this.#compare(chunk[within] as Value, value) !== 0) this.add(value)
    else this.#changeable(at)[within] = value
  }

  /** Removes the value with the sort key `place`, if there is one. */
  remove(place: Place): void {
    if (this.first === place) {
      this.#removeFirst()
      return
    }
    const at = this.#chunkOf(place)
    const chunk = this.#chunks[at]
    if (chunk === undefined) return
    const within = firstFrom(chunk, place, this.#compare)
    if (this.#compare(chunk[within] as Value, place) !== 0) return
    this.#size--
    if (chunk.length === 1) this.#removeChunk(at)
    else {
      this.#changeable(at).splice(within, 1)
      if (!this.#merge(at)) this.#merge(at - 1)
    }
  }

  /** Returns the chunk at `at` for writing. A shared chunk is copied first. */
  #changeable(at: number): Value[] {
    if (at < this.#isShared.length && this.#isShared[at]) {
      this.#chunks[at] = (this.#chunks[at] as Value[]).slice()
      this.#isShared[at] = false
    }
    return this.#chunks[at] as Value[]
  }

  #insertChunk(at: number, chunk: Value[]): void {
    this.#chunks.splice(at, 0, chunk)
    if (at < this.#isShared.length) this.#isShared.splice(at, 0, false)
  }

  #removeChunk(at: number): void {
    this.#chunks.splice(at, 1)
    if (at < this.#isShared.length) this.#isShared.splice(at, 1)
  }

  /**
   * Joins the chunk at `at` and the next chunk if both are small, and returns whether it did. Without this, removals
   * could leave each value in a chunk of its own.
   */
  #merge(at: number): boolean {
    if (at < 0) return false
    const chunk = this.#chunks[at]
    const next = this.#chunks[at + 1]
    if (chunk === undefined || next === undefined || chunk.length + next.length > maxChunkLength / 2) return false
    pushAll(this.#changeable(at), next)
    this.#removeChunk(at + 1)
    return true
  }

  #removeFirst(): void {
    const chunk: (Value | undefined)[] = this.#changeable(0)
    this.#size--
    chunk[this.#gap++] = undefined
    if (this.#gap < chunk.length) return
    this.#chunks.shift()
    if (this.#isShared.length > 0) this.#isShared.shift()
    this.#gap = 0
  }

  /**
   * Drops the empty slots at the start of the first chunk. That chunk needs no copy, because `#share` closes the gap
   * before sharing.
   */
  #closeGap(): void {
    if (this.#gap > 0) this.#chunks[0]?.splice(0, this.#gap)
    this.#gap = 0
  }

  /** Returns the first value whose sort key is at or after `place`. */
  firstFrom(place: Place): Value | undefined {
    const chunk = this.#chunks[this.#chunkOf(place)]
    return chunk?.[firstFrom(chunk, place, this.#compare)]
  }

  /** Counts the values that sort before the key `place`. That takes microseconds for a million values. */
  countBefore(place: Place): number {
    const at = this.#chunkOf(place)
    let count = firstFrom(this.#chunks[at] ?? [], place, this.#compare)
    for (let before = 0; before < at; before++) count += (this.#chunks[before] as Value[]).length
    return count
  }

  /** Returns the value at the zero-based position `count` in sort order. */
  at(count: number): Value | undefined {
    if (count < 0) return undefined
    let within = count + this.#gap
    for (const chunk of this.#chunks) {
      if (within < chunk.length) return chunk[within]
      within -= chunk.length
    }
    return undefined
  }

  /**
   * Returns the first value of this set that the subset `part` lacks. Both sets must have the same order. Before that
   * value, both sets are equal at each position. So the search compares one value per chunk, and then scans one chunk.
   */
  firstOutside(part: Ordered<Value, Place>): Value | undefined {
    this.#closeGap()
    part.#closeGap()
    const others = part.#chunks
    let at = 0
    let within = -1
    for (const chunk of this.#chunks) {
      for (within += chunk.length; within >= (others[at]?.length ?? Number.POSITIVE_INFINITY); at++)
        within -= (others[at] as Value[]).length
      if (others[at]?.[within] === chunk.at(-1)) continue
      const rest = part.from(chunk[0] as Value)
      return chunk.find((value) => value !== rest.next().value)
    }
    return undefined
  }

  /** Yields the values from the sort key `place` on. The set must not change during the iteration. */
  *from(place: Place): Generator<Value, void, undefined> {
    let at = this.#chunkOf(place)
    let within = firstFrom(this.#chunks[at] ?? [], place, this.#compare)
    for (; at < this.#chunks.length; at++, within = 0) {
      const chunk = this.#chunks[at] as Value[]
      while (within < chunk.length) yield chunk[within++] as Value
    }
  }

  /** Yields the values before the sort key `place`, backwards. The set must not change during the iteration. */
  *before(place: Place): Generator<Value, void, undefined> {
    let at = this.#chunkOf(place)
    let within = firstFrom(this.#chunks[at] ?? [], place, this.#compare)
    for (; at >= 0; within = this.#chunks[--at]?.length ?? 0) {
      const chunk = this.#chunks[at] as Value[]
      while (within > 0) yield chunk[--within] as Value
    }
  }

  /** Returns an unchanging view of the current values. Unlike `copy`, it can be read from the middle, or backwards. */
  frozen(): Pick<Ordered<Value, Place>, 'from' | 'before'> {
    const frozen = new Ordered<Value, Place>(this.#compare)
    for (const chunk of this.#share()) frozen.#chunks.push(chunk)
    return frozen
  }

  /** The current values, which later changes do not reach. It shares the chunks, so it is quick for any size. */
  copy(): Iterable<Value> {
    return this.#size === 0 ? noValues : new OrderedCopy(this.#share())
  }

  /** Returns the chunks for a copy, and marks them as shared, so that later changes replace them. */
  #share(): readonly Value[][] {
    this.#closeGap()
    this.#isShared = this.#chunks.map(() => true)
    return this.#chunks.slice()
  }

  /** All values in one array. For a large set, use `copy`: a million values take more than 10 ms here. */
  all(): readonly Value[] {
    this.#closeGap()
    const values = new Array<Value>(this.#size)
    let at = 0
    for (const chunk of this.#chunks) for (const value of chunk) values[at++] = value
    return values
  }

  /**
   * Returns the index of the first chunk whose last value is at or after the sort key `place`. It first drops the empty
   * slots at the start of the first chunk.
   */
  #chunkOf(place: Place): number {
    this.#closeGap()
    let low = 0
    let high = this.#chunks.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const chunk = this.#chunks[middle] as Value[]
      if (this.#compare(chunk[chunk.length - 1] as Value, place) < 0) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** The result of `Ordered.copy`: iterates over chunks that the set no longer changes. */
class OrderedCopy<Value> implements Iterable<Value> {
  readonly chunks: readonly (readonly Value[])[]

  constructor(chunks: readonly (readonly Value[])[]) {
    this.chunks = chunks
  }

  *[Symbol.iterator](): Generator<Value, void, undefined> {
    for (const chunk of this.chunks) for (let at = 0; at < chunk.length; at++) yield chunk[at] as Value
  }
}

/** Returns the index of the first value in a sorted array that is at or after the sort key `place`. */
export function firstFrom<Place>(
  values: readonly Place[],
  place: Place,
  compare: (a: Place, b: Place) => number,
): number {
  let low = 0
  let high = values.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compare(values[middle] as Place, place) < 0) low = middle + 1
    else high = middle
  }
  return low
}

/** Compares two strings by UTF-16 code units, so that the order does not depend on the locale. */
export function compareTexts(a: string, b: string): number {
  return a < b ? -1 : a === b ? 0 : 1
}
