// The reasons for which the store refuses a command.

/** Why a command or a transaction changed nothing. */
export type RefusalCode =
  | 'store-full'
  | 'session-ended'
  | 'too-many-sessions'
  | 'too-many-locks'
  | 'too-many-queues'
  | 'too-many-schedules'
  | 'lock-held'
  | 'key-not-found'
  | 'schedule-not-found'
  | 'job-not-found'
  | 'job-not-failed'
  | 'job-not-waiting'
  | 'job-running'
  | 'job-ended'
  | 'job-has-steps'
  | 'queue-full'
  | 'meta-too-large'
  | 'unread-loop'
  /** A job cannot be retried while another job has its unique key. */
  | 'unique-in-use'
  /** The given token does not belong to the job's running attempt, so the caller no longer owns the job. */
  | 'job-passed-on'
  /** The attempt has already ended with the same outcome, so this request is a repeat. */
  | 'job-finished'
  | 'job-ambiguous'
