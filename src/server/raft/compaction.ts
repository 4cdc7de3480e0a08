// Removes entries from the log (§7) when a snapshot holds them and no follower is about to need them.

import { smallestOf } from '../../common/lists.ts'
import { assert } from './assert.ts'
import { isSilent } from './replication.ts'
import type { SnapshotMetadata } from './snapshot.ts'
import type { RaftState } from './state.ts'
import type { Input } from './work.ts'

type Tick = Extract<Input, { type: 'tick' }>

/**
 * The log keeps at most this many entries for a member that is catching up. It does not depend on MAX_LOG_ENTRIES: with
 * a low value there, the member would need a snapshot again and again.
 */
export const maxKeptEntries = 1_000_000

/** This node has taken a snapshot of its own state. */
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
 * Drops log entries that the snapshot covers, but keeps those from `neededFrom` on. It runs at every tick, because
 * followers may no longer need old entries.
 */
export function compact(s: RaftState, { neededFrom, erasureIndex = 0, excessThrough = 0 }: Tick): void {
  if (s.snapshot === null) return
  const { maxLogEntries } = s.options
  const erased = erasureIndex <= s.snapshot.lastIncluded.index ? erasureIndex : 0
  // Cap `excessThrough` at the snapshot that Raft knows, because the storage may already have a newer snapshot.
  const excess = Math.min(excessThrough, s.snapshot.lastIncluded.index)
  const through = Math.min(
    // Some entries before the snapshot stay for slow followers. On a full disk, such followers have to take the
    // snapshot itself.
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
 * Last indexes of the followers that have received a snapshot, and now get the entries after it. Without these entries,
 * a follower whose transfer took long would need the next snapshot immediately.
 */
function recoveringFollowers(s: RaftState): number[] {
  if (s.role.name !== 'leader' || s.storage.isFull) return []
  const oldest = Math.max(s.log.base.index, s.commitIndex - maxKeptEntries)
  return [...s.role.progress.values()]
    .filter((progress) => progress.isRecovering && progress.hasRoom && !isSilent(s, progress))
    .map((progress) => progress.matchIndex)
    .filter((index) => index >= oldest)
}
