// The history of a log: its last terms, each with the id that its leader drew. Unlike the entries, it survives
// compaction. A history has no gaps, so it gives the term of every entry from its first index on.

import type { Entry, EntryId } from './entry.ts'
import type { TermRun } from './term-runs.ts'

export interface TermStart {
  readonly term: number
  /** The `sequence` of the term's no-op. 0 when the id is unknown, or when a release before 0.7 led the term. */
  readonly id: number
  /** First index that is known to have this term. Only the oldest term of a history may have begun earlier. */
  readonly from: number
}

/** Oldest term first. */
export type History = readonly TermStart[]

/** A history of this length takes up to 2.7 KB, and must fit into a greeting. */
export const maxHistoryTerms = 100

/** The id of the term that begins with this entry. */
export function termIdOf({ kind, sequence }: Entry): number {
  return kind === 'noop' ? sequence : 0
}

/** The terms that the snapshot lists, and then the later terms of the log. */
export function recoverHistory(ofSnapshot: History | undefined, base: EntryId, termRuns: readonly TermRun[]): History {
  const older = ofSnapshot ?? historyOfEntry(base)
  const newer = termRuns.filter(({ term }) => term > (older.at(-1)?.term ?? 0))
  return [...older, ...newer.map(({ term, id = 0, from }) => ({ term, id, from }))]
}

/** Leaves out the terms that end before this index. */
export function historyFrom(history: History, index: number): History {
  const first = history.findLastIndex(({ from }) => from <= index)
  return history.slice(Math.max(first, 0))
}

/** The history of a log of which only this entry is known. */
export function historyOfEntry({ term, index }: EntryId): History {
  return term === 0 ? [] : [{ term, id: 0, from: index }]
}
