// What a state must not hold, because a snapshot would give it back differently. Snapshots and atomic commands apply
// the same rules, and name the place in the same way.

import { accessorOf, describe, isRecordKind, type Kind, shortText } from './values.ts'

/** Reading is recursive. */
export const maxDepth = 500
/** Listing the keys of a longer array would block the event loop. */
const maxListedLength = 1000

/** A step of a path: a property, an index, or the key of a Map's entry. */
export type PathStep = string | number | { readonly key: unknown }

export class StateError extends TypeError {
  /** Such as `state.seats.get('A1')`. */
  readonly path: string

  /** `flaw` continues the sentence after the path. */
  constructor(cannot: string, steps: readonly PathStep[], flaw: string) {
    const path = pathText(steps)
    super(`${cannot}: ${path} ${flaw}.`)
    this.path = path
  }
}

export const flaws = {
  tooDeep: `is deeper than ${maxDepth} levels. Use a Map with ids`,
  elsewhere: 'is also in another place. Store a copy of it',
  sameAs: (other: readonly PathStep[]) =>
    `and ${pathText(other)} are the same object, and a snapshot would make two of it. ` +
    'Keep it in one place, and store a copy or an id in the other',
  hole: (at: number) => `has a hole at ${at}. Fill it, such as with null`,
  hidden: (key: string | symbol) => `has the getter or hidden property ${String(key)}. Use plain properties`,
  extra: (key: string | symbol) => `has the extra property ${String(key)}. Put both into a plain object`,
  unfit: (value: unknown) =>
    `is ${describe(value)}, which a snapshot cannot hold. Use plain objects, arrays, Map, Set, Date, bigint and bytes`,
} as const

/** Null when a snapshot keeps all properties of this object. It does not look at their values. */
export function flawOfProperties(value: object, kind: Kind): string | null {
  if (isRecordKind(kind)) {
    for (const key of Reflect.ownKeys(value)) {
      const field = Object.getOwnPropertyDescriptor(value, key) as PropertyDescriptor
      if (typeof key === 'symbol' || !field.enumerable || !('value' in field)) return flaws.hidden(key)
    }
    return null
  }
  // The result of `text.match()` is an array with further properties.
  const length = Array.isArray(value) || ArrayBuffer.isView(value) ? (value as unknown[]).length : 0
  const extra = length > maxListedLength ? undefined : Object.keys(value)[length]
  return extra === undefined ? null : flaws.extra(extra)
}

export function pathText(steps: readonly PathStep[]): string {
  const shown = steps
    .slice(0, 30)
    .map((step) => (typeof step === 'object' ? `.get(${shortText(step.key)})` : accessorOf(step)))
  return `state${shown.join('')}${steps.length > 30 ? '…' : ''}`
}
