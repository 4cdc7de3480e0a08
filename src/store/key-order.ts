// The keys of the key-value data, sorted by UTF-16 code units, as JavaScript compares strings. The order is updated
// with every added or deleted key, so a listing can begin at any key without sorting. The keys are in sorted chunks,
// because an insertion into one array of a million keys would move half of them.

/**
 * Keys in a chunk. Moving this many references takes no noticeable time. Smaller chunks would only make the array of
 * chunks longer.
 */
const maxChunkKeys = 512
/** Keys that `fill` processes in one turn of the event loop. */
const keysInTurn = 2000

export class KeyOrder {
  /** Sorted chunks in ascending order. No chunk is empty. */
  readonly #chunks: string[][] = []
  /** The first key of each chunk, or a deleted key that was the first. A search for a chunk reads only these keys. */
  readonly #heads: string[] = []

  /**
   * Fills an empty order with distinct keys in any order. This is much faster than adding each key. Pivots from the
   * sample divide the keys into buckets, and each bucket is sorted separately. The sample should be small and random.
   */
  async fill(keys: Iterable<string>, sample: readonly string[], giveWay: () => Promise<void>): Promise<void> {
    const pivots = sample.toSorted().filter((_key, i) => i % 4 === 0)
    const buckets: string[][] = Array.from({ length: pivots.length + 1 }, () => [])
    let inTurn = 0
    for (const key of keys) {
      buckets[firstAtOrAbove(pivots, key)]?.push(key)
      if (++inTurn % keysInTurn === 0) await giveWay()
    }
    let chunk: string[] = []
    for (const bucket of buckets) {
      for (const key of bucket.sort()) {
        chunk.push(key)
        if (chunk.length < maxChunkKeys) continue
        this.#insert(this.#chunks.length, chunk)
        chunk = []
      }
      inTurn += bucket.length
      if (inTurn < keysInTurn) continue
      inTurn = 0
      await giveWay()
    }
    if (chunk.length > 0) this.#insert(this.#chunks.length, chunk)
  }

  /** Adds a key, which must not be present yet. */
  add(key: string): void {
    const at = this.#chunkOf(key)
    const chunk = this.#chunks[at]
    if (chunk === undefined) {
      this.#chunks.push([key])
      this.#heads.push(key)
      return
    }
    const place = firstAtOrAbove(chunk, key)
    if (place === 0) this.#heads[at] = key
    if (chunk.length < maxChunkKeys) {
      chunk.splice(place, 0, key)
    } else if (place === chunk.length) {
      // Keys that are added in ascending order fill whole chunks.
      this.#insert(at + 1, [key])
    } else {
      const upper = chunk.splice(maxChunkKeys / 2)
      this.#insert(at + 1, upper)
      if (place <= chunk.length) chunk.splice(place, 0, key)
      else upper.splice(place - chunk.length, 0, key)
    }
  }

  /** Removes a key, which must be present. */
  remove(key: string): void {
    const at = this.#chunkOf(key)
    const chunk = this.#chunks[at] as string[]
    if (chunk.length > 1) {
      chunk.splice(firstAtOrAbove(chunk, key), 1)
      return
    }
    this.#chunks.splice(at, 1)
    this.#heads.splice(at, 1)
  }

  /**
   * Keys that begin with the prefix, in order, starting after the key `after`. The keys must not change during the
   * iteration.
   */
  *above(after: string | null, prefix: string): Generator<string, void, undefined> {
    const isFromPrefix = after === null || after < prefix
    const start = isFromPrefix ? prefix : after
    let at = this.#chunkOf(start)
    let place = firstAtOrAbove(this.#chunks[at] ?? [], start)
    for (; at < this.#chunks.length; at++, place = 0) {
      const chunk = this.#chunks[at] as string[]
      for (; place < chunk.length; place++) {
        const key = chunk[place] as string
        if (key === after) continue
        if (!key.startsWith(prefix)) return
        yield key
      }
    }
  }

  #insert(at: number, chunk: string[]): void {
    this.#chunks.splice(at, 0, chunk)
    this.#heads.splice(at, 0, chunk[0] as string)
  }

  /** Position of the last chunk whose head is at or below the key, or 0 when all heads are above it. */
  #chunkOf(key: string): number {
    const place = firstAtOrAbove(this.#heads, key)
    return Math.max(this.#heads[place] === key ? place : place - 1, 0)
  }
}

function firstAtOrAbove(keys: readonly string[], key: string): number {
  let low = 0
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((keys[middle] as string) < key) low = middle + 1
    else high = middle
  }
  return low
}
