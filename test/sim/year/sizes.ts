// Measures everything that a node could pile up. Tables are found by walking its objects, so a new one needs no line
// here. The walk does not see the variables of a closure.

import type { Member } from '../member.ts'
import { World } from '../world/world.ts'
import { loopOf } from './kit.ts'
import { privateFieldsOf } from './private-fields.ts'

export type Sizes = Map<string, number>

/** `scrape` is the text of the node's metrics. */
export function sizesOf(member: Member, scrape: string): Sizes {
  const sizes = tablesOf(loopOf(member))
  for (const [path, { cache }] of member.disk.files) {
    const kind = path.replace(/\d+/g, 'N')
    add(sizes, `files ${kind}`, 1)
    add(sizes, `KiB of ${kind}`, Math.ceil(cache.bytes.length / 1024))
  }
  for (const [name] of scrape.matchAll(/^raft_sidecar_\w+/gm)) add(sizes, `series of ${name}`, 1)
  return sizes
}

/** Adds up the items of each Map, Set, array and plain object, under a name such as `Queues.#byName`. */
function tablesOf(root: object): Sizes {
  const sizes: Sizes = new Map()
  // The loop also visits what it adds.
  const names = new Map<object, string>([[root, 'node']])
  const reach = (value: unknown, name: string) => {
    if (typeof value === 'object' && value !== null && !ArrayBuffer.isView(value) && !names.has(value))
      names.set(value, name)
  }
  for (const [object, name] of names) {
    if (object instanceof Map || object instanceof Set || Array.isArray(object)) {
      const values = [...object.values()]
      add(sizes, name, values.length)
      for (const value of values) reach(value, `${name}[]`)
    } else if (object.constructor === Object || object.constructor === undefined) {
      add(sizes, name, Object.keys(object).length)
      for (const [field, value] of fieldsOf(object)) reach(value, `${name}.${field}`)
    } else {
      const fields = [...fieldsOf(object), ...privateFieldsOf(object)]
      // The parts of the simulator remember the whole history.
      if (fields.some(([, value]) => value instanceof World)) continue
      add(sizes, name, 1)
      for (const [field, value] of fields) reach(value, `${object.constructor.name.replace(/^_/, '')}.${field}`)
    }
  }
  return sizes
}

/** It calls no getter. */
function fieldsOf(object: object): (readonly [name: string, value: unknown])[] {
  return Object.entries(Object.getOwnPropertyDescriptors(object)).map(([name, { value }]) => [name, value])
}

function add(sizes: Sizes, name: string, count: number): void {
  sizes.set(name, (sizes.get(name) ?? 0) + count)
}

/**
 * What is clearly larger in all late samples than in any early one. Sizes vary with the timing,
 * but one item more in each week is enough.
 */
export function grown(early: readonly Sizes[], late: readonly Sizes[]) {
  return [...(late[0]?.keys() ?? [])].flatMap((name) => {
    const from = Math.max(...early.map((sizes) => sizes.get(name) ?? 0))
    const to = Math.min(...late.map((sizes) => sizes.get(name) ?? 0))
    return to > 1.3 * from + 10 ? [{ name, from, to }] : []
  })
}
