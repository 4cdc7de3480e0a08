// The reasons that the status and the diagnosis of a queue give for a waiting job.

/**
 * Why a job waits.
 * - `group-failing`: an earlier job of its group has failed an attempt.
 * - `group-order`: an earlier job of its group runs, or is not due.
 * - `attempt-stopping`: a cancelled, lost or timed-out attempt may still run, and blocks the job until it has stopped.
 * - `lost-twice`: the job has lost its worker twice, and every session with a free slot runs another such job.
 * - `unique-key`: another job with the same unique key has not ended.
 * - `workers-busy`: the workers fetch their jobs themselves, and no worker asks for a job now.
 * - `timed-pause`: the queue is paused for a set time. See `pauseFor`.
 * - `no-room`: the store is full, so the job may not start, or is blocked by an attempt that waits for room.
 * - `unhandled-failures`: the store's extra room is used up, so `onFailure` or `onUnread` jobs must be taken first.
 *
 * `group-rate`, `fair-turns` and `being-deleted` never make a queue stuck.
 */
export const waitReasons = [
  'paused',
  'no-workers',
  'workers-silent',
  'group-failing',
  'group-order',
  'attempt-stopping',
  'concurrency',
  'slots-busy',
  'lost-twice',
  'rate-limit',
  'group-concurrency',
  'group-rate',
  'fair-turns',
  'unique-key',
  'being-deleted',
  'workers-busy',
  'timed-pause',
  'no-room',
  'unhandled-failures',
] as const
export type WaitReason = (typeof waitReasons)[number]
