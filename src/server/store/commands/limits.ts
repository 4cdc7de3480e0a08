// The limits of the store. They decide what `apply` does, so changing one needs a new cluster version.

import { maxChanges } from '../../../common/transaction-limits.ts'

export const limits = {
  /** Conditions, and changes, of one transaction. */
  changes: maxChanges,
  transactionsPerEntry: 1000,
  /** Keys, locks and jobs that one entry expires, frees or assigns. The leader appends another entry for the rest. */
  itemsPerEntry: 1000,
  sessions: 20_000,
  /** Holders of locks, and those that wait. */
  claims: 200_000,
  queues: 1000,
  schedules: 10_000,
  slots: 10_000,
  rate: 100_000,
  /** Attempts, priorities, and other numbers of jobs. */
  count: 10_000_000,
  nameLength: 200,
  errorLength: 2000,
  backupFailureLength: 300,
  stackLength: 8000,
  /** The meta of one job. Every attempt receives all of it. */
  metaBytes: 16 * 1024 * 1024,
  metaEntries: 100_000,
  /** Entries that one change sets or deletes. */
  patchEntries: 2000,
  /** Children of one step. */
  children: 100_000,
  /** The number of an outcome of a workflow. */
  outcomeNumber: 1_000_000_000,
  durationMs: 10 * 366 * 24 * 60 * 60 * 1000,
  /** The end of the year 9999. */
  unixMs: 253_402_300_799_999,
} as const

/**
 * From `since.budgetedBytes` on, a change of a job takes one more item of the budget for each this many bytes of work.
 * For example, an entry starts 1,000 small jobs, or four of a megabyte. Another value needs a new cluster version.
 */
export const bytesPerItem = 4096
