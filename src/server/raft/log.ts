// The Raft log as the algorithm sees it: the term of every entry, the newest entries themselves, and how much of the
// log is durable. Only durable entries may leave memory.

import { assert } from './assert.ts'
import { decodeConfiguration, type IndexedConfiguration } from './configuration.ts'
import type { Entry, EntryId, EntryTimes } from './entry.ts'
import { type History, maxHistoryTerms, recoverHistory, type TermStart, termIdOf } from './history.ts'
import { historyOfSnapshot, type SnapshotMetadata } from './snapshot.ts'
import { TermRuns } from './term-runs.ts'
import type { Recovered } from './work.ts'

/** Entries that a slow follower or application still needs may take this many times the usual size of the cache. */
const largeCache = 64
/** Most entries that stay in memory for the application. A small entry takes more of the heap than its record has. */
export const maxUndeliveredEntries = 4096

export class RaftLog {
  readonly #terms: TermRuns
  readonly #maxCachedBytes: number
  /** Entries from `cachedFrom` to the end of the log. */
  #cache: Entry[] = []
  #cachedBytes = 0
  /** Entries after this index stay in memory, within the limits, because the application is about to get them. */
  #deliveredIndex = Number.POSITIVE_INFINITY
  #durableIndex: number
  /** The first index that no save contains yet. */
  #unsavedFrom: number
  /**
   * The durable index before entries were replaced, and the save that contains the replacement (null until there is
   * one). Set until that save is durable.
   */
  #replaced: { readonly heldIndex: number; readonly saveId: number | null } | null = null
  /** Whether the log was reset, and no save contains the reset yet. */
  #isResetUnsaved = false
  /** Saves in progress, oldest first, each with the last index that it makes durable. */
  #inFlight: { readonly id: number; through: number }[] = []
  #lastTimes: EntryTimes
  #configurations: IndexedConfiguration[]
  /** All terms of the log, and the last ones before it. */
  #history: TermStart[]

