// The draft of a Map or a Set. Its face is a Proxy, which `structuredClone` refuses. Of a subclass of Map, it would
// silently make an empty Map.

import { machineLimits } from '../../../common/machine-limits.ts'
import type { PathStep } from '../flaws.ts'
import { draftKey } from './copy.ts'
import { type Checker, methodsOf, objectTarget } from './draft.ts'
import { KeyedDraft } from './keyed-draft.ts'

type Collection = Map<unknown, unknown> | Set<unknown>

export class CollectionDraft extends KeyedDraft<Collection, unknown> implements ProxyHandler<object> {
  readonly face: object = new Proxy(objectTarget, this)
  #size = this.base.size
  #baseKeys: BaseKeys | null = null

  protected baseHas(key: unknown): boolean {
    return this.base.has(key)
  }

  protected baseGet(key: unknown): unknown {
    return 'get' in this.base ? this.base.get(key) : key
  }

  protected baseSet(key: unknown, value: unknown): void {
    if ('set' in this.base) this.base.set(key, value)
    else this.base.add(key)
  }

  protected baseDelete(key: unknown): void {
    this.base.delete(key)
  }

  override stepTo(key: unknown): PathStep {
    return { key }
  }

  override write(key: unknown, value: unknown): void {
    if (!this.contains(key)) this.#size++
    super.write(key, value)
  }

  override remove(key: unknown): boolean {
    const wasThere = super.remove(key)
    if (wasThere) this.#size--
    return wasThere
  }

  clear(): void {
    this.markChanged()
    this.isCleared = true
    this.edits = null
    // An open iterator may be among the additions, and must see later ones.
    this.additions?.clear()
    this.#size = 0
  }

  override check(checker: Checker): void {
    if (this.#size > machineLimits.entries && this.additions?.size)
      checker.fail(`would have more than ${machineLimits.entries} entries. Delete old ones, or divide it`)
    super.check(checker)
  }

  override commit(): void {
    if (this.isCleared) this.base.clear()
    super.commit()
  }

  iterate<Item>(itemOf: (key: unknown) => Item): Cursor<Item> {
    this.#baseKeys ??= { listed: [], rest: this.base.keys(), deletedBefore: 0 }
    return new Cursor(this, this.#baseKeys, itemOf)
  }

  get(_: object, name: string | symbol): unknown {
    if (name === draftKey) return this
    this.refuseLateUse()
    if (name === 'size') return this.#size
    return (this.kind === 'Map' ? mapMethods : setMethods).get(name) ?? Reflect.get(this.base, name)
  }

  set(): boolean {
    return this.refuse('add a property to', `It is a ${this.kind}, so use its methods`)
  }

  has(_: object, name: string | symbol): boolean {
    return name in this.base
  }

  /** With an empty list, `isDeepStrictEqual` would call any two collections equal. */
  ownKeys(): never {
    return this.refuse('list the properties of', `It is a ${this.kind}, so use its methods, or a copy() of it`)
  }
}

/**
 * The iterators of a draft share this. Otherwise deleting the first entry again and again would take quadratic time.
 */
interface BaseKeys {
  readonly listed: unknown[]
  readonly rest: Iterator<unknown>
  /** All listed keys before this index are deleted. */
  deletedBefore: number
}

/** It sees changes during the iteration, as a real iterator does. A generator would be closed by `break`. */
class Cursor<Item> extends Iterator<Item> {
  readonly #draft: CollectionDraft
  readonly #keys: BaseKeys
  readonly #itemOf: (key: unknown) => Item
  #at: number
  /** Null until the keys of the base are used up. */
  #additions: Iterator<unknown> | null = null

  constructor(draft: CollectionDraft, keys: BaseKeys, itemOf: (key: unknown) => Item) {
    super()
    this.#draft = draft
    this.#keys = keys
    this.#itemOf = itemOf
    this.#at = keys.deletedBefore
  }

  next(): IteratorResult<Item> {
    const [draft, keys] = [this.#draft, this.#keys]
    draft.refuseLateUse()
    while (!draft.isCleared && this.#at < draft.base.size) {
      const at = this.#at++
      if (at === keys.listed.length) keys.listed.push(keys.rest.next().value)
      if (!draft.isDeleted(keys.listed[at])) return { value: this.#itemOf(keys.listed[at]), done: false }
      if (at === keys.deletedBefore) keys.deletedBefore++
    }
    this.#additions ??= draft.additions?.keys() ?? [].keys()
    const step = this.#additions.next()
    return step.done ? step : { value: this.#itemOf(step.value), done: false }
  }
}

/** A collection stores -0 as 0. */
function asKey(key: unknown): unknown {
  return key === 0 ? 0 : key
}

const common = {
  has: (draft: CollectionDraft, key: unknown) => draft.contains(key),
  delete: (draft: CollectionDraft, key: unknown) => draft.remove(key),
  clear: (draft: CollectionDraft) => draft.clear(),
  keys: (draft: CollectionDraft) => draft.iterate((key) => key),
  values: (draft: CollectionDraft) => draft.iterate((key) => draft.read(key)),
  entries: (draft: CollectionDraft) => draft.iterate((key) => [key, draft.read(key)]),
  forEach(draft: CollectionDraft, visit: (...args: unknown[]) => void, self: unknown) {
    for (const key of common.keys(draft)) visit.call(self, draft.read(key), key, draft.face)
  },
}

function getOrInsertComputed(draft: CollectionDraft, key: unknown, compute: (key: unknown) => unknown): unknown {
  if (!draft.contains(key)) draft.write(key, compute(asKey(key)))
  return draft.read(asKey(key))
}

const mapMethods = methodsOf<CollectionDraft>({
  ...common,
  [Symbol.iterator]: common.entries,
  get: (draft, key: unknown) => draft.read(asKey(key)),
  set(draft, key: unknown, value: unknown) {
    draft.write(key, value)
    return draft.face
  },
  getOrInsertComputed,
  getOrInsert: (draft, key: unknown, value: unknown) => getOrInsertComputed(draft, key, () => value),
})

/** These only read, so they run on a copy. */
const setAlgebra = [
  'union',
  'intersection',
  'difference',
  'symmetricDifference',
  'isSubsetOf',
  'isSupersetOf',
  'isDisjointFrom',
].map((name) => [
  name,
  (draft: CollectionDraft, other: unknown) => Reflect.get(Set.prototype, name).call(new Set(common.keys(draft)), other),
])

const setMethods = methodsOf<CollectionDraft>({
  ...common,
  ...Object.fromEntries(setAlgebra),
  [Symbol.iterator]: common.keys,
  add(draft: CollectionDraft, value: unknown) {
    draft.write(value, asKey(value))
    return draft.face
  },
})
