// A notice is an empty AppendEntries that tells a follower of a commit. Without it, the follower would learn of the
// commit only with the next entries or the next heartbeat.

import { needsSnapshot, sendEntries } from './replication.ts'
import type { Leader } from './role.ts'
import type { RaftState } from './state.ts'

/**
 * Sends the notices that are due, also while entries are in flight. A patient follower waits only for `awaitsCommitOf`.
 * It learns of other commits with `all`, at a tick. Under load, the next entries have already told it by then.
 */
export function announceCommit(s: RaftState, role: Leader, followers: 'all' | 'waiting'): void {
  for (const [to, progress] of role.progress) {
    if (progress.state !== 'replicate' || needsSnapshot(s, progress)) continue
    const wantsAll = !progress.isPatient || (followers === 'all' && progress.idle)
    // A follower can commit only the entries that it was sent.
    const wantedIndex = Math.min(wantsAll ? s.log.lastIndex : progress.awaitsCommitOf, progress.nextIndex - 1)
    if (progress.sentCommitIndex < Math.min(wantedIndex, s.commitIndex)) sendEntries(s, role, to, progress, [])
  }
}
