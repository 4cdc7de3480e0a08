// The draft of an array, in three parts: new items in front, a window of the base with edits, and new items after it.
// So a change at either end costs little, however long the array is. A splice in the middle moves the items between it
// and the nearer end out of the window. Those get no drafts until the command looks at them.

import { flaws, type PathStep } from '../flaws.ts'
import { writing } from '../guards.ts'
import type { Extent } from '../hash/state-hash.ts'
import { isObject, plainProperty } from '../values.ts'
import { draftKey } from './copy.ts'
import { arrayTarget, type Checker, Draft, methodsOf } from './draft.ts'

/** A call with many more arguments could overflow the stack. */
const maxArguments = 10_000

/** Stands for an item of the base that has left the window. The command never sees it. */
class Displaced {
  readonly #index: number

  constructor(index: number) {
    this.#index = index
  }

  /** The index in the base, or null for any other value. `instanceof` would run a trap of a Proxy. */
  static indexOf(item: unknown): number | null {
    return isObject(item) && #index in item ? item.#index : null
  }
}

export class ArrayDraft extends Draft<unknown[]> implements ProxyHandler<object> {
  readonly face: object = new Proxy(arrayTarget, this)
  #front: unknown[] = []
  /** The window, as indexes of the base. */
  #from = 0
  #to = this.base.length
  /** New values within the window, by the index of the base. */
  #edits: Map<number, unknown> | null = null
  #back: unknown[] = []
  /** The stretches outside the window that the command has only moved. `check` finds them. */
  #moved: { readonly from: number; to: number; readonly shift: number }[] | null = null

  get length(): number {
    return this.#backAt + this.#back.length
  }

