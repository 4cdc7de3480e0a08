// The idempotency keys of the last day, in log order, so that the oldest key always expires first. Age is counted in
// cluster time, because a wrong wall clock or an outage must not use it up. Long results have a limit of their own.
// Above it, the oldest ones are forgotten and their keys stay, so that a repeat is refused and takes no effect.

import { since } from '../../common/cluster-version.ts'
import { KeyIndex } from './key-index.ts'
import { type KeyedCommand, KeyRows } from './key-rows.ts'

export const keyLifetimeMs = 24 * 60 * 60 * 1000
/** Every key is kept for at least this long, even above the limit, so that a client can repeat its request. */
export const minKeyLifetimeMs = 60 * 1000

/** Replaces the stored result of an idempotency key when that result took too much memory. */
export const forgottenResult = '{"forgotten":true}'

/** Returns a command's memory use in units of one idempotency key: 1, plus 1 for every 256 characters of its result. */
export function weightOf({ resultJson }: KeyedCommand): number {
  return 1 + weightOfResult(resultJson)
}

/** A result is long if it has any weight. */
function weightOfResult(resultJson: string | null): number {
  return (resultJson?.length ?? 0) >> 8
}

export class IdempotencyTable {
  /** The commands with an idempotency key, in log order. */
  readonly #rows = new KeyRows()
  readonly #byKey = new KeyIndex(this.#rows)
  /** The position at which the search for the oldest long result begins. All earlier results are short or expired. */
  #oldestLong = 0
  #weightOfResults = 0

  /** The table's memory use in units of one idempotency key. A long result counts as several keys. */
  get weight(): number {
    return this.size + this.#weightOfResults
  }

  get size(): number {
    return this.#rows.end - this.#rows.first
  }

  /** The oldest command whose idempotency key has not expired. Null when the table is empty. */
  get oldest(): KeyedCommand | null {
    return this.size === 0 ? null : this.#rows.commandAt(this.#rows.first)
  }

  find(key: string): KeyedCommand | null {
    return this.size === 0 ? null : this.#byKey.find(key)
  }

  /** Remembers a command under its idempotency key. Commands must be added in log order. */
  add(command: KeyedCommand): void {
    const weight = weightOfResult(command.resultJson)
    if (weight === 0) this.#rows.push(command, null)
    else this.#rows.push({ ...command, resultJson: forgottenResult }, command.resultJson)
    this.#byKey.addNewest(command.key)
    this.#weightOfResults += weight
  }

  /**
   * Returns the cluster time of the command whose idempotency key or long result must be dropped to make room for a new
   * key. Undefined while the table is below its limits.
   */
  blockingSinceMs(maxKeys: number, version: number): number | undefined {
    const rows = this.#rows
    const isResultBlocking = version >= since.forgottenResults && this.#weightOfResults >= maxKeys
    if (!isResultBlocking && this.#countAt(version) < maxKeys) return undefined
    const position = isResultBlocking ? this.#findOldestLongResult() : rows.first
    return position < rows.end ? rows.clusterTimeAt(position) : undefined
  }

  /** Drops the idempotency keys that are too old, and the oldest keys and long results above the limit `maxKeys`. */
  expire(clusterTimeMs: number, maxKeys: number, version: number): void {
    if (version >= since.forgottenResults) this.#forgetLongResults(clusterTimeMs, maxKeys)
    const rows = this.#rows
    while (this.size > 0) {
      const ageMs = clusterTimeMs - rows.clusterTimeAt(rows.first)
      const count = this.#countAt(version)
      const isExpired = ageMs >= keyLifetimeMs || (count > maxKeys && ageMs >= minKeyLifetimeMs)
      if (!isExpired) break
      this.#forgetResultIfLong(rows.first)
      this.#byKey.removeOldest()
      rows.dropOldest()
    }
  }

  /** Returns the log indexes of all commands that have not expired. */
  indexes(): Set<number> {
    const indexes = new Set<number>()
    for (let at = this.#rows.first; at < this.#rows.end; at++) indexes.add(this.#rows.indexAt(at))
    return indexes
  }

  /** Returns all commands that have not expired, in log order. Later changes do not affect them. */
  all(): Iterable<KeyedCommand> {
    return this.#rows.copy()
  }

  /** Returns what counts against the limit of keys at this cluster version. */
  #countAt(version: number): number {
    return version >= since.forgottenResults ? this.size : this.weight
  }

  /** Drops the oldest long results, but not their keys, until the rest fit `maxWeight` or are too recent to drop. */
  #forgetLongResults(clusterTimeMs: number, maxWeight: number): void {
    while (this.#weightOfResults > maxWeight) {
      const position = this.#findOldestLongResult()
      if (clusterTimeMs - this.#rows.clusterTimeAt(position) < minKeyLifetimeMs) return
      this.#forgetResultIfLong(position)
    }
  }

  #forgetResultIfLong(position: number): void {
    const resultJson = this.#rows.longResultAt(position)
    if (resultJson === null) return
    this.#rows.forgetLongResult(position)
    this.#weightOfResults -= weightOfResult(resultJson)
  }

  /** Returns the position of the oldest long result, or the end of the rows if there is none. */
  #findOldestLongResult(): number {
    const rows = this.#rows
    this.#oldestLong = Math.max(this.#oldestLong, rows.first)
    while (this.#oldestLong < rows.end && rows.longResultAt(this.#oldestLong) === null) this.#oldestLong++
    return this.#oldestLong
  }
}
