// Tells the kinds of objects apart, and checks that a value is JSON. JSON.stringify alone would turn a Map into {} and
// a Date into a text, while the types still promise the original.

import { inspect, types } from 'node:util'
import { needsBigint } from '../client/exact-json.ts'

/** `bare` is an object without a prototype. */
export type Kind = 'Object' | 'bare' | 'Array' | 'Map' | 'Set' | 'Date' | 'Buffer' | 'Uint8Array'

export type Props = Record<string, unknown>

/** The sidecar takes commands of up to 500 levels, and this library wraps a value in some of its own. */
const maxJsonDepth = 400
const tooDeep = ` contains itself, or has more than ${maxJsonDepth} levels`

/** Null for an instance of any other class. It compares names, because a test runner may have its own Map. */
export function kindOf(value: object): Kind | null {
  const prototype: object | null = Object.getPrototypeOf(value)
  if (prototype === Object.prototype) return 'Object'
  if (prototype === null) return 'bare'
  const name = Object.hasOwn(prototype, 'constructor') ? prototype.constructor.name : null
  if (name === 'Object') return Object.getPrototypeOf(prototype) === null ? name : null
  if (name === 'Array') return Array.isArray(value) ? name : null
  if (name === 'Map') return types.isMap(value) ? name : null
  if (name === 'Set') return types.isSet(value) ? name : null
  if (name === 'Date') return types.isDate(value) ? name : null
  return (name === 'Buffer' || name === 'Uint8Array') && types.isUint8Array(value) ? name : null
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

export function isRecordKind(kind: Kind | null): kind is 'Object' | 'bare' {
  return kind === 'Object' || kind === 'bare'
}

/** Such an object has no other values in it. */
export function isLeafKind(kind: Kind): kind is 'Date' | 'Buffer' | 'Uint8Array' {
  return kind === 'Date' || kind === 'Buffer' || kind === 'Uint8Array'
}

export function copyLeaf(leaf: object, kind: 'Date' | 'Buffer' | 'Uint8Array'): Date | Uint8Array {
  if (kind === 'Date') return new Date((leaf as Date).getTime())
  return kind === 'Buffer' ? Buffer.from(leaf as Buffer) : new Uint8Array(leaf as Uint8Array)
}

export function plainProperty(value: unknown): PropertyDescriptor {
  return { value, writable: true, enumerable: true, configurable: true }
}

/** An assignment to `__proto__` would change the prototype instead. */
export function setField(record: Props, key: string, value: unknown): void {
  if (key === '__proto__') Object.defineProperty(record, key, plainProperty(value))
  else record[key] = value
}

/** Completes "… is". It never shows the contents, which may not belong in a log. */
export function describe(value: unknown): string {
  if (value === undefined || typeof value === 'number') return String(value)
  if (typeof value !== 'object' || value === null) return `a ${typeof value}`
  return `an instance of ${Object.getPrototypeOf(value)?.constructor?.name || 'a class'}`
}

/** How code reaches this property: `.name`, `["first name"]` or `[3]`. */
export function accessorOf(key: string | number): string {
  return typeof key === 'string' && /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${shortText(key)}]`
}

export function shortText(value: unknown): string {
  return inspect(value, { maxStringLength: 80, maxArrayLength: 5, depth: 1, breakLength: Number.POSITIVE_INFINITY })
}

/**
 * Throws TypeError unless JSON gives the value back. `undefined` is allowed as the whole value and as a property.
 * `attempt` completes "Cannot …", and `name` begins the path.
 */
export function refuseNonJson(value: unknown, attempt: string, name: string): void {
  const problem = value === undefined ? null : jsonProblem(value, 0)
  if (problem === null) return
  const remedy = 'Use only plain objects, arrays, texts, finite numbers, booleans and null'
  throw new TypeError(`Cannot ${attempt}: ${name}${problem}. ${remedy}.`)
}

/** The path to the first value that is not JSON, and what it is. */
function jsonProblem(value: unknown, depth: number): string | null {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null || Number.isFinite(value)) return null
  if (typeof value === 'bigint') return needsBigint(value) ? null : ' is a bigint, which JSON would turn into a number'
  const kind = typeof value === 'object' ? kindOf(value) : null
  if (kind !== 'Object' && kind !== 'bare' && kind !== 'Array') return ` is ${describe(value)}, which is not JSON`
  if (depth === maxJsonDepth) return tooDeep
  const fields = value as Readonly<Record<string | number, unknown>>
  for (const key of kind === 'Array' ? (value as unknown[]).keys() : Object.keys(fields)) {
    const problem = fields[key] === undefined && kind !== 'Array' ? null : jsonProblem(fields[key], depth + 1)
    if (problem !== null) return problem === tooDeep ? problem : accessorOf(key) + problem
  }
  return null
}
