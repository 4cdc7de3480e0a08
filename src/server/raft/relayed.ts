// A member that does not vote gets the log from a follower (node/standby/fetcher.ts, node/standby/relay.ts). Only
// committed entries travel this way. They are the same on every node, so the sender does not matter, and nothing is
// acknowledged.

import { adoptSnapshot } from './install-snapshot.ts'
import type { CommittedEntries, InstallSnapshot } from './messages.ts'
import { becomeFollower, isSelfVoter, type RaftOptions, type RaftState } from './state.ts'

/** A relay answers within the shortest election timeout, and a change to another relay takes some more time. */
function relayTimeoutMs({ electionTimeoutMaxMs }: Pick<RaftOptions, 'electionTimeoutMaxMs'>): number {
  return 3 * electionTimeoutMaxMs
}

/** The message has the current term, because the term rule has already run. */
export function handleCommittedEntries(s: RaftState, { prev, entries, leader }: CommittedEntries): void {
  if (!mayTakeRelayed(s)) return
  const { commitIndex } = s
  if (prev.index <= commitIndex || s.log.matches(prev)) {
    const firstNew = entries.findIndex((entry) => entry.index > commitIndex && !s.log.matches(entry))
    if (firstNew >= 0) s.log.append(entries.slice(firstNew))
    s.commitIndex = Math.max(commitIndex, prev.index + entries.length)
  }
  // A voter trusts only the leader itself. Otherwise it would not replace a leader that it cannot hear.
  if (leader === null || leader === s.options.id || isSelfVoter(s)) return
  if (s.role.name !== 'follower' || s.role.leader !== leader) {
    becomeFollower(s, s.currentTerm, leader, `${leader} leads the term`)
    // This node has not heard the leader itself, so it refuses no vote because of it.
    if (s.role.name === 'follower') s.role.lastLeaderContactMs = Number.NEGATIVE_INFINITY
  }
  if (s.role.name === 'follower') s.role.electionDeadlineMs = s.nowMs + relayTimeoutMs(s.options)
}

export function handleRelayedSnapshot(s: RaftState, { snapshot }: InstallSnapshot): void {
  if (mayTakeRelayed(s)) adoptSnapshot(s, snapshot)
}

/** A candidate has named its last entry to the voters, and a leader never changes its log. */
function mayTakeRelayed({ role }: RaftState): boolean {
  return role.name === 'follower' || role.name === 'precandidate'
}
