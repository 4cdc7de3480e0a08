// The limits of a state machine, which the library enforces and the node warns of. Most of them decide whether a
// command throws, so they must stay the same in every release.

export const machineLimits = {
  /** Queues that have an outbox. */
  queues: 1000,
  outboxJobs: 100_000,
  outboxBytes: 64 * 1024 * 1024,
  /** The state in a snapshot. */
  stateBytes: 500_000_000,
  /**
   * Entries of one Map or Set. V8 refuses a new entry somewhere between 2 ** 23 and 2 ** 24 entries, depending on
   * earlier deletions. In a commit, that would stop the instance.
   */
  entries: 8_000_000,
} as const

/** The fullest outbox and the largest collection count. The state is measured when a snapshot is taken. */
export type MachineUsage = Readonly<Record<keyof typeof machineLimits, number>>
