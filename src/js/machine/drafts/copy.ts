// Deep copies of values that may hold drafts. `structuredClone` refuses every Proxy.

import { types } from 'node:util'
import { flawOfProperties } from '../flaws.ts'
import { copyLeaf, isLeafKind, isObject, type Kind, kindOf, type Props, setField } from '../values.ts'

/** The face of a draft has the draft under this key. `raft-sidecar/testing` is another bundle, with its own drafts. */
export const draftKey = Symbol.for('raft-sidecar: draft')

/**
 * Returns a deep copy of a value, such as a part of the state. Use it instead of `structuredClone` in a command.
 * Instances of your own classes are not copied.
 */
export function copy<Value>(value: Value): Value {
  return new Copier({ keepsFlaws: false }).copy(value) as Value
}

/** Replaces the drafts in a thrown value, because they stop working when their command ends. An error stays itself. */
export function withoutDrafts(thrown: unknown): unknown {
  try {
    return replaceDrafts(thrown, new Map())
  } catch {
    // It has a getter that throws, or is too deep. That must not stop the instance.
    return thrown
  }
}

/** An error may refer to objects that the application still uses, so it writes only where it finds a draft. */
function replaceDrafts(value: unknown, results: Map<object, object>): unknown {
  if (!isObject(value) || ArrayBuffer.isView(value)) return value
  if (results.has(value)) return results.get(value)
  results.set(value, value)
  const isDraft = (value as { [draftKey]?: object })[draftKey] !== undefined
  if (isDraft || !replaceInside(value, (child) => replaceDrafts(child, results))) results.set(value, copy(value))
  return results.get(value)
}

/** Returns false when a draft remains, because it is in a collection or in a frozen object. */
function replaceInside(holder: object, replace: (child: unknown) => unknown): boolean {
  const members = types.isMap(holder) || types.isSet(holder) ? [...holder.keys(), ...holder.values()] : []
  let isDone = members.filter((member) => !Object.is(replace(member), member)).length === 0
  for (const key of Reflect.ownKeys(holder)) {
    // Reading the stack would format it, which takes long.
    if (key === 'stack' && types.isNativeError(holder)) continue
    const before: unknown = Object.getOwnPropertyDescriptor(holder, key)?.value
    const value = replace(before)
    if (!Object.is(value, before) && !Reflect.defineProperty(holder, key, { value })) isDone = false
  }
  return isDone
}

/** A copy that shares no object with the state, and has the same flaws. */
export function copyState(state: object): object {
  return new Copier({ keepsFlaws: true }).copy(state) as object
}

/** Fills a new container with what `convert` gives for each value of another one, and each key of a Map. */
export function fill(into: object, from: object, kind: Kind, convert: (value: unknown, key: unknown) => unknown): void {
  if (kind === 'Map') {
    for (const [key, value] of from as Map<unknown, unknown>)
      (into as Map<unknown, unknown>).set(convert(key, key), convert(value, key))
  } else if (kind === 'Set') {
    for (const value of from as Set<unknown>) (into as Set<unknown>).add(convert(value, value))
  } else if (kind === 'Array') {
    const [items, target] = [from as unknown[], into as unknown[]]
    target.length = items.length
    items.forEach((item, at) => {
      target[at] = convert(item, at)
    })
  } else for (const key of Object.keys(from)) setField(into as Props, key, convert((from as Props)[key], key))
}

export function emptyOf(kind: Kind): object {
  if (kind === 'Map') return new Map()
  if (kind === 'Set') return new Set()
  if (kind === 'Array') return []
  return kind === 'bare' ? Object.create(null) : {}
}

class Copier {
  readonly #copies = new Map<object, object>()
  /** Whether it also copies class instances, getters, and hidden or extra properties. */
  readonly #keepsFlaws: boolean

  constructor({ keepsFlaws }: { readonly keepsFlaws: boolean }) {
    this.#keepsFlaws = keepsFlaws
  }

  readonly copy = (value: unknown): unknown => {
    if (!isObject(value)) return value
    const known = this.#copies.get(value)
    if (known !== undefined) return known
    const kind = kindOf(value) ?? (value as { [draftKey]?: { kind: Kind } })[draftKey]?.kind
    if (kind === undefined)
      return this.#keepsFlaws ? this.#copyProperties(value, Object.create(Object.getPrototypeOf(value))) : value
    const result = isLeafKind(kind) ? copyLeaf(value, kind) : emptyOf(kind)
    this.#copies.set(value, result)
    if (!isLeafKind(kind)) fill(result, value, kind, this.copy)
    return this.#keepsFlaws && flawOfProperties(value, kind) !== null ? this.#copyProperties(value, result) : result
  }

  #copyProperties(source: object, target: object): object {
    this.#copies.set(source, target)
    for (const key of Reflect.ownKeys(source)) {
      const field = Object.getOwnPropertyDescriptor(source, key) as PropertyDescriptor
      Reflect.defineProperty(target, key, 'value' in field ? { ...field, value: this.copy(field.value) } : field)
    }
    return target
  }
}
