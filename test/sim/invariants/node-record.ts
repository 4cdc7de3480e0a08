// What the invariants know about one member, across all its processes: the log and hard state that its core asked to
// save, and the part that its disk has synced. A log is stored as the list of its entries' terms, because term and
// index identify an entry. Entries that a snapshot has replaced stay in the list, because the node still holds their
// effects.

import type { Entry, EntryId, NodeId } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { HardState, Recovered, Save } from '../../../src/server/raft/work.ts'
import { isErasure } from '../../../src/server/storage/log/record.ts'

/** Terms by index; index 0 is before the first entry. */
export type Terms = number[]

/** The terms of the committed log through a snapshot. */
export type CommittedTerms = (snapshot: SnapshotMetadata | null) => Terms

const nowhere: EntryId = { term: 0, index: 0 }

export class NodeRecord {
  readonly id: NodeId
  issued: Terms = [0]
  durable: Terms = [0]
  issuedHardState: HardState = { currentTerm: 0, votedFor: null }
  durableHardState: HardState = { currentTerm: 0, votedFor: null }
  /** The log of a member before it lost data. Other nodes may still rely on it. Null: the member has lost nothing. */
  promised: Terms | null = null
  /** The newest snapshot that is durable on its disk, taken here or received. */
  snapshot: EntryId = nowhere
  /** The last entry that its disk was allowed to forget. */
  compactedThrough = 0
  /** Commit index of the current process. */
  commitIndex = 0
  lastSaveId = 0
  /** Term of the last message that the node sent as a leader. */
  leads = 0
  readonly #committedTerms: CommittedTerms
  readonly #inProgress: Save[] = []

  constructor(id: NodeId, committedTerms: CommittedTerms) {
    this.id = id
    this.#committedTerms = committedTerms
  }

  get lastIndex(): number {
    return this.issued.length - 1
  }

  /** Whether the node still leads this term. In a later term, another leader may have replaced the end of its log. */
  isLeading(term: number): boolean {
    return this.leads === term && this.issuedHardState.currentTerm === term
  }

  issue(save: Save): void {
    this.lastSaveId = save.id
    if (save.hardState !== null) this.issuedHardState = save.hardState
    this.issued = this.#after(this.issued, save)
    this.#inProgress.push(save)
  }

  /** Returns false when saves end out of order. */
  saved(save: Save): boolean {
    if (this.#inProgress.shift() !== save) return false
    if (save.hardState !== null) this.durableHardState = save.hardState
    this.durable = this.#after(this.durable, save)
    if (save.snapshot !== null) {
      this.snapshotIsDurable(save.snapshot.lastIncluded)
      this.compactedThrough = Math.max(this.compactedThrough, save.snapshot.lastIncluded.index)
    }
    return true
  }

  snapshotIsDurable(lastIncluded: EntryId): void {
    if (lastIncluded.index > this.snapshot.index) this.snapshot = lastIncluded
  }

  /** Whether no save after this one touches the entry at this index. */
  isSettledAfter(saveId: number, index: number): boolean {
    return this.#inProgress.every(
      (save) =>
        save.id <= saveId || (save.snapshot === null && (save.entries[0]?.index ?? Number.POSITIVE_INFINITY) > index),
    )
  }

  /** Whether a new process has found a log without the last durable entry. */
  lacksEnd(recovered: Recovered): boolean {
    const index = this.durable.length - 1
    return index > recovered.base.index && termsOf(recovered, [])[index] !== this.durable[index]
  }

