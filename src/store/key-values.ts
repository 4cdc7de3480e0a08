// The key-value data. A copy is created in constant time and never changes. It reads the live data, one shard after the
// other. Before an item in a later shard is replaced or deleted, the copy gets the old item.

import { KeyOrder } from './key-order.ts'

/** Immutable: a write replaces the whole item. */
export interface KeyValue {
  readonly key: string
  /**
   * JSON text as the client sent it, with spaces for line breaks. Unlike the parsed value, it loses no precision, takes
   * less memory, and makes less work for the garbage collector.
   */
  readonly valueJson: string
  readonly createdIndex: number
  readonly modifiedIndex: number
}

type Shard = Map<string, KeyValue>

/**
 * A single Map of a million keys blocks the event loop for 50 to 100 ms when it grows. The growth of one shard takes no
 * noticeable time.
 */
const shardCount = 256

export class KeyValues {
  readonly #shards: readonly Shard[] = Array.from({ length: shardCount }, () => new Map())
  /** Copies that may still be read. A weak reference lets the memory of an abandoned copy go. */
  #copies: readonly WeakRef<KeyValuesCopy>[] = []
  readonly #order = new KeyOrder()
  #size = 0

  get size(): number {
    return this.#size
  }

  get(key: string): KeyValue | undefined {
    return this.#shard(key).get(key)
  }

  /**
   * Items whose keys begin with the prefix, in key order, starting after the key `after`. The data must not change
   * during the iteration.
   */
  *list(prefix: string, after: string | null): Generator<KeyValue, void, undefined> {
    for (const key of this.#order.above(after, prefix)) yield this.get(key) as KeyValue
  }

  /** Returns the new item. */
  set(key: string, valueJson: string, index: number): KeyValue {
    const shard = this.#shard(key)
    const old = shard.get(key)
    if (old === undefined) {
      this.#size++
      this.#order.add(key)
    } else this.#preserve(shard, old)
    const item = { key, valueJson, createdIndex: old?.createdIndex ?? index, modifiedIndex: index }
    shard.set(key, item)
    return item
  }

  delete(key: string): boolean {
    const shard = this.#shard(key)
    const old = shard.get(key)
    if (old === undefined) return false
    this.#preserve(shard, old)
    shard.delete(key)
    this.#order.remove(key)
    this.#size--
    return true
  }

  /** Adds an item from a snapshot. Returns false when the key exists already. Call `order` after the last item. */
  load(item: KeyValue): boolean {
    const shard = this.#shard(item.key)
    if (shard.has(item.key)) return false
    shard.set(item.key, item)
    this.#size++
    return true
  }

  /** Sorts the loaded keys. The data must not be listed before, or changed before this resolves. */
  async order(giveWay: () => Promise<void>): Promise<void> {
    // A hash distributes the keys over the shards, so the first keys of all shards are a random sample.
    const sample = this.#shards.flatMap((shard) => [...take(shard.keys(), 16)])
    await this.#order.fill(this.#keys(), sample, giveWay)
  }

  /**
   * The current items, after the entry at `index`. Later changes of the data do not change them. They can be read once.
   */
  copy(index: number): Iterable<KeyValue> {
    const copy = new KeyValuesCopy(this.#shards, index)
    this.#copies = [...this.#copies.filter((each) => each.deref() !== undefined), new WeakRef(copy)]
    return copy
  }

  *#keys(): Generator<string, void, undefined> {
    for (const shard of this.#shards) yield* shard.keys()
  }

  #shard(key: string): Shard {
    return this.#shards[shardOf(key)] as Shard
  }

  #preserve(shard: Shard, old: KeyValue): void {
    for (const copy of this.#copies) copy.deref()?.preserve(shard, old)
  }
}

class KeyValuesCopy implements Iterable<KeyValue> {
  readonly #index: number
  /** Shards that the copy has not read yet, each with the items that were replaced or deleted there since. */
  readonly #unread: Map<Shard, KeyValue[]>

  constructor(shards: readonly Shard[], index: number) {
    this.#index = index
    this.#unread = new Map(shards.map((shard) => [shard, []]))
  }

  /** Call it before this item is replaced or deleted. */
  preserve(shard: Shard, old: KeyValue): void {
    if (old.modifiedIndex <= this.#index) this.#unread.get(shard)?.push(old)
  }

  *[Symbol.iterator](): Generator<KeyValue, void, undefined> {
    for (const [shard, old] of this.#unread) {
      this.#unread.delete(shard)
      // The array is complete before the first item is used, because the shard may change after that.
      yield* [...shard.values(), ...old].filter(({ modifiedIndex }) => modifiedIndex <= this.#index)
    }
  }
}

function* take<T>(values: Iterable<T>, count: number): Generator<T, void, undefined> {
  let left = count
  for (const value of values) {
    if (left-- === 0) return
    yield value
  }
}

function shardOf(key: string): number {
  let hash = 0
  for (let i = 0; i < key.length; i++) hash = (Math.imul(hash, 31) + key.charCodeAt(i)) | 0
  return (hash ^ (hash >>> 8) ^ (hash >>> 16)) & (shardCount - 1)
}
