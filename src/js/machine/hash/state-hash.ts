// A hash of the whole state that costs little to update. It depends only on the state's value, and not on the writes
// that led there.
//
// The hash of a container comes from the sum of its entries. So one changed row of a million means one subtraction and
// one addition, and the order of keys does not count. An array gives each item a weight by its index. When all items
// move by one place, their sum is multiplied once.

import { isLeafKind, isObject, isRecordKind, type Kind, kindOf, type Props } from '../values.ts'
import { combine, hashOfLeaf, hashOfScalar, kindSeeds, placeFactor, weightAt } from './mixing.ts'

/** The items of an array from `from` to before `to`, which all move by `shift`. */
export interface Stretch {
  readonly from: number
  readonly to: number
  readonly shift: number
}

/** Which entries of a container are about to change. An entry also changes when something inside its value does. */
export type Extent =
  | { readonly type: 'all' }
  | { readonly type: 'keys'; readonly keys: readonly unknown[] }
  /** Only `stretches` stay, in their order. One of them is `window`, of which only the changed `indexes` are hashed. */
  | {
      readonly type: 'items'
      readonly stretches: readonly Stretch[]
      readonly window: Stretch
      readonly indexes: readonly number[]
    }

export interface Mutation {
  readonly base: object
  readonly kind: Kind
  extent(): Extent
  /** Changes `base`. */
  commit(): void
}

export class StateHash {
  /** Only the sums that took long are kept, so an ordinary row costs no memory. */
  readonly #sums = new WeakMap<object, number>()
  readonly #maxEffort: number
  /** Counts the values that were hashed. */
  #effort = 0

  constructor(maxEffort = 48) {
    this.#maxEffort = maxEffort
  }

  of(value: unknown): number {
    this.#effort += typeof value === 'string' ? 1 + (value.length >>> 4) : 1
    if (!isObject(value)) return hashOfScalar(value)
    const kind = kindOf(value) as Kind
    return combine(kindSeeds[kind], this.#sums.get(value) ?? this.#sumAndKeep(value, kind))
  }

  /** Commits the changes, and corrects the kept sums. Each container must come after the changed ones inside it. */
  commit(changes: readonly Mutation[]): void {
    this.#effort = 0
    // All old values must be subtracted before the first of them changes.
    const rests = changes.map((change) => this.#restOf(change))
    changes.forEach((change, at) => {
      const rest = rests[at]
      change.commit()
      if (rest) this.#sums.set(change.base, (rest.sum + this.#sumOfExtent(change, rest.extent, 'after')) | 0)
      else this.#sums.delete(change.base)
    })
  }

  /** The sum of the entries that the change leaves alone. Null when the sum must be computed again. */
  #restOf(change: Mutation) {
    const whole = this.#sums.get(change.base)
    if (whole === undefined) return null
    const extent = change.extent()
    if (extent.type === 'all') return null
    const sum = (whole - this.#sumOfExtent(change, extent, 'before')) | 0
    if (extent.type === 'keys') return { extent, sum }
    // All items move with the window, and then each other stretch is corrected.
    const weight = weightAt(extent.window.shift)
    let moved = Math.imul(sum, weight)
    for (const { from, to, shift } of extent.stretches) {
      if (shift === extent.window.shift) continue
      moved = (moved + Math.imul(this.#sumOfItems(change.base as unknown[], from, to), weightAt(shift) - weight)) | 0
    }
    return { extent, sum: moved }
  }

  #sumOfExtent({ base, kind }: Mutation, extent: Exclude<Extent, { type: 'all' }>, when: 'before' | 'after'): number {
    let sum = 0
    if (extent.type === 'keys') {
      for (const key of extent.keys) sum = (sum + this.#entryAt(base, kind, key)) | 0
      return sum
    }
    const items = base as unknown[]
    const shift = when === 'after' ? extent.window.shift : 0
    for (const index of extent.indexes) sum = (sum + this.#sumOfItems(items, index + shift, index + shift + 1)) | 0
    let end = 0
    for (const stretch of extent.stretches) {
      const start = stretch.from + (when === 'after' ? stretch.shift : 0)
      sum = (sum + this.#sumOfItems(items, end, start)) | 0
      end = start + stretch.to - stretch.from
    }
    return (sum + this.#sumOfItems(items, end, items.length)) | 0
  }

  /** 0 when the container lacks the key. */
  #entryAt(container: object, kind: Kind, key: unknown): number {
    if (isRecordKind(kind))
      return Object.hasOwn(container, key as string) ? this.#entry(key, (container as Props)[key as string]) : 0
    const collection = container as Map<unknown, unknown>
    return collection.has(key) ? this.#entry(key, kind === 'Map' ? collection.get(key) : key) : 0
  }

  #entry(key: unknown, value: unknown): number {
    return combine(this.of(key), this.of(value))
  }

  #sumOfItems(items: readonly unknown[], from: number, to: number): number {
    let sum = 0
    for (let at = from, weight = weightAt(from); at < to; at++, weight = Math.imul(weight, placeFactor))
      sum = (sum + Math.imul(this.of(items[at]), weight)) | 0
    return sum
  }

  #sumAndKeep(container: object, kind: Kind): number {
    const effortBefore = this.#effort
    const sum = this.#sumOf(container, kind)
    if (this.#effort - effortBefore > this.#maxEffort) {
      this.#sums.set(container, sum)
      this.#effort = effortBefore
    }
    return sum
  }

  #sumOf(container: object, kind: Kind): number {
    let sum = 0
    if (isRecordKind(kind)) {
      for (const key of Object.keys(container)) sum = (sum + this.#entry(key, (container as Props)[key])) | 0
    } else if (isLeafKind(kind)) {
      if (kind !== 'Date') this.#effort += (container as Uint8Array).length >>> 4
      sum = hashOfLeaf(container as Date | Uint8Array)
    } else if (kind === 'Array') {
      sum = this.#sumOfItems(container as unknown[], 0, (container as unknown[]).length)
    } else {
      for (const [key, value] of (container as Set<unknown>).entries()) sum = (sum + this.#entry(key, value)) | 0
    }
    return sum
  }
}
