// The keys of the key-value data, sorted by UTF-16 code units, as JavaScript compares strings. The order is updated
// with every added or deleted key, so a listing can begin at any key without sorting.

import { compareTexts, firstFrom, Ordered } from '../../common/ordered.ts'

/** Keys that `fill` processes in one turn of the event loop. */
const keysInTurn = 2000

export class KeyOrder extends Ordered<string> {
  constructor() {
    super(compareTexts)
  }

  /**
   * Fills an empty order with distinct keys in any order, faster than adding each key. Pivots from the sample divide
   * the keys into buckets, and each bucket is sorted separately. The sample should be small and random.
   */
  async fill(keys: Iterable<string>, sample: readonly string[], giveWay: () => Promise<void>): Promise<void> {
    const pivots = sample.toSorted().filter((_key, i) => i % 4 === 0)
    const buckets: string[][] = Array.from({ length: pivots.length + 1 }, () => [])
    let inTurn = 0
    for (const key of keys) {
      buckets[firstFrom(pivots, key, compareTexts)]?.push(key)
      if (++inTurn % keysInTurn === 0) await giveWay()
    }
    for (const bucket of buckets) {
      for (const key of bucket.sort()) this.add(key)
      inTurn += bucket.length
      if (inTurn < keysInTurn) continue
      inTurn = 0
      await giveWay()
    }
  }

  /**
   * Keys that begin with the prefix, in order, starting after the key `after`. The keys must not change during the
   * iteration.
   */
  *above(after: string | null, prefix: string): Generator<string, void, undefined> {
    for (const key of this.from(after === null || after < prefix ? prefix : after)) {
      if (key === after) continue
      if (!key.startsWith(prefix)) return
      yield key
    }
  }
}
