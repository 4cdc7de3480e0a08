// Every entry that was ever seen, by term and index. Two logs with an entry of the same term and index hold the same
// entry after the same predecessor, so they agree on everything before it (log matching, §5.3). Times in the log never
// go back.

import type { Entry, EntryId } from '../../../src/server/raft/entry.ts'

interface Seen {
  readonly entry: Entry
  readonly prevTerm: number
}

export class EntryRegistry {
  readonly #seen = new Map<number, Seen>()

  get(id: EntryId): Entry | undefined {
    return this.#seen.get(keyOf(id))?.entry
  }

  /** Returns the problem with an entry after this predecessor, or null. */
  see(entry: Entry, prevTerm: number): string | null {
    const key = keyOf(entry)
    const seen = this.#seen.get(key)
    const name = `entry ${entry.index} of term ${entry.term}`
    if (seen !== undefined) {
      if (seen.prevTerm !== prevTerm)
        return `${name} follows one of term ${prevTerm} here and of ${seen.prevTerm} elsewhere`
      if (seen.entry.record === entry.record) return null
      return Buffer.compare(seen.entry.record, entry.record) === 0 ? null : `${name} has two contents`
    }
    this.#seen.set(key, { entry, prevTerm })
    const previous = this.get({ term: prevTerm, index: entry.index - 1 })
    if (previous === undefined) return null
    const { timestampMs, clusterTimeMs } = previous
    const isBack = timestampMs > entry.timestampMs || clusterTimeMs > entry.clusterTimeMs
    return isBack
      ? `${name} goes back in time: to ${entry.timestampMs} and ${entry.clusterTimeMs}, after ${timestampMs} and ${clusterTimeMs}`
      : null
  }
}

function keyOf({ term, index }: EntryId): number {
  return term * 0x100_0000 + index
}
