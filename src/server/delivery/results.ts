// Results of commands with an idempotency key, so that a repeated request gets the first result. Every snapshot also
// has the results. An orderly stop saves those that no snapshot has yet.

import type { ApplicationResult, DeliverySource, KeptResult } from '../node/ports.ts'
import type { Entry } from '../raft/entry.ts'
import { decodePart } from '../storage/snapshots/application-part.ts'

/** Keeps results across an orderly restart. */
export interface ResultStore {
  /** The results that were saved last, or an empty list. */
  load(): readonly KeptResult[]
  /** Replaces what was saved before. */
  save(results: readonly KeptResult[]): Promise<void>
}

/** Limit for one result. A longer one is not kept, and the answer to a repeated request says so. */
export const maxResultBytes = 4 * 1024
/** Limit for all results together. The oldest ones are dropped first. */
const maxTotalBytes = 64 * 1024 * 1024
/** Approximate memory of a result besides its text. */
const overheadBytes = 64

/** From this length on, V8 lets a substring share the memory of the whole string. Shorter ones are copied. */
const minSharedLength = 13
const minSweptResults = 2048

export class KeptResults {
  readonly #store: ResultStore
  /**
   * Result of each command as JSON by log index, or null when the result was too long. The map is nearly in log order,
   * so trimming drops the oldest results first.
   */
  #results = new Map<number, string | null>()
  #totalBytes = 0
  #sweepAtSize = minSweptResults

  constructor(store: ResultStore) {
    this.#store = store
    this.learn(store.load())
  }

  /** Returns the kept result of the command at this index, or says that it is unknown or was too long. */
  answerTo(index: number): ApplicationResult {
    const json = this.#results.get(index)
    if (json === undefined) return { type: 'unknown' }
    return json === null ? { type: 'too-long' } : { type: 'known', json }
  }

  /**
   * Stores the result of the command at this index. Returns false and changes nothing if a result is already stored.
   */
  keep(index: number, json: string): boolean {
    if (this.#results.has(index)) return false
    // Copy the text, because a long substring would keep the whole HTTP answer in memory.
    const kept =
      json.length < minSharedLength
        ? json
        : Buffer.byteLength(json) > maxResultBytes
          ? null
          : Buffer.from(json).toString()
    this.#results.set(index, kept)
    this.#totalBytes += sizeOf(kept)
    return true
  }

  /** Stores the results of those commands in a batch that have an idempotency key. */
  keepAll(commands: readonly Entry[], results: readonly string[]): void {
    commands.forEach(({ index, key }, i) => {
      if (key !== null) this.keep(index, results[i] as string)
    })
  }

  /** Adds results from a snapshot, a file or another node. Returns whether any of them was new. */
  learn(results: readonly KeptResult[]): boolean {
    return results.filter(({ index, resultJson }) => this.keep(index, resultJson)).length > 0
  }

  async learnFromSnapshot(source: DeliverySource): Promise<boolean> {
    return this.learn(await readSnapshotResults(source))
  }

  clear(): void {
    this.#results.clear()
    this.#totalBytes = 0
  }

  /**
   * Drops results whose idempotency keys have expired, and the oldest results while the total exceeds `maxTotalBytes`.
   */
  trim(oldestKeyIndex: number): void {
    for (const [index, json] of this.#results) {
      if (index >= oldestKeyIndex && this.#totalBytes <= maxTotalBytes) break
      this.#results.delete(index)
      this.#totalBytes -= sizeOf(json)
    }
  }

  /**
   * Drops all results whose idempotency keys are gone. `trim` misses some, because numbered keys do not expire in
   * order. The scan runs only when enough results have gathered.
   */
  sweep(source: DeliverySource): void {
    if (this.#results.size < this.#sweepAtSize) return
    const keyed = source.store.keyedIndexes()
    const kept = new Map<number, string | null>()
    this.#results.forEach((json, index) => {
      if (keyed.has(index)) kept.set(index, json)
      else this.#totalBytes -= sizeOf(json)
    })
    this.#results = kept
    this.#sweepAtSize = kept.size + keyed.size + minSweptResults
  }

  /** Returns the kept results of the commands through this index, except those that were too long. */
  through(lastIndex: number): readonly KeptResult[] {
    const results: KeptResult[] = []
    for (const [index, resultJson] of this.#results) {
      if (index <= lastIndex && resultJson !== null) results.push({ index, resultJson })
    }
    return results
  }

  /** Saves the results that the newest snapshot does not have. */
  async save(source: DeliverySource): Promise<void> {
    const saved = new Set((await readSnapshotResults(source)).map(({ index }) => index))
    await this.#store.save(
      this.through(Number.POSITIVE_INFINITY).filter(
        ({ index }) => index > source.store.erasureIndex && !saved.has(index),
      ),
    )
  }
}

async function readSnapshotResults(source: DeliverySource): Promise<readonly KeptResult[]> {
  const stored = await source.openSnapshot()
  if (stored === null) return []
  try {
    return (await decodePart(stored.application()))?.results ?? []
  } finally {
    await stored.close()
  }
}

/** Returns the approximate memory of a kept result, in bytes. */
function sizeOf(json: string | null): number {
  return overheadBytes + (json?.length ?? 0)
}
