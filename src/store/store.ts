// The replicated state that every node keeps: a deterministic function of the committed log. `apply` is the only way to
// change it.

import { assert } from '../raft/assert.ts'
import type { Entry } from '../raft/entry.ts'
import { type Change, Changes } from './changes.ts'
import { maxDeletedKeys, parseStoreCommand, type StoreCommand } from './command.ts'
import { IdempotencyTable, type KeyedCommand, minKeyLifetimeMs } from './idempotency-table.ts'
import { type KeyValue, KeyValues } from './key-values.ts'
import { Skips } from './skips.ts'
import type { StoreContents, StoreCopy } from './snapshot.ts'

/** Results are codes and numbers, never sentences, because all releases must produce the same result. */
export type StoreResult =
  /** set */
  | { readonly ok: true; readonly createdIndex: number; readonly modifiedIndex: number }
  /** delete */
  | { readonly ok: true; readonly existed: boolean }
  /** delete-prefix: the number of deleted keys */
  | { readonly ok: true; readonly deleted: number }
  | { readonly ok: true }
  /** skip */
  | { readonly ok: true; readonly skippedIndex: number }
  /** `modifiedIndex` is that of the key, or 0 when the key does not exist. */
  | { readonly ok: false; readonly code: 'condition-failed'; readonly modifiedIndex: number }
  /** delete-prefix: more keys than `maxDeletedKeys` begin with the prefix. */
  | { readonly ok: false; readonly code: 'too-many-matches' }
  /** The command to skip or release is not held, or the command to hold is already skipped. */
  | { readonly ok: false; readonly code: 'not-held' }
  | { readonly ok: false; readonly code: 'invalid-command' }

/** Digest that distinguishes commands: it is equal for commands of equal kind and payload. */
export type Digest = (kind: Entry['kind'], payload: Uint8Array) => string

/** The part of the store that readers use. */
export interface StoreView {
  readonly appliedIndex: number
  readonly size: number
  get(key: string): KeyValue | null
  /**
   * Items whose keys begin with the prefix, in key order, starting after the key `after`. Use the result within one
   * turn of the event loop.
   */
  list(prefix: string, after: string | null): Iterable<KeyValue>
  /**
   * Changes of keys after this index, in order. Null when some of them are forgotten. The reader must then begin with
   * the current items.
   */
  changesAfter(index: number): readonly Change[] | null
}

const done: StoreResult = { ok: true }
const deleted: StoreResult = { ok: true, existed: true }
const nothingDeleted: StoreResult = { ok: true, existed: false }
const tooManyMatches: StoreResult = { ok: false, code: 'too-many-matches' }
const notHeld: StoreResult = { ok: false, code: 'not-held' }
const invalid: StoreResult = { ok: false, code: 'invalid-command' }

/** Applies until an entry in the log sets another limit. */
const defaultMaxKeys = 250_000

export class Store implements StoreView {
  readonly idempotencyKeys: IdempotencyTable
  readonly skips: Skips
  readonly #digest: Digest
  readonly #values: KeyValues
  readonly #changes: Changes
  #appliedIndex: number
  #clusterTimeMs: number
  #maxKeys: number
  #version: number

  /** `contents` is null for the empty store before the first entry. */
  constructor(digest: Digest, contents: StoreContents | null) {
    this.#digest = digest
    this.idempotencyKeys = contents?.idempotencyKeys ?? new IdempotencyTable()
    this.skips = contents?.skips ?? new Skips()
    this.#values = contents?.values ?? new KeyValues()
    this.#appliedIndex = contents?.index ?? 0
    this.#clusterTimeMs = contents?.clusterTimeMs ?? 0
    this.#maxKeys = contents?.maxKeys ?? defaultMaxKeys
    this.#version = contents?.version ?? 0
    this.#changes = new Changes(this.#appliedIndex)
  }

  get appliedIndex(): number {
    return this.#appliedIndex
  }

  get maxKeys(): number {
    return this.#maxKeys
  }

  /** The cluster version: what every member supports. 0 until the first leader has written it. */
  get version(): number {
    return this.#version
  }

  /** Whether the table is full, and even its oldest key is too young to expire. */
  get isFullOfKeys(): boolean {
    const { oldest } = this.idempotencyKeys
    return (
      oldest !== null &&
      this.idempotencyKeys.size >= this.#maxKeys &&
      this.#clusterTimeMs - oldest.clusterTimeMs < minKeyLifetimeMs
    )
  }

  get size(): number {
    return this.#values.size
  }

  get(key: string): KeyValue | null {
    return this.#values.get(key) ?? null
  }

  list(prefix: string, after: string | null): Iterable<KeyValue> {
    return this.#values.list(prefix, after)
  }

