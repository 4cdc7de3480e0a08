// SNAPSHOT_THRESHOLD and MAX_LOG_ENTRIES count entries, so large entries would fill the disk. Both therefore also limit
// the bytes of the log. Both limits grow with the snapshot, so that a large store is not written or sent too often.

import type { NodeOptions } from '../shared/core.ts'

type Options = Pick<NodeOptions, 'raft' | 'snapshots' | 'storage'>

const defaultEntryBytes = 8 * 1024

/** Returns how many bytes of new entries trigger a snapshot: at least twice the newest snapshot's size. */
export function thresholdBytes({ snapshots, storage }: Options): number {
  const { threshold, entryBytes = defaultEntryBytes } = snapshots
  return 2 * Math.max(threshold * entryBytes, storage.newestSnapshot?.sizeBytes ?? 0)
}

/**
 * Returns the index through which the log must be compacted to meet its byte limit, or 0. The limit is at least the
 * snapshot's size, because a follower that lacks fewer bytes catches up faster from the log.
 */
export function excessThrough({ raft, snapshots, storage }: Options): number {
  const snapshot = storage.newestSnapshot
  if (snapshot === null) return 0
  const keptBytes = Math.max(raft.maxLogEntries * (snapshots.entryBytes ?? defaultEntryBytes), snapshot.sizeBytes)
  return storage.lastBeyond(snapshot.lastIncluded.index, keptBytes)
}

/** Returns the index through which the log should be compacted to meet its limits on entries and bytes. */
export function compactionTarget(options: Options): number {
  const snapshotIndex = options.storage.newestSnapshot?.lastIncluded.index ?? 0
  return Math.max(snapshotIndex - options.raft.maxLogEntries, excessThrough(options))
}