  /** By how much the items of the window have moved. */
  get #shift(): number {
    return this.#front.length - this.#from
  }

  get #backAt(): number {
    return this.#to + this.#shift
  }

  keeps(index: number): boolean {
    return index >= this.#from && index < this.#to && this.#edits?.has(index) !== true
  }

  override stepTo(index: number): PathStep {
    return this.keeps(index) ? index + this.#shift : index
  }

  /** Like `splice`, for a range within the array. */
  replace(start: number, count: number, items: readonly unknown[]): unknown[] {
    this.markChanged()
    const end = start + count
    const isNearFront = start < this.#front.length || end - this.#front.length < this.#backAt - start
    if (isNearFront && end <= this.#backAt) {
      while (this.#front.length < end) this.#front.push(this.#takeOut(this.#from++))
      return this.#front.splice(start, count, ...items).map((item) => this.#shown(item))
    }
    return this.itemsFrom(start)
      .splice(start - this.#backAt, count, ...items)
      .map((item) => this.#shown(item))
  }

  sort(compare?: (a: unknown, b: unknown) => number): void {
    this.#back = this.itemsFrom(0).map((item) => this.#shown(item))
    this.#back.sort(compare)
  }

  /** Returns the real array that holds the last items, from this index or an earlier one. The caller may change it. */
  itemsFrom(index: number): unknown[] {
    this.markChanged()
    if (index >= this.#backAt) return this.#back
    const taken: unknown[] = []
    while (this.#backAt > index && this.#to > this.#from) taken.push(this.#takeOut(--this.#to))
    this.#back = this.#front.splice(index).concat(taken.reverse(), this.#back)
    return this.#back
  }

  #inWindow(index: number): unknown {
    return this.#edits?.has(index) ? this.#edits.get(index) : this.faceOf(this.base[index], index)
  }

  /** What the command sees of an item outside the window. */
  #shown(item: unknown): unknown {
    const index = Displaced.indexOf(item)
    return index === null ? item : this.faceOf(this.base[index], index)
  }

  #takeOut(index: number): unknown {
    if (!this.#edits?.has(index)) return new Displaced(index)
    const item = this.#edits.get(index)
    this.#edits.delete(index)
    return item
  }

  /** An item of the base without a draft has not changed, and cannot be in a second place. */
  #admit(checker: Checker, item: unknown, at: number): unknown {
    const index = Displaced.indexOf(item)
    if (index === null) return checker.admit(item, at)
    const value = this.base[index]
    if (isObject(value) && this.origin.scope.hasDraftOf(value)) return checker.admit(this.#shown(item), at)
    this.#moved ??= []
    const last = this.#moved.at(-1)
    if (last?.to === index && last.shift === at - index) last.to++
    else this.#moved.push({ from: index, to: index + 1, shift: at - index })
    return value
  }

  check(checker: Checker): void {
    const checkPart = (items: unknown[], start: number) => {
      for (let at = 0; at < items.length; at++)
        items[at] = at in items ? this.#admit(checker, items[at], start + at) : checker.fail(flaws.hole(start + at))
    }
    checkPart(this.#front, 0)
    for (const [index, item] of this.#edits ?? []) this.#edits?.set(index, checker.admit(item, index + this.#shift))
    checkPart(this.#back, this.#backAt)
  }

  extent(): Extent {
    if (this.#from === this.#to) return { type: 'all' }
    const indexes = [...(this.#edits?.keys() ?? []), ...this.changedChildren.map(({ origin }) => origin.key as number)]
    const window = { from: this.#from, to: this.#to, shift: this.#shift }
    const stretches = this.#moved?.concat(window).sort((a, b) => a.from - b.from) ?? [window]
    return { type: 'items', stretches, window, indexes }
  }

  commit(): void {
    const { base } = this
    for (const [index, item] of this.#edits ?? []) base[index] = item
    // Setting the length also gives up the spare room, so the next push would copy the array.
    if (this.#to < base.length) base.length = this.#to
    if (this.#shift !== 0) writing(() => this.#moveWindow())
    for (let at = 0; at < this.#front.length; at++) base[at] = this.#front[at]
    for (const item of this.#back) base[base.length] = item
  }

  #moveWindow(): void {
    const { base } = this
    if (this.#shift === -1) base.shift()
    else if (this.#shift < 0) base.splice(0, -this.#shift)
    for (let lacking = this.#shift; lacking > 0; lacking -= maxArguments)
      base.unshift(...this.#front.slice(0, Math.min(lacking, maxArguments)))
  }

  get(_: object, key: string | symbol): unknown {
    if (key === draftKey) return this
    this.refuseLateUse()
    if (key === 'length') return this.length
    const index = indexIn(key)
    // The base itself has guards in the place of some methods.
    if (index === null) return methods.get(key) ?? Reflect.get(Object.getPrototypeOf(this.base), key, this.base)
    if (index < this.#front.length) return this.#shown(this.#front[index])
    return index < this.#backAt ? this.#inWindow(index - this.#shift) : this.#shown(this.#back[index - this.#backAt])
  }

  set(_: object, key: string | symbol, value: unknown): boolean {
    this.markChanged()
    const index = indexIn(key)
    if (key === 'length') this.#resize(Number(value))
    else if (index === null) this.refuse(`add the property ${String(key)} to`, 'It is an array, so give an index')
    else if (index < this.#front.length) this.#front[index] = value
    else if (index >= this.#backAt) this.#back[index - this.#backAt] = value
    else this.#edits = (this.#edits ?? new Map()).set(index - this.#shift, value)
    return true
  }

  #resize(length: number): void {
    if (length !== length >>> 0) throw new RangeError('Invalid array length')
    this.itemsFrom(length).length = length - this.#backAt
  }

  deleteProperty(_: object, key: string | symbol): boolean {
    const index = indexIn(key)
    return index === null ? key !== 'length' : delete this.itemsFrom(index)[index - this.#backAt]
  }

  has(_: object, key: string | symbol): boolean {
    this.refuseLateUse()
    const index = indexIn(key)
    if (index === null) return key in this.base
    if (index < this.#front.length) return index in this.#front
    return index < this.#backAt || index - this.#backAt in this.#back
  }

  ownKeys(target: object): string[] {
    const indexes = Array.from({ length: this.length }, (_, index) => String(index))
    return [...indexes.filter((key) => this.has(target, key)), 'length']
  }

  getOwnPropertyDescriptor(target: object, key: string | symbol): PropertyDescriptor | undefined {
    if (key === 'length') return { value: this.length, writable: true }
    return indexIn(key) !== null && this.has(target, key) ? plainProperty(this.get(target, key)) : undefined
  }
}

function indexIn(key: string | symbol): number | null {
  if (typeof key === 'symbol') return null
  const index = Number(key) >>> 0
  return String(index) === key && index < 2 ** 32 - 1 ? index : null
}

function between(least: number, value: number, most: number): number {
  return Math.max(least, Math.min(value, most))
}

/** The other methods of arrays work through the traps. These would move every item, one trap at a time. */
const methods = methodsOf<ArrayDraft>({
  push(draft, ...items: unknown[]) {
    const back = draft.itemsFrom(draft.length)
    for (const item of items) back.push(item)
    return draft.length
  },
  unshift(draft, ...items: unknown[]) {
    draft.replace(0, 0, items)
    return draft.length
  },
  shift: (draft) => draft.replace(0, Math.min(draft.length, 1), [])[0],
  sort(draft, compare?: (a: unknown, b: unknown) => number) {
    draft.sort(compare)
    return draft.face
  },
  splice(draft, ...args: unknown[]) {
    const { length } = draft
    const [given = 0, count = args.length === 0 ? 0 : length] = args
      .slice(0, 2)
      .map((arg) => Math.trunc(arg as number) || 0)
    const start = between(0, given < 0 ? length + given : given, length)
    return draft.replace(start, between(0, count, length - start), args.slice(2))
  },
})
