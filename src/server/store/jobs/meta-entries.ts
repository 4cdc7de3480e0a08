// An immutable map from names to JSON texts, in the order in which the names were first set. A small map is copied for
// each patch. A large one is a base with layers of changes on it, which it shares with its earlier forms.
//
// A patch adds a layer, and a layer joins the one below when it has reached a quarter of its size. So there are few
// layers, and the large ones are rarely copied. For example, 50,000 patches copy about 30 entries each.

import type { MetaPatch } from '../commands/job-changes.ts'

export interface MetaEntries extends Iterable<readonly [string, string]> {
  readonly size: number
  get(name: string): string | undefined
  has(name: string): boolean
}

type Changes = Iterable<MetaPatch[number]>

/** Up to this size, layers would take too much memory for the time that they save. */
const maxCopiedSize = 256
/** With a higher ratio, each patch copies more. With a lower one, each read passes more layers. */
const layerRatio = 4
/** Approximate memory of an entry without its texts. */
export const entryOverheadBytes = 96

/**
 * Replaced and deleted entries stay in lower layers, where the store does not count them. `maxStaleBytes` limits them.
 */
export function withPatch(entries: MetaEntries | undefined, patch: MetaPatch, maxStaleBytes: number): MetaEntries {
  if (entries === undefined || entries.size <= maxCopiedSize) return copyWith(entries, patch)
  let top: MetaEntries = new Layer(entries, patch)
  while (top instanceof Layer && layerRatio * weightOf(top) > weightOf(top.below)) top = joined(top)
  return top instanceof Layer && top.staleBytes > maxStaleBytes ? new Map(top) : top
}

/** Whether an entry other than `ignored` differs. It is quick for two forms of a large map that share their base. */
export function differ(a: MetaEntries | undefined, b: MetaEntries | undefined, ignored: string): boolean {
  if (a === b) return false
  const [ofA, ofB] = [partsOf(a), partsOf(b)]
  for (const part of [...ofA, ...ofB]) {
    if (ofA.includes(part) && ofB.includes(part)) continue
    for (const [name] of part instanceof Layer ? part.changes() : part)
      if (name !== ignored && a?.get(name) !== b?.get(name)) return true
  }
  return false
}

export function* namesOf(entries: MetaEntries | undefined): Generator<string, void, undefined> {
  for (const [name] of entries ?? []) yield name
}

/** The layers and the base. */
function partsOf(entries: MetaEntries | undefined): readonly MetaEntries[] {
  if (entries === undefined) return []
  return entries instanceof Layer ? [entries, ...partsOf(entries.below)] : [entries]
}

/** The number of entries that this part holds itself. */
function weightOf(part: MetaEntries): number {
  return part instanceof Layer ? part.set.size + part.deleted.size : part.size
}

/** The same entries with one layer fewer. */
function joined(top: Layer): MetaEntries {
  const { below } = top
  return below instanceof Layer ? new Layer(below.below, top.changes(), below) : copyWith(below, top.changes())
}

function copyWith(entries: MetaEntries | undefined, changes: Changes): MetaEntries {
  const copy = new Map(entries)
  for (const [name, json] of changes) {
    if (json === null) copy.delete(name)
    else copy.set(name, json)
  }
  return copy
}

class Layer implements MetaEntries {
  readonly below: MetaEntries
  readonly set: Map<string, string>
  /** Names from below that have lost their place. One that was set again is also in `set`. */
  readonly deleted: Set<string>
  size: number
  /** Approximate memory of all that this layer and the lower ones hide. */
  staleBytes: number

  /** With `earlier`, a layer on the same entries, it begins as a copy of that one. */
  constructor(below: MetaEntries, changes: Changes, earlier?: Layer) {
    const start = earlier ?? below
    this.below = below
    this.set = new Map(earlier?.set)
    this.deleted = new Set(earlier?.deleted)
    this.size = start.size
    this.staleBytes = start instanceof Layer ? start.staleBytes : 0
    for (const [name, json] of changes) this.#change(name, json)
  }

  get(name: string): string | undefined {
    return this.set.get(name) ?? (this.deleted.has(name) ? undefined : this.below.get(name))
  }

  has(name: string): boolean {
    return this.get(name) !== undefined
  }

  /** A patch that has the effect of this layer. */
  *changes(): Generator<MetaPatch[number], void, undefined> {
    for (const name of this.deleted) yield [name, null]
    yield* this.set
  }

  [Symbol.iterator](): Iterator<readonly [string, string]> {
    // Otherwise each entry of the base would pass through all layers.
    return this.below instanceof Layer ? joined(this)[Symbol.iterator]() : this.#entries()
  }

  *#entries(): Generator<readonly [string, string], void, undefined> {
    const { below, set, deleted } = this
    for (const [name, json] of below) if (!deleted.has(name)) yield [name, set.get(name) ?? json]
    for (const entry of set) if (!below.has(entry[0]) || deleted.has(entry[0])) yield entry
  }

  #change(name: string, json: string | null): void {
    const hidden = this.below.get(name)
    const isInherited = hidden !== undefined && !this.set.has(name) && !this.deleted.has(name)
    this.size += Number(json !== null) - Number(isInherited || this.set.has(name))
    if (isInherited) this.staleBytes += entryOverheadBytes + name.length + hidden.length
    if (json !== null) this.set.set(name, json)
    else {
      this.set.delete(name)
      if (hidden !== undefined) this.deleted.add(name)
    }
  }
}
