// A sorted set. The values are in sorted chunks, because an insertion into one array of a million values would move
// half of them. The order depends only on the values, so a store that was loaded from a snapshot continues like the
// others.

/** Moving this many references takes no noticeable time. Smaller chunks would only make the array of chunks longer. */
const maxChunkLength = 512

/**
 * `Place` is the part of a value that decides its position. It is unique, and must not change while the value is in the
 * set.
 */
export class Ordered<Value extends Place, Place = Value> {
  /** No chunk is empty. */
  readonly #chunks: Value[][] = []
  readonly #compare: (a: Place, b: Place) => number
  #size = 0

  constructor(compare: (a: Place, b: Place) => number) {
    this.#compare = compare
  }

  get size(): number {
    return this.#size
  }

  get first(): Value | undefined {
    return this.#chunks[0]?.[0]
  }

  /** Adds a value whose place is free. */
  add(value: Value): void {
    this.#size++
    const last = this.#chunks.at(-1)
    // Values that are added in ascending order need no search, and fill whole chunks.
    if (last === undefined || this.#compare(last[last.length - 1] as Value, value) < 0) {
      if (last === undefined || last.length >= maxChunkLength) this.#chunks.push([value])
      else last.push(value)
      return
    }
    const at = this.#chunkOf(value)
    const chunk = this.#chunks[at] as Value[]
    chunk.splice(firstFrom(chunk, value, this.#compare), 0, value)
    if (chunk.length > maxChunkLength) this.#chunks.splice(at + 1, 0, chunk.splice(maxChunkLength / 2))
  }

  /** Removes the value at this place, if there is one. */
  remove(place: Place): void {
    const isFirst = this.first === place
    const at = isFirst ? 0 : this.#chunkOf(place)
    const chunk = this.#chunks[at]
    if (chunk === undefined) return
    const within = isFirst ? 0 : firstFrom(chunk, place, this.#compare)
    if (!isFirst && this.#compare(chunk[within] as Value, place) !== 0) return
    this.#size--
    if (chunk.length === 1) this.#chunks.splice(at, 1)
    else if (within === 0) chunk.shift()
    else chunk.splice(within, 1)
  }

  /** The value at this place, or the next one after it. */
  firstFrom(place: Place): Value | undefined {
    const chunk = this.#chunks[this.#chunkOf(place)]
    return chunk?.[firstFrom(chunk, place, this.#compare)]
  }

  /** The values from this place on. The set must not change during the iteration. */
  *from(place: Place): Generator<Value, void, undefined> {
    let at = this.#chunkOf(place)
    let within = firstFrom(this.#chunks[at] ?? [], place, this.#compare)
    for (; at < this.#chunks.length; at++, within = 0) {
      const chunk = this.#chunks[at] as Value[]
      while (within < chunk.length) yield chunk[within++] as Value
    }
  }

  /** All values, as a copy. It copies only references, so a million take a few milliseconds. */
  all(): readonly Value[] {
    return ([] as Value[]).concat(...this.#chunks)
  }

  /** Position of the first chunk that does not end before this place. */
  #chunkOf(place: Place): number {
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

/** Position of the first value of a sorted array that is not before this place. */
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

/** By UTF-16 code units, whatever the locale. */
export function compareTexts(a: string, b: string): number {
  return a < b ? -1 : a === b ? 0 : 1
}
