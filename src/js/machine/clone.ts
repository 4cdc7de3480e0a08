// `structuredClone`, except that a Buffer stays a Buffer.

import { types } from 'node:util'
import { isObject, type Props } from './values.ts'

export function clone(value: unknown): unknown {
  const cloned = structuredClone(value)
  if (isObject(cloned)) restoreBuffers(cloned, value, new Set())
  return cloned
}

function restoreBuffers(cloned: object, original: unknown, seen: Set<object>): void {
  if (ArrayBuffer.isView(cloned)) {
    if (Buffer.isBuffer(original)) Object.setPrototypeOf(cloned, Buffer.prototype)
    return
  }
  const [children, keys] = isList(cloned) ? [itemsOf(cloned), null] : [Object.values(cloned), Object.keys(cloned)]
  // Most objects are flat rows, which cannot be part of a cycle. Remembering them would take longer than all else.
  if (!children.some(isObject) || !isObject(original) || seen.size === seen.add(cloned).size) return
  const originals = keys?.map((key) => (original as Props)[key]) ?? itemsOf(original as List)
  children.forEach((child, at) => {
    if (isObject(child)) restoreBuffers(child, originals[at], seen)
  })
}

type List = unknown[] | Map<unknown, unknown> | Set<unknown>

function isList(value: object): value is List {
  return Symbol.iterator in value && (Array.isArray(value) || types.isMap(value) || types.isSet(value))
}

function itemsOf(list: List): readonly unknown[] {
  return Array.isArray(list) ? list : [...list.keys()].concat([...list.values()])
}
