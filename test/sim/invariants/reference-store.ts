// The expected content of the built-in store at each index: a second, naive implementation. It keeps the lines of a
// snapshot, and compares them by a digest that does not depend on their order.

import { crc32 } from 'node:zlib'
import type { Entry } from '../../../src/raft/entry.ts'
import { ReferenceItems } from './reference-items.ts'

/** An idempotency key and the first command that used it. */
export interface KeyedEntry {
  readonly key: string
  readonly entry: Entry
}

interface Keyed extends KeyedEntry {
  readonly line: string
}

interface Fields {
  readonly op: string
  readonly key?: string
  readonly prefix: string
  readonly ifModifiedIndex?: number
  readonly index: number
  readonly heldAt: number
  readonly reason: string
  readonly maxKeys: number
  readonly version: number
}

const dayMs = 24 * 60 * 60 * 1000
const minuteMs = 60 * 1000

/** Identifies a command. The simulated nodes use the same digest. */
export function digestOf(kind: string, payload: Uint8Array): string {
  return `${kind[0]}${crc32(payload).toString(36)}.${payload.length}`
}

export class ReferenceStore {
  readonly #values = new ReferenceItems()
  /** Entries with a live key by index, in the order of the log. */
  readonly #keys = new Map<number, Keyed>()
  readonly #newest = new Map<string, Keyed>()
  readonly #skipped = new Map<number, string>()
  readonly #held = new Map<number, { readonly at: number; readonly line: string }>()
  /** Digest of the lines of idempotency keys. It is updated incrementally, because most lines are of this kind. */
  #keysDigest = 0
  #clusterTimeMs = 0
  #maxKeys = 250_000
  #version = 0
  /** Whether any key has expired, by its age or by the limit. */
  hasExpired = false

  get values(): ReferenceItems {
    return this.#values
  }

  find(key: string): KeyedEntry | null {
    return this.#newest.get(key) ?? null
  }

  /** Returns the result of the store, or null when the entry is not a store command. */
  apply(entry: Entry): Record<string, unknown> | null {
    const { index, kind, key, term, timestampMs, clusterTimeMs, payload } = entry
    this.#clusterTimeMs = clusterTimeMs
    const result = kind === 'store' ? this.#execute(entry) : null
    if (key !== null) {
      const fields = [key, index, term, timestampMs, clusterTimeMs, digestOf(kind, payload)]
      const line = `k ${JSON.stringify(fields)}\t${result === null ? '' : JSON.stringify(result)}`
      const keyed = { key, entry, line }
      this.#keys.set(index, keyed)
      this.#newest.set(key, keyed)
      this.#keysDigest += crc32(line)
    }
    this.#expire()
    return result
  }

  get digest(): number {
    return this.#keysDigest + this.#fewLines().reduce((sum, line) => sum + crc32(line), 0)
  }

  get lines(): readonly string[] {
    return [...this.#fewLines(), ...[...this.#keys.values()].map(({ line }) => line)]
  }

  #fewLines(): string[] {
    const head = { clusterTimeMs: this.#clusterTimeMs, maxKeys: this.#maxKeys, version: this.#version }
    return [
      `raft-sidecar-store 1 ${JSON.stringify(head)}`,
      ...[...this.#skipped].map(([index, reason]) => `s ${JSON.stringify([index, reason])}`),
      ...[...this.#held.values()].map(({ line }) => line),
      ...[...this.#values.all].map(([key, { valueJson, createdIndex, modifiedIndex }]) => {
        return `i ${JSON.stringify([key, createdIndex, modifiedIndex])}\t${valueJson}`
      }),
    ]
  }

  #expire(): void {
    for (const [index, keyed] of this.#keys) {
      const ageMs = this.#clusterTimeMs - keyed.entry.clusterTimeMs
      if (ageMs < dayMs && (this.#keys.size <= this.#maxKeys || ageMs < minuteMs)) return
      this.hasExpired = true
      this.#keys.delete(index)
      this.#keysDigest -= crc32(keyed.line)
      if (this.#newest.get(keyed.key) === keyed) this.#newest.delete(keyed.key)
    }
  }

  #execute({ index: at, term, clusterTimeMs, payload }: Entry): Record<string, unknown> {
    const [head = '', ...value] = Buffer.from(payload).toString().split('\n')
    const { op, key, prefix, ifModifiedIndex, index, heldAt, reason, maxKeys, version } = JSON.parse(head) as Fields
    switch (op) {
      case 'set':
        return this.#values.execute({ op, key, ifModifiedIndex, valueJson: value.join('\n') }, at)
      case 'delete':
        return this.#values.execute({ op, key, ifModifiedIndex }, at)
      case 'delete-prefix':
        return { ok: true, deleted: this.#values.removeAll(prefix) }
      case 'hold':
        if (this.#skipped.has(index)) return { ok: false, code: 'not-held' }
        this.#held.set(index, { at, line: `h ${JSON.stringify([index, at, term, clusterTimeMs])}` })
        return { ok: true }
      case 'release':
        return this.#held.delete(index) ? { ok: true } : { ok: false, code: 'not-held' }
      case 'skip':
        if (this.#held.get(index)?.at !== heldAt) return { ok: false, code: 'not-held' }
        this.#held.delete(index)
        this.#skipped.set(index, reason)
        return { ok: true, skippedIndex: index }
      case 'limit':
        this.#maxKeys = maxKeys
        return { ok: true }
      case 'version':
        this.#version = version
        return { ok: true }
      default:
        return { ok: false, code: 'invalid-command' }
    }
  }
}

/** Digest of a store in the text of a snapshot. */
export function digestOfText(text: string): number {
  return linesOf(text).reduce((sum, line) => sum + crc32(line), 0)
}

/** Describes the difference between a store and the reference, for error messages. */
export function differenceOf(text: string, reference: ReferenceStore): string {
  const found = linesOf(text)
  const expected = reference.lines
  const missing = expected.filter((line) => !found.includes(line))
  const surplus = found.filter((line) => !expected.includes(line))
  return `it lacks ${missing.slice(0, 3).join(' and ') || 'nothing'}, and has ${surplus.slice(0, 3).join(' and ') || 'nothing'} instead`
}

/** The lines of a store, without the last one, which only counts them. */
function linesOf(text: string): string[] {
  return text.split('\n').slice(0, -2)
}
