// Saves that arrived during a write, merged so that the next write makes all of them durable. Later saves replace the
// tail of earlier ones here, as they would on disk. So the entries are always contiguous.

import assert from 'node:assert/strict'
import type { Entry } from '../raft/entry.ts'
import type { SnapshotMetadata } from '../raft/snapshot.ts'
import type { HardState, Save } from '../raft/work.ts'

export class Group {
  readonly entries: Entry[] = []
  hardState: HardState | null = null
  /** The snapshot that replaces the log, which then continues with `entries`. */
  snapshot: SnapshotMetadata | null = null
  #sizeBytes = 0
  readonly #settled: { resolve(): void; reject(error: Error): void }[] = []

  /** Index from which this write replaces entries on disk. Infinity when it replaces none. */
  get replacesFrom(): number {
    if (this.snapshot !== null) return 0
    return this.entries[0]?.index ?? Number.POSITIVE_INFINITY
  }

  /**
   * Without a limit, everything that arrives during a slow write would go into the next one, which would then take even
   * longer.
   */
  hasRoomFor({ entries }: Save, maxBytes: number): boolean {
    return this.#sizeBytes === 0 || this.#sizeBytes + sizeOf(entries) <= maxBytes
  }

  add(save: Save): Promise<void> {
    if (save.hardState) this.hardState = save.hardState
    if (save.snapshot) {
      this.snapshot = save.snapshot
      this.entries.length = 0
    }
    const first = save.entries[0]
    if (first !== undefined) {
      const kept = first.index - (this.entries[0] ?? first).index
      if (kept < this.entries.length) this.entries.length = Math.max(kept, 0)
      for (const entry of save.entries) {
        const last = this.entries.at(-1)
        // The message is built only when it is needed, because printing an index is slow.
        if (last !== undefined && entry.index !== last.index + 1)
          assert.fail(`entry ${entry.index} follows ${last.index}`)
        this.entries.push(entry)
      }
    }
    this.#sizeBytes += sizeOf(save.entries)
    return new Promise((resolve, reject) => {
      this.#settled.push({ resolve, reject })
    })
  }

  /** Resolves the saves in their order. */
  resolve(): void {
    for (const save of this.#settled) save.resolve()
  }

  reject(error: Error): void {
    for (const save of this.#settled) save.reject(error)
  }
}

function sizeOf(entries: readonly Entry[]): number {
  let bytes = 0
  for (const { record } of entries) bytes += record.length
  return bytes
}
