// Removes entries from the log (§7) when a snapshot holds them and no follower is about to need them.

import { smallestOf } from '../../common/lists.ts'
import { assert } from './assert.ts'
import { isSilent } from './replication.ts'
import type { SnapshotMetadata } from './snapshot.ts'
import type { RaftState } from './state.ts'
import type { Input } from './work.ts'

type Tick = Extract<Input, { type: 'tick' }>

/**
 * The log keeps at most this many entries for a member that is catching up. This limit does not depend on
 * MAX_LOG_ENTRIES, because with a low setting the member would need a snapshot again and again.
 */
export const maxKeptEntries = 1_000_000

/** Records a snapshot that this node has taken of its own state, so that the log can be compacted up to it. */
export function handleSnapshotTaken(s: RaftState, snapshot: SnapshotMetadata): void {
  const { index, term } = snapshot.lastIncluded
  // The leader may have sent a later snapshot meanwhile.
  if (s.snapshot !== null && s.snapshot.lastIncluded.index >= index) return
  assert(
    index <= s.commitIndex,
    () => `A snapshot through ${index} was taken, but the log is committed only through ${s.commitIndex}`,
  )
  assert(s.log.termAt(index) === term, () => `A snapshot through ${index} of term ${term} does not match this log`)
  s.snapshot = snapshot
}

/**
 * Drops log entries that the snapshot covers, but keeps the entries from `neededFrom` on. Every tick calls this,
 * because followers may no longer need old entries.
 */
export function compact(s: RaftState, { neededFrom, erasureIndex = 0, excessThrough = 0 }: Tick): void {
  if (s.snapshot === null) return
  const { maxLogEntries } = s.options
  const erased = erasureIndex <= s.snapshot.lastIncluded.index ? erasureIndex : 0
  // The byte limit may drop entries only up to the snapshot that Raft knows. The storage may already have a newer one.
  const excess = Math.min(excessThrough, s.snapshot.lastIncluded.index)
  const through = Math.min(
    // Keep `maxLogEntries` entries before the snapshot for slow followers. If this node's disk is full, keep none, and
    // send such followers the snapshot.
    Math.max(s.snapshot.lastIncluded.index - (s.storage.isFull ? 0 : maxLogEntries), erased, excess),
    s.log.durableIndex,
    neededFrom - 1,
    smallestOf(snapshotsInTransfer(s)),
    smallestOf(recoveringFollowers(s)),
  )
  if (through <= s.log.base.index) return
  s.log.compactTo(through)
  s.outbox.compactThrough = s.log.base
}

/**
 * Last indexes of the snapshots that followers are receiving. These followers need the log after them. A follower with
 * a full disk may never finish, so it does not hold back compaction.
 */
function snapshotsInTransfer(s: RaftState): number[] {
  if (s.role.name !== 'leader') return []
  return [...s.role.progress.values()]
    .filter((progress) => progress.state === 'snapshot' && progress.hasRoom)
    .map((progress) => progress.nextIndex - 1)
}

/**
 * Returns the `matchIndex` of each follower that is catching up after a snapshot. The log must keep the later entries.
 * Otherwise a follower whose transfer took long would need the next snapshot immediately.
 */
function recoveringFollowers(s: RaftState): number[] {
  if (s.role.name !== 'leader' || s.storage.isFull) return []
  const oldest = Math.max(s.log.base.index, s.commitIndex - maxKeptEntries)
  return [...s.role.progress.values()]
    .filter((progress) => progress.isRecovering && progress.hasRoom && !isSilent(s, progress))
    .map((progress) => progress.matchIndex)
    .filter((index) => index >= oldest)
}
