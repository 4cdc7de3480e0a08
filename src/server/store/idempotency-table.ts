// The idempotency keys of the last day, in log order, so that the oldest key always expires first. Age is counted in
// cluster time, because a wrong wall clock or an outage must not use it up. Long results have a limit of their own.
// Above it, the oldest ones are forgotten and their keys stay, so that a repeat is refused and takes no effect.

import { since } from '../../common/cluster-version.ts'
import type { EntryId } from '../raft/entry.ts'

export interface KeyedCommand {
  readonly key: string
  readonly id: EntryId
  readonly timestampMs: number
  readonly clusterTimeMs: number
  /**
   * Shows whether a later command under the same idempotency key is the same command. For a numbered key (a client id
   * with a request number), it is a checksum: see meaning.ts. Before `since.comparedMeanings`, a numbered key has only
   * the command's kind here, which matches every command of that kind.
   */
  readonly digest: string
  /** Result of the store. Null for a command of the application, because delivery keeps those results. */
  readonly resultJson: string | null
}

export const keyLifetimeMs = 24 * 60 * 60 * 1000
/** Every key is kept for at least this long, even above the limit, so that a client can repeat its request. */
export const minKeyLifetimeMs = 60 * 1000

/** Replaces the stored result of an idempotency key when that result took too much memory. */
export const forgottenResult = '{"forgotten":true}'

/** Returns a command's memory use in units of one idempotency key: 1, plus 1 for every 256 characters of its result. */
export function weightOf({ resultJson }: KeyedCommand): number {
  return 1 + ((resultJson?.length ?? 0) >> 8)
}

export class IdempotencyTable {
  readonly #byKey = new Map<string, KeyedCommand>()
  /** The commands with an idempotency key, in log order. Commands before `#oldest` have expired. */
  #queue: KeyedCommand[] = []
  #oldest = 0
  /** Where in `#queue` the search for the oldest long result begins. All earlier results are short or expired. */
  #oldestLong = 0
  #weight = 0

  /** The table's memory use in units of one idempotency key. A long result counts as several keys. */
  get weight(): number {
    return this.#weight
  }

  get size(): number {
    return this.#queue.length - this.#oldest
  }

  /** The oldest command whose idempotency key has not expired. Null when the table is empty. */
  get oldest(): KeyedCommand | null {
    return this.#queue[this.#oldest] ?? null
  }

  find(key: string): KeyedCommand | null {
    return this.#weight === 0 ? null : (this.#byKey.get(key) ?? null)
  }

  /** Remembers a command under its idempotency key. Commands must be added in log order. */
  add(command: KeyedCommand): void {
    this.#byKey.set(command.key, command)
    this.#queue.push(command)
    this.#weight += weightOf(command)
  }

  /**
   * Returns the cluster time of the command whose idempotency key or long result must be dropped to make room for a new
   * key. Undefined while the table is below its limits.
   */
  blockingSinceMs(maxKeys: number, version: number): number | undefined {
    if (version < since.forgottenResults) return this.#weight < maxKeys ? undefined : this.oldest?.clusterTimeMs
    if (this.#weight - this.size >= maxKeys) return this.#findOldestLongResult()?.clusterTimeMs
    return this.size < maxKeys ? undefined : this.oldest?.clusterTimeMs
  }

  /** Drops the idempotency keys that are too old, and the oldest keys and long results above the limit `maxKeys`. */
  expire(clusterTimeMs: number, maxKeys: number, version: number): void {
    if (version >= since.forgottenResults) this.#forgetLongResults(clusterTimeMs, maxKeys)
    for (let oldest = this.oldest; oldest !== null; oldest = this.oldest) {
      const ageMs = clusterTimeMs - oldest.clusterTimeMs
      const count = version >= since.forgottenResults ? this.size : this.#weight
      const isExpired = ageMs >= keyLifetimeMs || (count > maxKeys && ageMs >= minKeyLifetimeMs)
      if (!isExpired) break
      this.#oldest++
      this.#weight -= weightOf(oldest)
      if (this.#byKey.get(oldest.key) === oldest) this.#byKey.delete(oldest.key)
    }
    // Copies the queue only when more than half of it has expired, so that the average cost per key is constant.
    if (this.#oldest > 1024 && this.#oldest * 2 > this.#queue.length) {
      this.#queue = this.#queue.slice(this.#oldest)
      this.#oldestLong = Math.max(this.#oldestLong - this.#oldest, 0)
      this.#oldest = 0
    }
  }

  /** Drops the oldest long results, but not their keys, until the rest fit `maxWeight` or are too recent to drop. */
  #forgetLongResults(clusterTimeMs: number, maxWeight: number): void {
    while (this.#weight - this.size > maxWeight) {
      const long = this.#findOldestLongResult() as KeyedCommand
      if (clusterTimeMs - long.clusterTimeMs < minKeyLifetimeMs) return
      const short = { ...long, resultJson: forgottenResult }
      this.#queue[this.#oldestLong] = short
      if (this.#byKey.get(long.key) === long) this.#byKey.set(long.key, short)
      this.#weight -= weightOf(long) - 1
    }
  }

  #findOldestLongResult(): KeyedCommand | undefined {
    this.#oldestLong = Math.max(this.#oldestLong, this.#oldest)
    while (this.#oldestLong < this.#queue.length && weightOf(this.#queue[this.#oldestLong] as KeyedCommand) === 1)
      this.#oldestLong++
    return this.#queue[this.#oldestLong]
  }

  /** All commands that have not expired, in log order. */
  all(): readonly KeyedCommand[] {
    return this.#queue.slice(this.#oldest)
  }
}
