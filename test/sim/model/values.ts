// The expected keys of the store. A key whose time is over is absent at once, but takes room until a sweep or a write.

import type { Now } from '../../../src/server/store/entry-context.ts'
import type { StoredValue } from '../../../src/server/store/key-values.ts'
import type { StoreView } from '../../../src/server/store/store.ts'
import type { Findings } from './findings.ts'
import { type Counting, jsonBytes, nameBytes } from './texts.ts'

export class ModelValues {
  readonly #findings: Findings
  readonly #now: Now
  readonly #counting: Counting
  readonly #items = new Map<string, StoredValue>()

  constructor(findings: Findings, now: Now, counting: Counting) {
    this.#counting = counting
    this.#findings = findings
    this.#now = now
  }

  get sizeBytes(): number {
    let bytes = 0
    for (const { key, valueJson } of this.#items.values()) bytes += this.#bytesOf(key, valueJson)
    return bytes
  }

  get lines(): readonly string[] {
    return [...this.#items.values()].map(({ key, createdIndex, modifiedIndex, valueJson, lifetime }) => {
      const more = lifetime === undefined ? [] : [lifetime.expiresMs, lifetime.session, lifetime.index]
      return `i ${JSON.stringify([key, createdIndex, modifiedIndex, ...more])}\t${valueJson}`
    })
  }

  get(key: string): StoredValue | undefined {
    const item = this.#items.get(key)
    return (item?.lifetime?.expiresMs ?? Number.POSITIVE_INFINITY) > this.#now.clusterTimeMs ? item : undefined
  }

  versionOf(key: string): number {
    return this.get(key)?.modifiedIndex ?? 0
  }

  /** Without a value, the key would be deleted. */
  growthOf(key: string, valueJson?: string): number {
    return this.#bytesOf(key, valueJson) - this.#bytesOf(key, this.#items.get(key)?.valueJson)
  }

  set(key: string, valueJson: string, ttlMs: number | null = null, session: string | null = null) {
    const { index, clusterTimeMs } = this.#now
    const indexes = { createdIndex: this.get(key)?.createdIndex ?? index, modifiedIndex: index }
    const lifetime = { expiresMs: ttlMs === null ? null : clusterTimeMs + ttlMs, session, index }
    this.#items.set(key, { key, valueJson, ...indexes, ...((ttlMs ?? session) === null ? {} : { lifetime }) })
    return indexes
  }

  /** The key must exist. Its life never gets shorter. */
  extend(key: string, ttlMs: number) {
    const item = this.get(key) as StoredValue
    const { createdIndex, modifiedIndex, lifetime } = item
    const expiresMs = this.#now.clusterTimeMs + ttlMs
    if (lifetime !== undefined && expiresMs > (lifetime.expiresMs ?? expiresMs)) {
      this.#items.set(key, { ...item, lifetime: { ...lifetime, expiresMs, index: this.#now.index } })
      this.#findings.reached('key extended')
    }
    return { createdIndex, modifiedIndex }
  }

  /** Returns whether the key existed. */
  delete(key: string): boolean {
    const existed = this.get(key) !== undefined
    this.#items.delete(key)
    return existed
  }

  /** Returns the number of deleted keys. */
  deleteAll(prefix: string): number {
    return [...this.#items.keys()].filter((key) => key.startsWith(prefix) && this.get(key) && this.delete(key)).length
  }

  sweep(): void {
    for (const key of this.#items.keys()) if (this.get(key) === undefined) this.#items.delete(key)
  }

  dismiss(session: string): void {
    for (const { key, lifetime } of this.#items.values()) {
      if (lifetime?.session === session && this.delete(key)) this.#findings.reached('key ended with its session')
    }
  }

  compare(store: StoreView): void {
    for (const [key, { lifetime }] of this.#items) {
      if (lifetime === undefined) continue
      const isAlive = this.get(key) !== undefined
      if (isAlive === (store.get(key) !== null)) continue
      const message = `${key} has the lifetime ${JSON.stringify(lifetime)}, at ${this.#now.clusterTimeMs}`
      this.#findings.violated(isAlive ? 'no key expires early' : 'a due key is absent', message)
    }
  }

  #bytesOf(key: string, valueJson: string | undefined): number {
    return valueJson === undefined ? 0 : 192 + nameBytes(key, this.#counting) + jsonBytes(valueJson, this.#counting)
  }
}
