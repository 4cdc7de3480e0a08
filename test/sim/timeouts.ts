// The timeouts of a history, as the checks need them.

import type { Profile } from './profile.ts'

/** The longest election timeout that any node may draw, in the time of the world. */
export function longestElectionTimeoutMs({ raft, pace, faults }: Profile): number {
  return (raft.electionTimeoutMaxMs / pace) * (faults.has('mixed-settings') ? 5 / 3 : 1)
}
