// Immutable values that exist only once, each with a number. So the search compares states by their numbers.

/** Makes the value of each key once. `make` gets the next free number. */
export class Table<Key, Value> extends Map<Key, Value> {
  ensure(key: Key, make: (id: number) => Value): Value {
    const known = this.get(key)
    if (known !== undefined) return known
    const value = make(this.size)
    this.set(key, value)
    return value
  }
}

export interface Frozen<Value> {
  readonly id: number
  /** Returns a new copy, which the caller may change. */
  readonly thaw: () => Value
}

export class Freezer {
  readonly #constants = new Table<unknown, Frozen<unknown>>()
  readonly #objects = new Table<string, Frozen<unknown>>()

  /** Declares that the value never changes. Copies then share it, and it is compared by identity. */
  constant<Value>(value: Value): Value {
    this.#constants.ensure(value, (id) => ({ id: -1 - id, thaw: () => value }))
    return value
  }

  /** Equal values get the same result. `simplify` may replace the value of each field, at any depth. */
  freeze<Value>(value: Value, simplify = (_key: string, field: unknown) => field): Frozen<Value> {
    const constant = this.#constants.get(value)
    if (constant !== undefined) return constant as Frozen<Value>
    if (typeof value !== 'object' || value === null) return this.freeze(this.constant(value))
    const fields = value instanceof Map ? [...value].sort(([a], [b]) => (a < b ? -1 : 1)) : Object.entries(value)
    const parts = fields.map(([key, field]) => [key, this.freeze(simplify(key, field), simplify)] as const)
    const text = `${value.constructor.name} ${parts.map(([key, { id }]) => `${key}=${id}`)}`
    const prototype: object = Object.getPrototypeOf(value)
    return this.#objects.ensure(text, (id) => ({ id, thaw: thaw.bind(null, prototype, parts) })) as Frozen<Value>
  }
}

function thaw(prototype: object, parts: readonly (readonly [string, Frozen<unknown>])[]): unknown {
  if (prototype === Array.prototype) return parts.map(([, part]) => part.thaw())
  if (prototype === Map.prototype) return new Map(parts.map(([key, part]) => [key, part.thaw()]))
  const copy = Object.create(prototype)
  for (const [key, part] of parts) copy[key] = part.thaw()
  return copy
}

/** A set of rows of numbers. A hash only picks the slot. Rows are compared in full, so no collision can hide a row. */
export class RowSet {
  size = 0
  /** Each slot begins with 1 if it is in use, followed by the row. */
  #slots = new Int32Array(0)

  /** Returns whether the row is new. All rows must have the same length. */
  add(row: ArrayLike<number>): boolean {
    const width = row.length + 1
    if (1.5 * this.size * width >= this.#slots.length) this.#grow(width)
    const slots = this.#slots
    const mask = slots.length / width - 1
    let hash = 0
    for (let i = 0; i < row.length; i++) hash = Math.imul(hash ^ (hash >>> 15) ^ (row[i] as number), 0x9e3779b1)
    for (let slot = hash ^ (hash >>> 15); ; slot++) {
      const start = (slot & mask) * width
      if (slots[start] === 0) {
        slots[start] = 1
        slots.set(row, start + 1)
        this.size++
        return true
      }
      let equal = 0
      while (equal < row.length && slots[start + 1 + equal] === row[equal]) equal++
      if (equal === row.length) return false
    }
  }

  #grow(width: number): void {
    const old = this.#slots
    this.#slots = new Int32Array(Math.max(2 * old.length, 1024 * width))
    this.size = 0
    for (let at = 0; at < old.length; at += width) if (old[at] === 1) this.add(old.subarray(at + 1, at + width))
  }
}
