// The idempotency keys of the last day, in log order, so that the oldest key always expires first. Age is counted in
// cluster time, because a wrong wall clock or an outage must not use it up.

import type { EntryId } from '../raft/entry.ts'

export interface KeyedCommand {
  readonly key: string
  readonly id: EntryId
  readonly timestampMs: number
  readonly clusterTimeMs: number
  /** Digest of kind and payload. It shows whether a later command under the same key is the same command. */
  readonly digest: string
  /** Result of the store. Null for a command of the application, because delivery keeps those results. */
  readonly resultJson: string | null
}

export const keyLifetimeMs = 24 * 60 * 60 * 1000
/** Every key is kept for at least this long, even above the limit, so that a client can repeat its request. */
export const minKeyLifetimeMs = 60 * 1000

/** How many keys a command counts for. The long result of a transaction takes the memory of several. */
export function weightOf({ resultJson }: KeyedCommand): number {
  return 1 + ((resultJson?.length ?? 0) >> 8)
}

export class IdempotencyTable {
  readonly #byKey = new Map<string, KeyedCommand>()
  /** In log order. Commands before `#oldest` have expired. */
  #queue: KeyedCommand[] = []
  #oldest = 0
  #weight = 0

  get weight(): number {
    return this.#weight
  }

  get size(): number {
    return this.#queue.length - this.#oldest
  }

  /** Null when the table is empty. */
  get oldest(): KeyedCommand | null {
    return this.#queue[this.#oldest] ?? null
  }

  find(key: string): KeyedCommand | null {
    return this.#weight === 0 ? null : (this.#byKey.get(key) ?? null)
  }

  /** The command's entry must come after the entries of all other commands. */
  add(command: KeyedCommand): void {
    this.#byKey.set(command.key, command)
    this.#queue.push(command)
    this.#weight += weightOf(command)
  }

  expire(clusterTimeMs: number, maxKeys: number): void {
    for (let oldest = this.oldest; oldest !== null; oldest = this.oldest) {
      const ageMs = clusterTimeMs - oldest.clusterTimeMs
      const isExpired = ageMs >= keyLifetimeMs || (this.#weight > maxKeys && ageMs >= minKeyLifetimeMs)
      if (!isExpired) break
      this.#oldest++
      this.#weight -= weightOf(oldest)
      if (this.#byKey.get(oldest.key) === oldest) this.#byKey.delete(oldest.key)
    }
    // Copies the queue only when more than half of it has expired, so that the average cost per key is constant.
    if (this.#oldest > 1024 && this.#oldest * 2 > this.#queue.length) {
      this.#queue = this.#queue.slice(this.#oldest)
      this.#oldest = 0
    }
  }

  /** All commands that have not expired, in log order. */
  all(): readonly KeyedCommand[] {
    return this.#queue.slice(this.#oldest)
  }
}