  /** Accepts whatever the node finds at its start, because its disk was emptied or set back. */
  becameAnother(recovered: Recovered): void {
    const found = termsOf(recovered, this.#committedTerms(recovered.snapshot))
    this.snapshot = recovered.snapshot?.lastIncluded ?? nowhere
    this.compactedThrough = recovered.base.index
    this.#begin(recovered, found)
  }

  /** Compares what a new process found on the disk with what was durable. Returns the problem, or null. */
  restarted(recovered: Recovered): string | null {
    const hardStates = [this.durableHardState, ...this.#inProgress.map((save) => save.hardState)]
    const { currentTerm, votedFor } = recovered.hardState
    const isKnown = hardStates.some((known) => known?.currentTerm === currentTerm && known.votedFor === votedFor)
    if (!isKnown) {
      const { durableHardState: mine } = this
      return `it found term ${currentTerm} with a vote for ${votedFor}; term ${mine.currentTerm} with a vote for ${mine.votedFor} was durable`
    }
    const snapshot = recovered.snapshot?.lastIncluded ?? nowhere
    if (snapshot.index < this.snapshot.index) {
      return `it found a snapshot through ${snapshot.index}; one through ${this.snapshot.index} was durable`
    }
    const { base } = recovered
    if (base.index > snapshot.index)
      return `it found a log that begins after ${base.index}, and a snapshot through ${snapshot.index}`
    const behindSnapshot = this.#committedTerms(recovered.snapshot)
    if (behindSnapshot.length <= snapshot.index || behindSnapshot[snapshot.index] !== snapshot.term)
      return `it found a snapshot through ${snapshot.index}/t${snapshot.term}, which is not committed`
    const found = termsOf(recovered, behindSnapshot)
    let expected = [...this.durable]
    for (let at = 0; ; at++) {
      // A snapshot may be ahead of the log that it was taken from, or that it is about to replace.
      if (expected[snapshot.index] !== snapshot.term) expected = [...behindSnapshot]
      if (isEqualFrom(base.index, found, expected)) break
      const next = this.#inProgress[at]
      if (next === undefined) {
        return `it found entries through ${describeEnd(found)}, after ${base.index}; those through ${describeEnd(this.durable)} were durable`
      }
      expected = this.#after(expected, next)
      // An erasure begins a new segment, so a crash may end its save right before it.
      const erasure = next.entries.find((entry) => entry.index === found.length && isErasure(entry))
      if (erasure && isEqualFrom(base.index, found, expected.slice(0, erasure.index))) {
        expected = expected.slice(0, erasure.index)
        break
      }
    }
    // A log that begins right after its snapshot was replaced by it, not compacted.
    const isNew = base.index === snapshot.index
    if (base.index > this.compactedThrough && !isNew) {
      return `it found a log that begins after ${base.index}; only entries through ${this.compactedThrough} were compacted`
    }
    this.snapshot = snapshot
    this.compactedThrough = Math.max(this.compactedThrough, base.index)
    this.#begin(recovered, expected)
    return null
  }

  #begin(recovered: Recovered, terms: Terms): void {
    this.issued = terms
    this.durable = [...terms]
    this.issuedHardState = recovered.hardState
    this.durableHardState = recovered.hardState
    this.commitIndex = this.snapshot.index
    this.lastSaveId = 0
    this.leads = 0
    this.#inProgress.length = 0
  }

  /** The log as it is after a save. */
  #after(terms: Terms, { snapshot, entries }: Save): Terms {
    const result = snapshot === null ? terms : this.#committedTerms(snapshot)
    put(result, entries)
    return result
  }
}

function put(terms: Terms, entries: readonly Entry[]): void {
  const first = entries[0]
  if (first === undefined) return
  terms.length = Math.min(terms.length, first.index)
  for (const entry of entries) terms.push(entry.term)
}

/** `before` holds at least the terms through the base of the log. */
function termsOf(recovered: Recovered, before: Terms): Terms {
  const terms: Terms = new Array<number>(recovered.lastIndex + 1).fill(0)
  const { base } = recovered
  for (let index = 0; index < base.index; index++) terms[index] = before[index] ?? 0
  terms[base.index] = base.term
  recovered.termRuns.forEach((run, at) => {
    terms.fill(run.term, run.from, recovered.termRuns[at + 1]?.from ?? recovered.lastIndex + 1)
  })
  return terms
}

function isEqualFrom(from: number, a: Terms, b: Terms): boolean {
  if (a.length !== b.length) return false
  for (let index = from; index < a.length; index++) if (a[index] !== b[index]) return false
  return true
}

function describeEnd(terms: Terms): string {
  return `${terms.length - 1}/t${terms.at(-1)}`
}
