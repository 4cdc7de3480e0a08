// Keeps `read` from changing the arrays and bytes of an atomic state. `sort` and `reverse` look like queries, but
// work in place. So each array has hidden getters for such methods, which save its items until the read has ended.
// A scan costs nothing more, while a Proxy would make it 20 times slower. The getters cannot see an assignment.

import { types } from 'node:util'
import { ignoreRejections } from '../client/jobs/workflow/stray-rejections.ts'
import { isObject } from './values.ts'

type List = unknown[] | Uint8Array

type Access =
  { readonly kind: 'none' | 'write' } | { readonly kind: 'read'; saved: Map<List, ArrayLike<unknown>> | null }

let access: Access = { kind: 'none' }

/** Unlike own methods, getters take no memory in each array. */
function guardOf(name: string): readonly [string, PropertyDescriptor] {
  function get(this: List): unknown {
    if (access.kind === 'none') return refuse
    if (access.kind === 'read' && !access.saved?.has(this))
      access.saved = (access.saved ?? new Map()).set(this, Array.isArray(this) ? this.slice() : new Uint8Array(this))
    return Object.getPrototypeOf(this)[name]
  }
  function refuse(): never {
    const error = new TypeError(`Cannot call ${name} on the state after its read or upgrade has ended. Use a copy().`)
    // After an upgrade, every replay would end the process again.
    ignoreRejections(error)
    process.emitWarning(error)
    throw error
  }
  return [name, { get }]
}

const byteGuards = ['sort', 'reverse', 'fill', 'copyWithin'].map(guardOf)
const arrayGuards = [...byteGuards, ...['pop', 'shift', 'splice', 'push', 'unshift'].map(guardOf)]

/** Guards an object that enters the state, but not the objects inside it. */
export function guard<Value extends object>(value: Value): Value {
  const guards = Array.isArray(value) ? arrayGuards : ArrayBuffer.isView(value) ? byteGuards : null
  if (guards !== null && !Object.hasOwn(value, 'sort'))
    for (const [name, getter] of guards) Object.defineProperty(value, name, getter)
  return value
}

export function guardAll(value: object): void {
  if (ArrayBuffer.isView(guard(value))) return
  for (const child of Array.isArray(value) || types.isMap(value) ? value.values() : Object.values(value))
    if (isObject(child)) guardAll(child)
}

/** Runs the function, and then undoes what the guarded methods have done. */
export function reading<Value>(read: () => Value): Value {
  const own: Access = { kind: 'read', saved: null }
  try {
    return during(own, read)
  } finally {
    own.saved?.forEach((items, list) => {
      if (Array.isArray(list) && list.length !== items.length) list.length = items.length
      for (let at = 0; at < items.length; at++) list[at] = items[at]
    })
  }
}

/** Lets a commit or an upgrade change the state. */
export function writing<Value>(write: () => Value): Value {
  return during({ kind: 'write' }, write)
}

function during<Value>(own: Access, run: () => Value): Value {
  const outer = access
  access = own
  try {
    return run()
  } finally {
    access = outer
  }
}
