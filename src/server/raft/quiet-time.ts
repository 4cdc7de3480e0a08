// Quiet time is the cluster time since the last entry. Each node measures it, so that a new leader does not discard it.
// Invariant: it is never too long, because it lasts from after the entry until its leader was last heard.

import type { RaftState } from './state.ts'

/** Call this when the leader of the current term is known to lead. */
export function extendQuietTime(s: RaftState): void {
  const { quiet, log, currentTerm, nowMs } = s
  if (quiet.index !== log.lastIndex || quiet.term !== currentTerm) {
    // The leader may replace an entry of an earlier term by one that it has not made yet.
    if (log.lastEntry.term !== currentTerm) return
    quiet.index = log.lastIndex
    quiet.term = currentTerm
    quiet.sinceMs = nowMs
  }
  quiet.untilMs = nowMs
}

export function quietTimeMs({ quiet, log: { lastEntry } }: RaftState): number {
  const isAfterLast = quiet.index === lastEntry.index && quiet.term === lastEntry.term
  return isAfterLast ? Math.floor(quiet.untilMs - quiet.sinceMs) : 0
}
