// The follower's half of InstallSnapshot (§7). The snapshot has arrived and was verified. This file decides whether it
// replaces the log.

import { followSender, success } from './append-entries.ts'
import type { InstallSnapshot } from './messages.ts'
import type { SnapshotMetadata } from './snapshot.ts'
import type { RaftState } from './state.ts'

/**
 * Handles a complete snapshot from the leader. The caller has already checked that the message has the current term.
 */
export function handleInstallSnapshot(s: RaftState, message: InstallSnapshot): void {
  followSender(s, message)
  const { snapshot, from } = message
  adoptSnapshot(s, snapshot)
  // The response waits for the save of the snapshot, or of the entries that made the snapshot unnecessary. It has round
  // 0, so the leader does not count it as the answer to a heartbeat.
  s.outbox.sendAfterSave.push(success(s, from, 0, s.commitIndex, 0))
}

/** Raises the commit index to a received snapshot, which replaces the log unless the log holds its last entry. */
export function adoptSnapshot(s: RaftState, snapshot: SnapshotMetadata): void {
  const { lastIncluded } = snapshot
  if (lastIncluded.index > s.commitIndex) {
    // A log that contains the snapshot's last entry also contains everything before it (§5.3), and may contain later
    // entries that this node has acknowledged. So the log stays, and the snapshot is not installed.
    if (!s.log.matches(lastIncluded)) {
      s.log.reset(snapshot, s.commitIndex)
      s.snapshot = snapshot
      s.outbox.install = snapshot
    }
    s.commitIndex = lastIncluded.index
  }
}
