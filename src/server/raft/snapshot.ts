// What the algorithm knows about a snapshot: its last entry, and the configuration and times that a compacted log no
// longer holds. Other parts of the node handle the state itself.

import type { IndexedConfiguration } from './configuration.ts'
import type { EntryId, EntryTimes } from './entry.ts'
import { type History, historyOfEntry } from './history.ts'

/**
 * §7. The times are at least those of the last included entry, so times never go back in a log that begins after the
 * snapshot. The timestamp is exactly that entry's, except before release 0.10 or cluster version 6.
 */
export interface SnapshotMetadata extends EntryTimes {
  /** The last entry whose effect the state holds; the paper's lastIncludedIndex and lastIncludedTerm. */
  readonly lastIncluded: EntryId
  /** The configuration in force at that entry. */
  readonly configuration: IndexedConfiguration
  /** The history through that entry. Absent in the first snapshot of a cluster, and before release 0.7. */
  readonly history?: History
}

export function historyOfSnapshot({ history, lastIncluded }: SnapshotMetadata): History {
  return history ?? historyOfEntry(lastIncluded)
}