  changesAfter(index: number): readonly Change[] | null {
    return this.#changes.after(index)
  }

  /** Applies the next committed entry. Returns null when the entry is not a change of the store. */
  apply(entry: Entry): StoreResult | null {
    const { index, kind, payload, clusterTimeMs } = entry
    assert(index === this.#appliedIndex + 1, () => `Entry ${index} does not follow ${this.#appliedIndex}`)
    this.#appliedIndex = index
    // Cluster time must never go back, even if a faulty leader wrote the entry.
    this.#clusterTimeMs = Math.max(this.#clusterTimeMs, clusterTimeMs)
    const command = kind === 'store' ? parseStoreCommand(payload) : null
    const result = kind === 'store' ? this.#execute(command, entry) : null
    if (kind !== 'noop' && kind !== 'configuration') this.#remember(entry, command, result)
    this.idempotencyKeys.expire(this.#clusterTimeMs, this.#maxKeys)
    return result
  }

  /** Copy of the current store. It can be read while the store changes. */
  copy(): StoreCopy {
    return {
      clusterTimeMs: this.#clusterTimeMs,
      maxKeys: this.#maxKeys,
      version: this.#version,
      idempotencyKeys: this.idempotencyKeys.all(),
      skipped: this.skips.skipped,
      held: this.skips.held,
      values: this.#values.copy(this.#appliedIndex),
    }
  }

  /** The first command with this key. Null when the key is free. */
  find(key: string): KeyedCommand | null {
    return this.idempotencyKeys.find(key)
  }

  isSame({ kind, payload }: Pick<Entry, 'kind' | 'payload'>, first: KeyedCommand): boolean {
    return this.#digest(kind, payload) === first.digest
  }

  #remember(entry: Entry, command: StoreCommand | null, result: StoreResult | null): void {
    const { key, index, term, timestampMs, clusterTimeMs, kind, payload } = entry
    if (key === null) return
    this.idempotencyKeys.add({
      key,
      id: { term, index },
      timestampMs,
      clusterTimeMs,
      digest: (command !== null && 'digest' in command ? command.digest : undefined) ?? this.#digest(kind, payload),
      resultJson: result === null ? null : JSON.stringify(result),
    })
  }

  #execute(command: StoreCommand | null, entry: Entry): StoreResult {
    switch (command?.op) {
      case undefined:
        return invalid
      case 'set': {
        const { key, valueJson, ifModifiedIndex } = command
        const failure = this.#checkCondition(key, ifModifiedIndex)
        if (failure !== null) return failure
        const item = this.#values.set(key, valueJson, entry.index)
        this.#changes.add({ index: entry.index, key, item })
        return { ok: true, createdIndex: item.createdIndex, modifiedIndex: item.modifiedIndex }
      }
      case 'delete': {
        const { key, ifModifiedIndex } = command
        const failure = this.#checkCondition(key, ifModifiedIndex)
        if (failure !== null) return failure
        if (!this.#values.delete(key)) return nothingDeleted
        this.#changes.add({ index: entry.index, key, item: null })
        return deleted
      }
      case 'delete-prefix':
        return this.#deletePrefix(command.prefix, entry.index)
      case 'hold':
        if (command.index >= entry.index) return invalid
        if (this.skips.skipOf(command.index) !== null) return notHeld
        this.skips.hold({
          index: command.index,
          at: { term: entry.term, index: entry.index },
          clusterTimeMs: entry.clusterTimeMs,
        })
        return done
      case 'release':
        return this.skips.release(command.index) ? done : notHeld
      case 'skip':
        if (this.skips.holdOf(command.index)?.at.index !== command.heldAt) return notHeld
        this.skips.skip({ index: command.index, reason: command.reason })
        return { ok: true, skippedIndex: command.index }
      case 'limit':
        this.#maxKeys = command.maxKeys
        return done
      case 'version':
        this.#version = Math.max(this.#version, command.version)
        return done
      default:
        return command satisfies never
    }
  }

  #deletePrefix(prefix: string, index: number): StoreResult {
    const keys: string[] = []
    for (const { key } of this.#values.list(prefix, null)) {
      if (keys.length === maxDeletedKeys) return tooManyMatches
      keys.push(key)
    }
    for (const key of keys) {
      this.#values.delete(key)
      this.#changes.add({ index, key, item: null })
    }
    return { ok: true, deleted: keys.length }
  }

  /** Returns null when the condition holds. */
  #checkCondition(key: string, ifModifiedIndex: number | null): StoreResult | null {
    if (ifModifiedIndex === null) return null
    const modifiedIndex = this.#values.get(key)?.modifiedIndex ?? 0
    return modifiedIndex === ifModifiedIndex ? null : { ok: false, code: 'condition-failed', modifiedIndex }
  }
}
