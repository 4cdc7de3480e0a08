// Finds a Map or a Set that JSON writes without its contents. Those contents would be lost silently, whether the
// value is a job's data, a command or a snapshot.

import { types } from 'node:util'
import type { Json } from './exact-json.ts'

type Collection = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>

export interface LostCollection {
  readonly kind: 'Map' | 'Set'
  /** The way from the value to the collection, such as `.users[3].roles`. */
  readonly path: string
}

/** `instanceof` misses one from another realm, as under jest. `types` misses one inside a proxy. */
export function collectionOf(value: object): LostCollection['kind'] | null {
  if (value instanceof Map || types.isMap(value)) return 'Map'
  return value instanceof Set || types.isSet(value) ? 'Set' : null
}

/** Visits what JSON.stringify visits. A replacer could do that too, but would make every snapshot much slower. */
export function findLostCollection(state: unknown, json: Json): LostCollection | null {
  // The option `json` may accept a cycle.
  const ancestors: object[] = []

  function visit(given: object, key: string | number): LostCollection | null {
    const value = writtenFor(given, key)
    if (!isObject(value) || ancestors.includes(value)) return null
    ancestors.push(value)
    const lost = Array.isArray(value) ? visitElements(value) : visitObject(value, key)
    ancestors.pop()
    return lost
  }

  function visitElements(elements: readonly unknown[]): LostCollection | null {
    for (let at = 0; at < elements.length; at++) {
      const element = elements[at]
      const lost = isObject(element) ? visit(element, at) : null
      if (lost !== null) return { ...lost, path: `[${at}]${lost.path}` }
    }
    return null
  }

  function visitObject(value: object, key: string | number): LostCollection | null {
    const kind = Object.getPrototypeOf(value) === Object.prototype ? null : collectionOf(value)
    if (kind !== null) return visitCollection(value as Collection, kind, key)
    for (const name of Object.keys(value)) {
      const field: unknown = value[name as keyof object]
      const lost = isObject(field) ? visit(field, name) : null
      if (lost !== null) return { ...lost, path: `${accessorOf(name)}${lost.path}` }
    }
    return null
  }

  function visitCollection(value: Collection, kind: LostCollection['kind'], key: string | number) {
    if (value.size === 0) return null
    // The contents are lost if the text is the same without them.
    if (json.stringify({ [key]: value }) === json.stringify({ [key]: { ...value } })) return { kind, path: '' }
    // A `json` that writes a Map may still lose a Set inside it.
    return visitElements([...value])
  }

  return isObject(state) ? visit(state, '') : null
}

/** What JSON writes in place of a value. Null for dates and bytes, which hold no collection and are slow to convert. */
function writtenFor(value: object, key: string | number): unknown {
  if (value instanceof Date || ArrayBuffer.isView(value)) return null
  const { toJSON } = value as { readonly toJSON?: unknown }
  return typeof toJSON === 'function' ? toJSON.call(value, String(key)) : value
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function accessorOf(name: string): string {
  return /^[A-Za-z_$][\w$]*$/.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`
}
