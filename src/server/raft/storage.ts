// Decides when a leader gives up leadership because of its disk. A slow disk is not a failed disk: if all disks are
// slow, the cluster continues at their speed. So leadership goes only to a voter with a faster disk, or to one with
// free space when this disk is full.

import type { NodeId } from './entry.ts'
import type { Leading } from './role.ts'
import type { RaftState } from './state.ts'
import { handleTransferLeadership, mostAdvanced } from './transfer.ts'

/**
 * An election waits for this many writes in sequence: the candidate's vote, then whatever the voter's disk is busy
 * with, then the voter's vote.
 */
export const writesOfElection = 3

export function transferIfDiskIsWorse(s: RaftState, role: Leading): void {
  if (role.transfer !== null) return
  const faster = voterWithFasterDisk(s, role)
  if (faster !== null) {
    handleTransferLeadership(s, role, faster, `the disk of ${faster} is faster`)
    return
  }
  const roomier = s.storage.isFull ? mostAdvanced(s, role, ({ hasRoom }) => hasRoom) : null
  if (roomier !== null) handleTransferLeadership(s, role, roomier, 'the disk of this node is full')
}

/**
 * A voter that has saved entries which this node was given at the same time, but has not saved yet. The entries must be
 * committed: if no majority held them, no other node could be elected. An election on the voter's disk must take less
 * time than this disk has already taken.
 */
function voterWithFasterDisk(s: RaftState, role: Leading): NodeId | null {
  const waitedMs = storageWaitMs(s, s.nowMs)
  const { durableIndex } = s.log
  if (waitedMs < s.options.electionTimeoutMinMs / 2 || s.commitIndex <= durableIndex) return null
  return mostAdvanced(
    s,
    role,
    ({ matchIndex, appendMs }) => matchIndex > durableIndex && appendMs * writesOfElection <= waitedMs,
  )
}

/** How long a save has been in progress without the disk completing any. 0 when no save is in progress. */
export function storageWaitMs({ storage: { waitingSinceMs } }: RaftState, nowMs: number): number {
  return waitingSinceMs === null ? 0 : nowMs - waitingSinceMs
}
