// LEADER_PRIORITY says where the leader should be. node/application/preferred-leader.ts acts on it.

export const defaultPriority = 1

/** A member reports only a priority other than the default. */
export function leaderPriorityOf({ leaderPriority }: { readonly leaderPriority?: number }): number {
  return leaderPriority ?? defaultPriority
}
