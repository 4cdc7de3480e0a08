// Random commands on any state. With the same seed, a command does the same on drafts as on plain objects, as long as
// it sees the same. It records all that it sees, and keeps using objects after it has moved or removed them.

import { inspect } from 'node:util'
import { Random } from '../../sim/world/random.ts'

const names = ['id', 'rows', 'total', 'next', '10', '3', '$set', 'size']
const scalars = [0, -0, 7, 2 ** 40, 0.1, Number.NaN, 'ada', 'id', '"ü\\}],:', null, undefined, false, 12n]

const isObject = (value) => typeof value === 'object' && value !== null

export class RandomCommand {
  readonly seen: string[] = []
  readonly #random: Random
  /** Objects appear in `seen` as their index here, so that it also shows their identity. */
  readonly #objects = []
  /** Values that were taken out of a container, and may go into another. */
  readonly #removed = []
  readonly #iterators = []

  constructor(seed: number) {
    this.#random = new Random(seed, 'command')
  }

  run(state: object): void {
    const random = this.#random
    let target = this.#see(state)
    for (let left = 1 + random.below(14); left > 0; left--) {
      if (random.chance(0.4)) target = this.#descend(random.chance(0.7) ? state : random.pick(this.#objects))
      this.#see(random.pick(this.#actionsOn(target))())
      if (this.#iterators.length > 0) this.#see(random.pick(this.#iterators).next().value)
    }
    if (random.chance(0.15)) throw new RangeError('The command has changed its mind')
  }

  readonly #see = (value) => {
    this.seen.push(this.#labelOf(value))
    return value
  }

  #labelOf(value): string {
    if (!isObject(value)) return inspect(value)
    if (!this.#objects.includes(value)) this.#objects.push(value)
    return `object ${this.#objects.indexOf(value)}`
  }

  #descend(from) {
    const values = from instanceof Map || from instanceof Set ? [...from.values()] : Object.values(from)
    const children = values.filter(isObject)
    return children.length > 0 && this.#random.chance(0.8)
      ? this.#descend(this.#see(this.#random.pick(children)))
      : from
  }

  #several<T>(make: () => T): T[] {
    return Array.from({ length: this.#random.below(7) }, make)
  }

  readonly #scalar = () => scalars[this.#random.below(scalars.length)]

  readonly #value = (depth = 0) => {
    const random = this.#random
    if (this.#removed.length > 0 && random.chance(0.4)) return this.#removed.pop()
    if (random.chance(0.002)) return random.pick([/not data/, Math.max])
    if (random.chance(depth === 0 ? 0.06 : 0.005)) return random.pick(this.#objects)
    if (random.chance(0.2 + 0.3 * depth)) return this.#scalar()
    const inner = () => this.#value(depth + 1)
    const fields = () => Object.fromEntries(this.#several(() => [random.pick(names), inner()]))
    const makers = [
      fields,
      () => Object.assign(Object.create(null), fields()),
      () => this.#several(inner),
      () => this.#several(inner),
      () => new Map(this.#several(() => [this.#scalar(), inner()])),
      () => new Set(this.#several(this.#scalar)),
      () => random.pick([new Date(1000), Buffer.from('abc'), new Uint8Array(3)]),
    ]
    return this.#see(random.pick(makers)())
  }

  #keep(...values): void {
    this.#removed.push(...values.map(this.#see))
  }

  /** Code that avoids changes in place builds a new container around the old values. */
  #rebuilt(old) {
    if (Array.isArray(old)) return old.filter(() => this.#random.chance(0.8))
    if (old instanceof Map) return new Map(old)
    return old?.constructor === Object ? { ...old, total: 1 } : { next: old }
  }

  #actionsOn(target): (() => unknown)[] {
    if (Array.isArray(target)) return this.#onArray(target)
    if (target instanceof Map || target instanceof Set) return this.#onCollection(target)
    if (target instanceof Date) return [() => target.setUTCSeconds(this.#random.below(3))]
    if (target instanceof Uint8Array) return [() => target[1]++, () => void target.subarray(1).reverse()]
    return target instanceof RegExp ? [() => null] : this.#onRecord(target)
  }

  #onRecord(record) {
    const [name, other] = [this.#random.pick(names), this.#random.pick(names)]
    const set = (value) => Object.assign(record, { [name]: value })
    return [
      () => set(this.#value()),
      () => set(this.#value()),
      () => set(this.#rebuilt(record[name])),
      () => Object.assign(record, { [name]: record[other], [other]: record[name] }),
      () => this.#keep(record[name]) ?? delete record[name],
      () => `${Object.keys(record)} ${name in record} ${Object.hasOwn(record, other)}`,
      () => Object.values(record).forEach(this.#see),
    ]
  }

  #onArray(items) {
    const random = this.#random
    const [at, other] = [random.below(items.length + 1), random.below(items.length + 1)]
    const rare = [
      () => Reflect.set(items, 'length', at + random.below(2)),
      () => delete items[at],
      () => items.copyWithin(at, other),
      () => items.fill(this.#scalar(), at),
      () => this.#keep(...items.splice(...random.pick([[], [at], [at, undefined], ['1', 1.5]]))),
    ]
    return [
      () => items.push(this.#value(), this.#value()),
      () => items.unshift(...this.#several(() => this.#value(1))),
      () => this.#keep(items.pop()),
      () => this.#keep(items.shift()),
      () => this.#keep(...items.splice(at - random.below(4), random.below(4), ...this.#several(() => this.#value(1)))),
      () => this.#keep(...items.splice(at, 1)),
      () => Reflect.set(items, at, this.#value()),
      () => Object.assign(items, { [at]: items[other], [other]: items[at] }),
      () => items.reverse(),
      () => items.forEach(this.#see) ?? items.sort((a, b) => this.#labelOf(a).localeCompare(this.#labelOf(b))),
      () => `${items.indexOf(random.pick(this.#objects))} ${Object.keys(items)}`,
      () => this.#iterators.push(items.values()),
      random.pick(rare),
    ]
  }

  #onCollection(collection) {
    const random = this.#random
    const key = this.#scalar()
    const insert = () => (collection instanceof Map ? collection.set(key, this.#value()) : collection.add(key))
    const visit = (value, own) => {
      this.#see(own)
      this.#see(value)
      if (random.chance(0.2)) collection.delete(this.#scalar())
    }
    return [
      insert,
      insert,
      insert,
      () => collection.get?.(key),
      () => collection.set?.(key, this.#rebuilt(collection.get(key))),
      () => this.#keep(collection.get?.(key)) ?? collection.delete(key),
      () => collection.delete(collection.keys().next().value),
      () => `${collection.size} ${collection.has(key)}`,
      () => random.chance(0.3) && collection.clear(),
      () => collection.forEach(visit),
      () => this.#iterators.push(collection.values()),
    ]
  }
}