  constructor(recovered: Recovered, maxCachedBytes: number) {
    this.#terms = new TermRuns(recovered.base, recovered.termRuns, recovered.lastIndex)
    this.#history = [...recoverHistory(recovered.snapshot?.history, recovered.base, recovered.termRuns)]
    this.#maxCachedBytes = maxCachedBytes
    this.#durableIndex = recovered.lastIndex
    this.#unsavedFrom = recovered.lastIndex + 1
    this.#lastTimes = recovered.lastTimes
    this.#configurations = [...recovered.configurations]
    assert(this.#configurations.length > 0, 'A log needs the configuration that it begins with')
  }

  get base(): EntryId {
    return this.#terms.base
  }

  get lastIndex(): number {
    return this.#terms.lastIndex
  }

  get lastEntry(): EntryId {
    return { term: this.#terms.lastTerm, index: this.#terms.lastIndex }
  }

  /** Everything through this index survives a crash. */
  get durableIndex(): number {
    return this.#durableIndex
  }

  /**
   * After a crash now, the log would reach at least this index. Replaced entries stay on disk until their replacement
   * is durable.
   */
  get heldIndex(): number {
    return Math.max(this.#durableIndex, this.#replaced?.heldIndex ?? 0)
  }

  get lastTimes(): EntryTimes {
    return this.#lastTimes
  }

  /** The configuration in force: the last one in the log, committed or not. */
  get configuration(): IndexedConfiguration {
    const last = this.#configurations.at(-1)
    assert(last !== undefined, 'The log lost its configuration')
    return last
  }

  /**
   * The configuration that was in force when this entry was the last one. For an entry before the base, the oldest
   * known configuration.
   */
  configurationAt(index: number): IndexedConfiguration {
    return (
      this.#configurations.findLast((one) => one.index <= index) ?? (this.#configurations[0] as IndexedConfiguration)
    )
  }

  /** The history of the log when this entry was the last one. */
  historyThrough(index: number): History {
    return this.#history.filter(({ from }) => from <= index).slice(-maxHistoryTerms)
  }

  /** The first entry in memory. */
  get cachedFrom(): number {
    return this.lastIndex - this.#cache.length + 1
  }

  /** Null before the base and after the last entry. */
  termAt(index: number): number | null {
    return this.#terms.termAt(index)
  }

  matches(id: EntryId): boolean {
    return this.#terms.termAt(id.index) === id.term
  }

  /** See TermRuns. */
  lastAtMost(index: number, term: number): EntryId | null {
    return this.#terms.lastAtMost(index, term)
  }

  /**
   * Appends contiguous entries with ascending terms. If they begin at or before the last index, they replace everything
   * from there on.
   */
  append(entries: readonly Entry[]): void {
    const first = entries[0]
    if (first === undefined) return
    assert(first.index <= this.lastIndex + 1, () => `Entry ${first.index} would leave a gap after ${this.lastIndex}`)
    if (first.index <= this.lastIndex) this.#truncateFrom(first.index)
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, () => `Entry ${entry.index} does not follow ${this.lastIndex}`)
      if (entry.term > this.#terms.lastTerm)
        this.#history.push({ term: entry.term, id: termIdOf(entry), from: entry.index })
      this.#terms.append(entry.term, entry.index)
      this.#cache.push(entry)
      this.#cachedBytes += entry.record.length
      if (entry.kind === 'configuration') {
        this.#configurations.push({ index: entry.index, configuration: decodeConfiguration(entry.payload) })
      }
    }
    this.#lastTimes = timesOf(entries.at(-1) ?? this.#lastTimes)
  }

  /** Forgets the entries through this index. Only the snapshot holds them from now on. */
  compactTo(index: number): void {
    this.#terms.compactTo(index)
    this.#history = [...this.historyThrough(index), ...this.#history.filter(({ from }) => from > index)]
    const inForce = this.configurationAt(index)
    this.#configurations = this.#configurations.filter((one) => one === inForce || one.index > index)
  }

  /** §7: the snapshot replaces the whole log. `commitIndex` is what was committed until now. */
  reset(snapshot: SnapshotMetadata, commitIndex: number): void {
    const { lastIncluded, configuration } = snapshot
    assert(
      lastIncluded.index > commitIndex,
      () => `A snapshot through ${lastIncluded.index} would replace a log that is committed through ${commitIndex}`,
    )
    this.#terms.reset(lastIncluded)
    this.#history = [...historyOfSnapshot(snapshot)]
    this.#cache = []
    this.#cachedBytes = 0
    // Until the snapshot is on disk, a crash brings back the old log. Only the committed entries of the old log are
    // also in the new one.
    this.#replaced = { heldIndex: this.heldIndex, saveId: null }
    this.#durableIndex = Math.min(this.#durableIndex, commitIndex)
    for (const save of this.#inFlight) save.through = Math.min(save.through, commitIndex)
    this.#unsavedFrom = lastIncluded.index + 1
    this.#isResetUnsaved = true
    this.#lastTimes = timesOf(snapshot)
    this.#configurations = [configuration]
  }

  /**
   * The next entries that no save contains yet: at least one, up to `maxBytes`. They now belong to the save `saveId`.
   */
  takeUnsaved(saveId: number, maxBytes: number): readonly Entry[] {
    if (this.#unsavedFrom > this.lastIndex && !this.#isResetUnsaved) return []
    this.#isResetUnsaved = false
    const entries = this.slice(this.#unsavedFrom, this.lastIndex, maxBytes)
    assert(entries !== null, () => `Entry ${this.#unsavedFrom} left memory before any save held it`)
    this.#unsavedFrom += entries.length
    if (this.#replaced?.saveId === null) this.#replaced = { ...this.#replaced, saveId }
    this.#inFlight.push({ id: saveId, through: this.#unsavedFrom - 1 })
    return entries
  }

  /** This save and every earlier one are on disk. Their entries may leave memory, by the rules of `#release`. */
  saved(saveId: number, commitIndex: number, sentIndex: number): void {
    let oldest = this.#inFlight[0]
    while (oldest !== undefined && oldest.id <= saveId) {
      this.#durableIndex = Math.max(this.#durableIndex, oldest.through)
      this.#inFlight.shift()
      oldest = this.#inFlight[0]
    }
    const replacedBy = this.#replaced?.saveId ?? null
    if (replacedBy !== null && replacedBy <= saveId) this.#replaced = null
    this.#release(commitIndex, sentIndex)
  }

  /** The application needs no entry through `index`. These may leave memory, by the rules of `#release`. */
  delivered(index: number, commitIndex: number, sentIndex: number): void {
    if (index === this.#deliveredIndex) return
    this.#deliveredIndex = index
    this.#release(commitIndex, sentIndex)
  }

  /**
   * Entries in order from `from` through `through`: at least one, up to `maxBytes`. Null when they have left memory.
   */
  slice(from: number, through: number, maxBytes: number): readonly Entry[] | null {
    const { cachedFrom } = this
    if (from < cachedFrom) return null
    const start = from - cachedFrom
    let end = start
    let bytes = 0
    const limit = Math.min(through - cachedFrom + 1, this.#cache.length)
    while (end < limit) {
      bytes += this.#cache[end]?.record.length ?? 0
      if (bytes > maxBytes && end > start) break
      end++
    }
    return this.#cache.slice(start, end)
  }

  #truncateFrom(index: number): void {
    const replaced = this.#cache.splice(Math.max(index - this.cachedFrom, 0))
    for (const { record } of replaced) this.#cachedBytes -= record.length
    this.#terms.truncateFrom(index)
    this.#history = this.#history.filter(({ from }) => from < index)
    this.#replaced = { heldIndex: this.heldIndex, saveId: null }
    this.#durableIndex = Math.min(this.#durableIndex, index - 1)
    this.#unsavedFrom = Math.min(this.#unsavedFrom, index)
    // A save in progress may contain the replaced entries, or older entries with the same index and term that a later
    // save overwrites again. So that save makes only the entries before them durable, whatever the log holds when the
    // save completes.
    for (const save of this.#inFlight) save.through = Math.min(save.through, index - 1)
    while (this.configuration.index >= index) this.#configurations.pop()
  }

  /**
   * Uncommitted entries stay in memory, because their proposers wait for them. Entries after `sentIndex` and those that
   * the application is about to get also stay, unless there are too many. Nothing stays for an application that has
   * fallen behind, because it reads from the disk until it has caught up.
   */
  #release(commitIndex: number, sentIndex: number): void {
    const delivered = this.#deliveredIndex
    const keepsUp = delivered + 1 >= this.cachedFrom && commitIndex - delivered <= maxUndeliveredEntries
    const passedOn = keepsUp ? Math.min(sentIndex, delivered) : sentIndex
    const isLarge = this.#cachedBytes > largeCache * this.#maxCachedBytes
    this.#evict(Math.min(this.#durableIndex, commitIndex, isLarge ? commitIndex : passedOn))
  }

  #evict(through: number): void {
    if (this.#cachedBytes <= this.#maxCachedBytes) return
    // Evicts down to three quarters, so that the array is not cut again for each entry.
    const target = this.#maxCachedBytes * 0.75
    const { cachedFrom } = this
    let drop = 0
    while (drop < this.#cache.length && this.#cachedBytes > target && cachedFrom + drop <= through) {
      this.#cachedBytes -= this.#cache[drop]?.record.length ?? 0
      drop++
    }
    this.#cache.splice(0, drop)
  }
}

/** Copies the times, because a reference to the entry would keep its record in memory. */
function timesOf({ timestampMs, clusterTimeMs }: EntryTimes): EntryTimes {
  return { timestampMs, clusterTimeMs }
}
