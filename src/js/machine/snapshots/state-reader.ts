// Reads the text that state-writer.ts has written.

import { maxDepth } from '../flaws.ts'
import { isObject, type Props, shortText } from '../values.ts'

/** Throws if `writeState` has not written this text. */
export function readState(text: string): object {
  const state = revive(JSON.parse(text), 0)
  if (typeof state !== 'object' || state === null) throw new TypeError('The state is not an object')
  return state
}

/** Turns parsed JSON at this depth of the state into the value that it stands for. It may change its argument. */
export function revive(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value
  // A fixed limit decides alike on all instances. The size of the stack does not.
  if (depth > maxDepth) throw new TypeError(`The state is deeper than ${maxDepth} levels`)
  const below = (child: unknown) => revive(child, depth + 1)
  if (Array.isArray(value)) return value.map(below)
  const keys = Object.keys(value)
  if (!keys.some((key) => key.startsWith('$'))) {
    // An object from JSON.parse takes less memory than one that is built field by field.
    const fields = value as Props
    for (const key of keys) if (isObject(fields[key])) fields[key] = below(fields[key])
    return fields
  }
  const entries = Object.entries(value)
  const [tag = '', content] = entries[0] ?? []
  if (!tag.startsWith('$') || tag.startsWith('$$'))
    return Object.fromEntries(entries.map(([key, field]) => [key.startsWith('$') ? key.slice(1) : key, below(field)]))
  switch (tag) {
    case '$map':
      return new Map((content as [unknown, unknown][]).map(([key, field]) => [below(key), below(field)]))
    case '$set':
      return new Set((content as unknown[]).map(below))
    case '$bare':
      return Object.setPrototypeOf(revive(content, depth), null)
    case '$date':
      return new Date(content ?? Number.NaN)
    case '$buffer':
      return Buffer.from(content, 'base64')
    case '$bytes':
      return new Uint8Array(Buffer.from(content, 'base64'))
    case '$bigint':
      return BigInt(content)
    case '$number':
      return Number(content)
    case '$undefined':
      return undefined
    default:
      throw new TypeError(`The state has the unknown tag ${shortText(tag)}`)
  }
}
