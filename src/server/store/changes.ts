// The latest changes of keys, for streams that continue where they were interrupted. Older changes are forgotten. A
// stream that needs them begins with the current items instead.

import type { StoredValue } from './key-values.ts'

export interface Change {
  /** Index of the entry that changed the key. */
  readonly index: number
  readonly key: string
  /** Null when the key was deleted. */
  readonly item: StoredValue | null
  /** The key was deleted because its time or its session was over. */
  readonly isExpired?: true
}

const maxChanges = 10_000
/** Limit for the characters of keys and values, because replaced values may exist only in this list. */
const maxChars = 16 * 1024 * 1024

export class Changes {
  #changes: Change[] = []
  #chars = 0
  /** The list holds every change after this index. */
  #since: number

  constructor(since: number) {
    this.#since = since
  }

  add(change: Change): void {
    this.#changes.push(change)
    this.#chars += sizeOf(change)
    // Forgets half of the changes together, so that the array is not copied for each change.
    if (this.#changes.length > 2 * maxChanges || this.#chars > 2 * maxChars) this.#forget()
  }

  /** A stream that has all changes so far can continue. */
  clear(): void {
    this.#since = this.#changes.at(-1)?.index ?? this.#since
    this.#changes = []
    this.#chars = 0
  }

  /** Changes after this index, in order. Null when some of them are forgotten. */
  after(index: number): readonly Change[] | null {
    if (index < this.#since) return null
    let low = 0
    for (let high = this.#changes.length; low < high;) {
      const middle = (low + high) >>> 1
      if ((this.#changes[middle] as Change).index <= index) low = middle + 1
      else high = middle
    }
    return this.#changes.slice(low)
  }

  #forget(): void {
    let count = 0
    for (const change of this.#changes) {
      const isEnough = this.#changes.length - count <= maxChanges && this.#chars <= maxChars
      if (isEnough) break
      this.#chars -= sizeOf(change)
      this.#since = change.index
      count++
    }
    this.#changes = this.#changes.slice(count)
  }
}

function sizeOf({ key, item }: Change): number {
  return key.length + (item?.valueJson.length ?? 0)
}
