// What the drafts of objects, Maps and Sets share. They keep the order of keys as the real containers do: a key that is
// deleted and set again is `deleted` among the edits, and is also among the additions.

import type { Extent } from '../hash/state-hash.ts'
import { type Checker, Draft } from './draft.ts'

const deleted = Symbol('deleted')

export abstract class KeyedDraft<Base extends object, Key> extends Draft<Base> {
  /** New values for keys of the base. */
  protected edits: Map<Key, unknown> | null = null
  /** Entries that follow those of the base. */
  additions: Map<Key, unknown> | null = null
  /** Whether all entries of the base are gone. */
  isCleared = false

  protected abstract baseHas(key: Key): boolean
  protected abstract baseGet(key: Key): unknown
  protected abstract baseSet(key: Key, value: unknown): void
  protected abstract baseDelete(key: Key): void

  keeps(key: unknown): boolean {
    return !this.isCleared && this.edits?.has(key as Key) !== true
  }

  /** For a key of the base. */
  isDeleted(key: Key): boolean {
    return this.isCleared || this.edits?.get(key) === deleted
  }

  contains(key: Key): boolean {
    this.refuseLateUse()
    return this.additions?.has(key) === true || (!this.isDeleted(key) && this.baseHas(key))
  }

  read(key: Key): unknown {
    if (this.additions?.has(key)) return this.additions.get(key)
    if (this.keeps(key)) return this.faceOf(this.baseGet(key), key)
    return this.isDeleted(key) ? undefined : this.edits?.get(key)
  }

  write(key: Key, value: unknown): void {
    this.markChanged()
    if (!this.isDeleted(key) && this.baseHas(key)) this.edits = (this.edits ?? new Map()).set(key, value)
    else this.additions = (this.additions ?? new Map()).set(key, value)
  }

  /** Returns whether the key was there. */
  remove(key: Key): boolean {
    if (!this.contains(key)) return false
    if (!this.additions?.delete(key)) this.write(key, deleted)
    return true
  }

  check(checker: Checker): void {
    this.edits?.forEach((value, key, edits) => {
      if (value !== deleted) edits.set(key, checker.admit(value, this.stepTo(key)))
    })
    this.additions?.forEach((value, key, additions) => {
      checker.admitKey(key)
      additions.set(key, checker.admit(value, this.stepTo(key)))
    })
  }

  extent(): Extent {
    if (this.isCleared) return { type: 'all' }
    const keys = this.changedChildren.map(({ origin }) => origin.key)
    for (const key of this.edits?.keys() ?? []) keys.push(key)
    for (const key of this.additions?.keys() ?? []) if (!this.isDeleted(key)) keys.push(key)
    return { type: 'keys', keys }
  }

  commit(): void {
    this.edits?.forEach((value, key) => {
      if (value === deleted) this.baseDelete(key)
      else this.baseSet(key, value)
    })
    this.additions?.forEach((value, key) => {
      this.baseSet(key, value)
    })
  }
}
