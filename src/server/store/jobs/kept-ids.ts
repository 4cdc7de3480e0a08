// Chosen ids that stay in use after their jobs are gone, so that adding such a job again adds nothing. A busy queue has
// millions of them. So each is one string in two sorted sets, without an object or a Map:
//
//   length of the id (1 character), id, state (1 character), cluster time of its end in seconds (8 digits of base 36)

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { isIndex } from '../../json/json.ts'
import { name } from '../commands/fields.ts'
import { oneOf, tuple, type ValueOf } from '../shape.ts'
import { memoryOf, type Size } from '../size.ts'

const states = ['done', 'failed', 'cancelled'] as const
const digits = 8
const maxSeconds = Number.parseInt('z'.repeat(digits), 36)
/** The header of a string, its other characters, and its place in both sets. */
const overheadBytes = 56

/** Id, last state of its job, and the cluster time in seconds at which it is free. */
export const KeptId = tuple(name, oneOf(...states), isIndex)
export type KeptId = ValueOf<typeof KeptId>

export class KeptIds {
  readonly #byId = new Ordered<string>(compareTexts)
  readonly #byEnd = new Ordered<string>(byEnd)
  readonly #total: Size
  #sizeBytes = 0

  constructor(total: Size) {
    this.#total = total
  }

  get size(): number {
    return this.#byId.size
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** The id that is free next. */
  get first(): KeptId | undefined {
    const packed = this.#byEnd.first
    return packed === undefined ? undefined : unpackId(packed)
  }

  /** The last state of the job. Undefined when the id is not kept. */
  stateOf(id: string): KeptId[1] | undefined {
    const packed = this.#find(id)
    return packed === undefined ? undefined : unpackId(packed)[1]
  }

  /** The id must not be kept already. */
  add([id, state, untilS]: KeptId): void {
    const end = Math.min(untilS, maxSeconds).toString(36).padStart(digits, '0')
    // Unlike `+`, `join` gives one flat string.
    const packed = [String.fromCharCode(id.length), id, states.indexOf(state), end].join('')
    this.#byId.add(packed)
    this.#byEnd.add(packed)
    this.#count(id, 1)
  }

  /** Returns whether the id was kept. */
  delete(id: string): boolean {
    const packed = this.#find(id)
    if (packed === undefined) return false
    this.#byId.remove(packed)
    this.#byEnd.remove(packed)
    this.#count(id, -1)
    return true
  }

  /** `unpackId` reads its values. */
  copy(): Iterable<string> {
    return this.#byId.copy()
  }

  #find(id: string): string | undefined {
    if (this.size === 0) return undefined
    const start = String.fromCharCode(id.length) + id
    const packed = this.#byId.firstFrom(start)
    return packed?.startsWith(start) ? packed : undefined
  }

  #count(id: string, sign: number): void {
    this.#sizeBytes += sign * this.#total.countFixed(overheadBytes + memoryOf(id), sign)
  }
}

export function unpackId(packed: string): KeptId {
  const state = states[Number(packed.at(-digits - 1))] as KeptId[1]
  return [packed.slice(1, -digits - 1), state, Number.parseInt(packed.slice(-digits), 36)]
}

function byEnd(a: string, b: string): number {
  for (let back = digits; back > 0; back--) {
    const difference = a.charCodeAt(a.length - back) - b.charCodeAt(b.length - back)
    if (difference !== 0) return difference
  }
  return compareTexts(a, b)
}
