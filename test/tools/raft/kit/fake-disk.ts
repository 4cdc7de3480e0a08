// A disk whose saves become durable in order, when the test says so. A crash loses the pending saves, but may leave a
// part of the oldest one: first its hard state, then its snapshot beside the old log, then the new log with some of its
// entries.

import type { IndexedConfiguration } from '../../../../src/server/raft/configuration.ts'
import { decodeConfiguration } from '../../../../src/server/raft/configuration.ts'
import type { Entry, EntryId } from '../../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../../src/server/raft/snapshot.ts'
import type { HardState, Recovered, Save } from '../../../../src/server/raft/work.ts'

const beginning: EntryId = { term: 0, index: 0 }

export class FakeDisk {
  hardState: HardState
  /** Entries after the base. */
  entries: readonly Entry[]
  readonly pending: Save[] = []
  /** The newest snapshot, and the one before it. */
  snapshots: readonly SnapshotMetadata[]
  #base: EntryId
  readonly #founding: IndexedConfiguration

  constructor(
    hardState: HardState,
    entries: readonly Entry[],
    founding: IndexedConfiguration,
    snapshot: SnapshotMetadata | null = null,
  ) {
    this.hardState = hardState
    this.entries = entries
    this.#founding = founding
    this.snapshots = snapshot === null ? [] : [snapshot]
    this.#base = snapshot?.lastIncluded ?? beginning
  }

  get snapshot(): SnapshotMetadata | null {
    return this.snapshots[0] ?? null
  }

  get base(): EntryId {
    return this.#base
  }

  get lastIndex(): number {
    return this.#base.index + this.entries.length
  }

  /** The last entry that a restart would find. */
  get lastEntry(): EntryId {
    const { snapshot } = this
    if (snapshot !== null && !this.#isInLog(snapshot)) return snapshot.lastIncluded
    return { index: this.lastIndex, term: this.entries.at(-1)?.term ?? this.#base.term }
  }

  /** The configurations that a restart would find, oldest first. */
  get configurations(): readonly [IndexedConfiguration, ...IndexedConfiguration[]] {
    const first = this.snapshot?.configuration ?? this.#founding
    if (this.snapshot !== null && !this.#isInLog(this.snapshot)) return [first]
    const inLog = this.entries
      .filter((entry) => entry.kind === 'configuration' && entry.index > first.index)
      .map((entry) => ({ index: entry.index, configuration: decodeConfiguration(entry.payload) }))
    return [first, ...inLog]
  }

  /** Returns null when the log does not hold the entry. */
  termAt(index: number): number | null {
    if (index === this.#base.index) return this.#base.term
    return this.entries[index - this.#base.index - 1]?.term ?? null
  }

  /**
   * Whether the entry would survive a crash right now, in the log or in a snapshot. Snapshots hold only committed
   * entries.
   */
  holds({ term, index }: EntryId): boolean {
    return this.termAt(index) === term || index <= (this.snapshot?.lastIncluded.index ?? 0)
  }

  /** Makes the oldest save durable and returns its number; null when no save is pending. */
  completeOldest(): number | null {
    const save = this.pending.shift()
    if (save === undefined) return null
    if (save.hardState !== null) this.hardState = save.hardState
    if (save.snapshot !== null) {
      this.takeSnapshot(save.snapshot)
      this.#resetLog(save.snapshot.lastIncluded)
    }
    this.#append(save.entries)
    return save.id
  }

  /** `torn`, in [0, 1), is the part of the oldest pending save that reached the disk. */
  crash(torn: number): void {
    const save = this.pending[0]
    if (save !== undefined && torn > 0) this.#tear(save, torn)
    this.pending.length = 0
  }

  /** A snapshot that is older than the newest one changes nothing. */
  takeSnapshot(snapshot: SnapshotMetadata): void {
    const [newest] = this.snapshots
    if (newest !== undefined && newest.lastIncluded.index >= snapshot.lastIncluded.index) return
    this.snapshots = [snapshot, ...this.snapshots.slice(0, 1)]
  }

  compact(through: EntryId): void {
    if (through.index <= this.#base.index) return
    const { index } = through
    if (index > (this.snapshot?.lastIncluded.index ?? 0)) throw new Error(`Compacted to ${index}, past the snapshot`)
    if (this.termAt(index) !== through.term) throw new Error(`Compacted to ${through.term}/${index}, which is not here`)
    this.entries = this.entries.slice(index - this.#base.index)
    this.#base = through
  }

  read(from: number, through: number, maxBytes: number): readonly Entry[] {
    const entries: Entry[] = []
    let bytes = 0
    const first = from - this.#base.index - 1
    if (first < 0) return []
    for (const entry of this.entries.slice(first, through - this.#base.index)) {
      bytes += entry.record.length
      if (entries.length > 0 && bytes > maxBytes) break
      entries.push(entry)
    }
    return entries
  }

  /** What a node finds when it starts. A log that lacks the snapshot's last entry is replaced by the snapshot. */
  recovered(): Recovered {
    const { snapshot } = this
    if (snapshot !== null && !this.#isInLog(snapshot)) this.#resetLog(snapshot.lastIncluded)
    const termRuns: { from: number; term: number }[] = []
    for (const { term, index } of this.entries) {
      if (termRuns.at(-1)?.term !== term) termRuns.push({ from: index, term })
    }
    const last = this.entries.at(-1)
    return {
      hardState: this.hardState,
      snapshot,
      base: this.#base,
      termRuns,
      lastIndex: this.lastIndex,
      lastTimes: {
        timestampMs: Math.max(last?.timestampMs ?? 0, snapshot?.timestampMs ?? 0),
        clusterTimeMs: Math.max(last?.clusterTimeMs ?? 0, snapshot?.clusterTimeMs ?? 0),
      },
      configurations: this.configurations,
    }
  }

  #isInLog({ lastIncluded }: SnapshotMetadata): boolean {
    return this.termAt(lastIncluded.index) === lastIncluded.term
  }

  #tear(save: Save, torn: number): void {
    if (save.hardState !== null) this.hardState = save.hardState
    const { snapshot, entries } = save
    if (snapshot === null) {
      this.#append(entries.slice(0, Math.floor(torn * entries.length)))
      return
    }
    // Steps after the hard state: the snapshot, the empty log after it, then each entry.
    const done = Math.floor(torn * (entries.length + 3))
    if (done >= 1) this.takeSnapshot(snapshot)
    if (done >= 2) this.#resetLog(snapshot.lastIncluded)
    if (done >= 3) this.#append(entries.slice(0, done - 2))
  }

  #resetLog(base: EntryId): void {
    this.#base = base
    this.entries = []
  }

  #append(entries: readonly Entry[]): void {
    const first = entries[0]
    if (first === undefined) return
    if (first.index > this.lastIndex + 1 || first.index <= this.#base.index) {
      throw new Error(`A save begins at ${first.index}, the disk holds ${this.#base.index} to ${this.lastIndex}`)
    }
    this.entries = [...this.entries.slice(0, first.index - this.#base.index - 1), ...entries]
  }
}
