// Exactly once, checked from outside. The committed log holds a live idempotency key only once, and every node answers
// a repeated request with the entry that has the key.

import type { Entry, NodeId } from '../../../src/server/raft/entry.ts'
import type { World } from '../world/world.ts'
import type { KeyedEntry, ReferenceStore } from './reference-store.ts'

export class Keys {
  readonly #world: World
  readonly #store: ReferenceStore
  /** Idempotency keys by index of their entry. */
  readonly #keyed = new Map<number, string>()
  /** Entries with a proposer that was told that it is not a duplicate. */
  readonly #toldFirst = new Set<number>()
  /** What was proposed under each key. */
  readonly #bodies = new Map<string, Set<string>>()

  constructor(world: World, store: ReferenceStore) {
    this.#world = world
    this.#store = store
  }

  /** `body` identifies the command. */
  proposed(key: string, body: string): void {
    const bodies = this.#bodies.get(key)
    if (bodies === undefined) this.#bodies.set(key, new Set([body]))
    else bodies.add(body)
  }

  /** The next entry that is committed, before the reference store applies it. */
  committed({ index, key }: Entry): void {
    if (key === null) return
    this.#keyed.set(index, key)
    const earlier = this.#store.find(key)
    if (earlier === null) return
    const message = `entry ${index} has the key ${key} of entry ${earlier.entry.index}`
    this.#world.violated('a live key stands in the log once', message)
  }

  /** A proposal under a key was answered with the entry at this index. */
  answered(by: NodeId, key: string, index: number, duplicate: boolean): void {
    if (this.#keyed.get(index) !== key) {
      const message = `${by} answers the key ${key} with entry ${index}, which lacks it`
      this.#world.violated('answers reach their proposer', message)
      return
    }
    if (duplicate) return
    if (this.#toldFirst.has(index)) {
      const message = `${by} answers the key ${key} with entry ${index} as the first proposal, and another proposer was told the same`
      this.#world.violated('one proposal of a key is the first', message)
    }
    this.#toldFirst.add(index)
  }

  /** `firstBefore` is the entry that had the key before the proposal. */
  reused(
    by: NodeId,
    key: string,
    body: string,
    firstBefore: KeyedEntry | null,
    bodyOf: (entry: Entry) => string,
  ): void {
    const isAlone = (this.#bodies.get(key)?.size ?? 0) <= 1
    const isKnown = firstBefore !== null && bodyOf(firstBefore.entry) === body && !this.#store.hasExpired
    if (!isAlone && !isKnown) return
    const why = isAlone ? 'nothing else was proposed under it' : `entry ${firstBefore?.entry.index} is the same command`
    const message = `${by} refuses ${body} under the key ${key}, and ${why}`
    this.#world.violated('a key is reused by another body only', message)
  }
}
