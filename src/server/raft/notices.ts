// A notice is an empty AppendEntries that tells a follower of a commit, or lets it commit early (early-commit.ts).
// Without it, the follower would wait for the next entries or the next heartbeat.

import { maxCommitIndex } from './early-commit.ts'
import type { Progress } from './progress.ts'
import { needsSnapshot, sendEntries } from './replication.ts'
import type { Leading } from './role.ts'
import { isMajorityWith, type RaftState } from './state.ts'

/**
 * Sends the notices that are due, also while entries are in flight. A patient follower waits only for `awaitsCommitOf`.
 * It learns of other commits with `all`, at a tick. Under load, the next entries have already told it by then.
 */
export function announceCommit(s: RaftState, role: Leading, followers: 'all' | 'waiting'): void {
  for (const [to, progress] of role.progress) {
    if (progress.state !== 'replicate' || needsSnapshot(s, progress)) continue
    const wantsAll = !progress.isPatient || (followers === 'all' && progress.idle)
    // A follower can commit only the entries that it was sent.
    const wantedIndex = Math.min(wantsAll ? s.log.lastIndex : progress.awaitsCommitOf, progress.nextIndex - 1)
    if (progress.sentCommitIndex >= Math.min(wantedIndex, maxCommitIndex(s, role))) continue
    const hasNews =
      role.toldIndex > 0 && isMajorityWith(s, to)
        ? lacksEither(progress, Math.min(wantedIndex, s.commitIndex), Math.min(wantedIndex, role.toldIndex))
        : progress.sentCommitIndex < s.commitIndex
    if (hasNews) sendEntries(s, role, to, progress, 'notice')
  }
}

/**
 * A follower that was told of an entry commits it as soon as it has saved it. So it needs the leader's commit index
 * only if its disk is slower than that of the other follower.
 */
function lacksEither(progress: Progress, commitIndex: number, toldIndex: number): boolean {
  const { sentCommitIndex, sentToldIndex, matchIndex } = progress
  const committedThere = Math.max(sentCommitIndex, Math.min(sentToldIndex, matchIndex))
  return committedThere < commitIndex || Math.max(sentCommitIndex, sentToldIndex) < toldIndex
}
