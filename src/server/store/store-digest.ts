// One number for a whole store, which is equal on all nodes whose stores are equal. It covers all that a snapshot
// holds. It ignores the order of rows and fields, and fields that are undefined. Only nodes of one release compare it,
// so it may change with any release.
//
// It is the sum of a hash of each row. It guards against bugs, not attackers: its 32 bits miss one difference in four
// billion. SHA-256 would need each row as sorted text, which takes several times as long.

import type { NextTurn, StoreCopy } from './snapshot.ts'

/** The characters to hash before yielding to the event loop. Hashing them takes less than a millisecond. */
const workInTurn = 200_000
/** The cost of hashing one value, counted in characters, on top of the value's own characters. */
const workOfValue = 16

type Table = readonly [name: string, rows: Iterable<unknown>]

/** Returns the hash of a store copy, yielding to the event loop regularly. It stops early if `nextTurn` rejects. */
export async function digestOfStore(copy: StoreCopy, nextTurn: NextTurn): Promise<number> {
  const hasher = new Hasher()
  let sum = 0
  for (const [name, rows] of tablesOf(copy)) {
    const salt = hasher.of(name)
    for (const row of rows) {
      sum = (sum + mix(salt, hasher.of(row))) | 0
      if (hasher.work < workInTurn) continue
      hasher.work = 0
      await nextTurn()
    }
  }
  return sum >>> 0
}

/**
 * Yields each table of the store copy. Only parts that contain other tables are named here, so a new table is included
 * automatically.
 */
function* tablesOf({ head, rows: { queues, ...rows }, numberedKeys, ...others }: StoreCopy): Generator<Table> {
  yield ['head', [head]]
  for (const [name, part] of Object.entries({ ...others, ...rows })) yield [name, rowsOf(part)]
  for (const { commands, ...record } of numberedKeys) {
    yield ['client', [record]]
    yield ['numberedKeys', commands]
  }
  for (const { head: saved, jobs, ...parts } of queues) {
    const { workers, ...head } = saved
    yield ['queue', [head]]
    for (const ofState of jobs) yield [`${head.name} jobs`, ofState]
    for (const [name, part] of Object.entries({ ...parts, workers })) yield [`${head.name} ${name}`, rowsOf(part)]
  }
}

/** Returns the items of an iterable, or any other value as a single row. */
function rowsOf(part: unknown): Iterable<unknown> {
  return typeof part === 'object' && part !== null && Symbol.iterator in part ? (part as Iterable<unknown>) : [part]
}

/** Caches a field's last value and its hash, because neighbouring rows share many values, such as a job's state. */
interface Field {
  readonly salt: number
  value: unknown
  hash: number
}

/** Keeps values of different types apart. */
const tags = { null: 1, true: 2, false: 3, number: 4, text: 5, list: 6, object: 7 } as const

/** Hashes values that do not change while it is in use. Values with the same JSON have the same hash. */
class Hasher {
  work = 0
  readonly #fields = new Map<string, Field>()

  /** Returns the hash of a value, and adds the cost to `work`. */
  of(value: unknown): number {
    this.work += workOfValue
    if (typeof value === 'string') return this.#hashText(value)
    if (typeof value === 'number') return ofNumber(value)
    if (typeof value === 'boolean') return value ? tags.true : tags.false
    if (typeof value !== 'object' || value === null) return tags.null
    let hash: number = tags.object
    if (Array.isArray(value)) {
      hash = tags.list
      for (const item of value) hash = mix(hash, this.of(item))
    } else if (Symbol.iterator in value) {
      // Hash only the items of a collection, not its internal fields, which may differ between nodes. For example, a
      // job's meta may be a base with changes on one node, and a plain map on a restarted node (jobs/meta-entries.ts).
      for (const item of value as Iterable<unknown>) hash = (hash + this.of(item)) | 0
    } else {
      for (const name in value) hash = (hash + this.#hashField(name, value[name as keyof object])) | 0
    }
    return hash
  }

  #hashField(name: string, value: unknown): number {
    // Skip `surplusBytes`, because it is derived from a job's meta entries, and a snapshot does not hold it.
    if (value === undefined || name === 'surplusBytes') return 0
    this.work += workOfValue
    let field = this.#fields.get(name)
    if (field === undefined) {
      field = { salt: this.#hashText(name), value: undefined, hash: 0 }
      this.#fields.set(name, field)
    }
    if (field.value === value) {
      // A cached hash still costs work, because comparing two equal strings reads all their characters.
      if (typeof value === 'string') this.work += value.length >> 4
    } else {
      field.hash = mix(field.salt, this.of(value))
      field.value = value
    }
    return field.hash
  }

  #hashText(text: string): number {
    const { length } = text
    this.work += length
    let hash = mix(tags.text, length)
    let at = 1
    for (; at < length; at += 2) hash = mix(hash, text.charCodeAt(at - 1) | (text.charCodeAt(at) << 16))
    return at === length ? mix(hash, text.charCodeAt(at - 1)) : hash
  }
}

/**
 * Hashes a number as a snapshot would store it: -0 as 0, and Infinity as null. Unknown fields of a command may hold
 * such numbers.
 */
function ofNumber(value: number): number {
  if (!Number.isFinite(value)) return tags.null
  return mix(mix(tags.number, value | 0), (value / 2 ** 32) | 0)
}

/** Mixes a value into a hash. Changing just one argument always changes the result. The constants are MurmurHash3's. */
function mix(hash: number, value: number): number {
  let mixed = Math.imul(hash, 0xcc9e2d51) ^ value
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  return mixed ^ (mixed >>> 16)
}
