// The reasons that the status and the diagnosis of a queue give for a waiting job.

/**
 * Why a job waits. `group-failing`: an earlier job of its group has failed an attempt. `group-order`: that job runs, or
 * is not due. `attempt-stopping`: an attempt that was cancelled or has timed out still keeps the place. `lost-twice`:
 * the job was lost twice, and every session with a free slot runs another such job. `unique-key`: the holder of its key
 * has not ended. `workers-busy`: workers ask for their jobs, and none asks now. `timed-pause`: see `pauseFor`.
 * `no-room`: the store is full, so the job is held, or its place has an attempt that waits for room.
 * `unhandled-failures`: the reserve is used up, and the jobs of `onFailure` or `onUnread` must be taken first.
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
