// The cluster versions, and what each one brings. A cluster has the newest version that all its members support, and
// only then uses what that version brings. A released version never changes: new formats and rules need the next one.

import { largestOf, smallestOf } from './lists.ts'

export const since = {
  // Version 5, release 0.4.0.
  /** Commands, keys, and the cluster version itself. */
  commandsAndKeys: 5,

  // Version 6. Versions 6 to 8 lie between the releases 0.4.0 and 0.5.0.
  /** Transactions, and the tables that came with them: sessions, locks, queues and schedules. */
  tables: 6,
  /** A job has data, an id, a due time, a group and a priority. */
  jobs: 6,
  /** A client can number its idempotency keys. */
  numberedKeys: 6,
  /** The store keeps the timestamp of the last entry. */
  storeTimestamp: 6,
  /** The log sets the most bytes that the store may hold. */
  storeLimit: 6,

  // Version 7.
  /** The cluster chooses its voters. */
  managedVoters: 7,
  /** Members without a vote fetch the log from followers, which relay their reports. */
  fetching: 7,

  // Version 8.
  /** Transactions have a short form in the log. */
  shortTransactions: 8,
  /** Jobs have a short form in snapshots. */
  shortJobRows: 8,
  /** `retry-job` also ends a backoff. */
  retryInBackoff: 8,

  // Version 9, release 0.5.0.
  /** A job has a name, meta, settings of its own, and the time of its adding. */
  jobDetails: 9,
  /**
   * A transaction can test, take, change, snooze and block a job, get a queue's next job number, and publish an event.
   */
  jobTransactions: 9,
  /** A job's finish can change its meta, move it to the front or back, name a failed step, and delete jobs. */
  finishOptions: 9,
  /** A job can have a unique key, and an add can replace the job that has this key. */
  uniqueJobs: 9,
  /** A job can have children. */
  children: 9,
  /** A job can go to the front or the back of its queue. */
  places: 9,
  /** A queue can number its jobs, as BullMQ does. */
  numberedJobs: 9,
  /** The groups of a queue can take turns to start their jobs. */
  fairGroups: 9,
  /** A queue can limit its backlog, and the concurrency and the rate of each group. */
  queueLimits: 9,
  /** The pause of a queue can end automatically. */
  timedPauses: 9,
  /** A queue can be deleted. */
  deletingQueues: 9,
  /** A queue remembers a caller's job id after the job is gone, so retention limits can drop such jobs too. */
  keptIds: 9,
  /** The newest done jobs keep their data. */
  keptData: 9,
  /** A queue counts the failed jobs that it has dropped. */
  droppedFailures: 9,
  /** Snapshots have rows for children, stopping attempts, kept ids, kept data and groups. */
  laterJobRows: 9,
  /** A job loses no attempt for a fault of its worker, and a retry prefers another worker. */
  fairBlame: 9,
  /** The history of a job has the worker and the stack of each attempt. */
  attemptDetails: 9,
  /** A cancelled attempt keeps its concurrency slot while its handler stops. */
  stoppingAttempts: 9,
  /** Backoffs differ a little from job to job. */
  backoffJitter: 9,
  /** A worker's session that has gone silent gets no new jobs. */
  silentSessions: 9,
  /**
   * Running jobs may use extra room above the limit of a full store. Their failures are then left out of their history.
   */
  reserve: 9,
  /** The log records that the leader's disk is full. */
  fullDisks: 9,
  /** The size of the store counts two bytes per character of a wide text, and more of the overhead of a job. */
  wideCharacters: 9,
  /** The short form of every transaction holds data without escapes, and can hold names and unique keys. */
  unescapedLines: 9,
  /** A full table of idempotency keys forgets long results before it forgets keys. */
  forgottenResults: 9,
  /** A cron expression can have steps such as 0/15. */
  cronSteps: 9,
  /** A schedule that is set again does not repeat a time that has run. */
  pastScheduleTimes: 9,
  /** The members compare their stores. */
  storeComparison: 9,
  /** The log records each backup. */
  backupReports: 9,
  /** A restore can pause all queues and schedules until an operator resumes them. */
  pausedRestores: 9,
  /** The store keeps the audit record. */
  audit: 9,

  // Version 10, release 0.6.0.
  /** The application has versions, and its instances are compared and repaired. */
  instances: 10,
  /**
   * Workflows: a job's finish can name its step and waits, an update can keep saved steps, and taking a job can lock
   * it.
   */
  workflows: 10,
  /** A job can receive messages. */
  messages: 10,
  /** A failed step fails its job at once, and a retry by hand runs that step again. */
  failedSteps: 10,
  /** A parent keeps the outcome of a child that is retried or deleted. */
  fixedOutcomes: 10,
  /** A job that begins to sleep while it still awaits signals becomes blocked. */
  signalsInSleep: 10,
  /** A snooze does not copy the details of its job. */
  sharedDetails: 10,
  /** An add with `replace` gives the job its options too. */
  replacingOptions: 10,
  /** A job that does not start in time can be cancelled. */
  jobExpiry: 10,
  /** A job that fails for good can add a job to another queue. */
  onFailure: 10,
  /** A queue can delete an ended job together with its data and its id. */
  wholeJobs: 10,
  /** A taken job stays locked after its session is lost, unless its process has certainly ended. */
  jobLocks: 10,
  /** A job keeps the `traceparent` of the request that added it. */
  jobTraces: 10,
  /** In a fair queue, jobs without a group keep their order, even if one is suspected of crashing its worker. */
  sharedTurn: 10,
  /** The search for a free job number leaps over long runs of chosen ids. */
  leapingNumbers: 10,
  /**
   * A nearly full store holds new jobs back, lets only one job and its descendants grow, and adds no attempts to
   * histories.
   */
  roomRules: 10,
  /** The size of the store includes data that outlasts a job, such as the start times of its group. */
  countedRemains: 10,

  // Version 11, release 0.7.0.
  /** Every node keeps the log that the listener of any member may lack. */
  listeners: 11,
  /** A vote can say that its node is unconfirmed. Two nodes use this as soon as both support it. */
  unconfirmedVotes: 11,
  /**
   * The log records each instance that is restored from another member. The instance inherits any record that this
   * member has diverged.
   */
  inheritedFindings: 11,
  /**
   * Entries and snapshots carry the ids of their sender's recent terms, if both ends of the connection support that.
   */
  histories: 11,
  /** One wait can list several messages. Of two messages, the one that is earlier in the log wins. */
  waitForAny: 11,
  /** The store reports the messages that no wait has received, and has the setting `onUnread`. */
  unreadMessages: 11,
  /** An update can end the backoffs of a job's steps, and leave its other waits alone. */
  endingBackoffs: 11,
  /** While a restore keeps a queue paused, its waits accept messages after their deadlines. */
  messagesAfterRestore: 11,
  /**
   * A follower can tell the leader that it needs no prompt commit notices, if both ends of the connection support that.
   */
  patientFollowers: 11,

  // Version 12.
  /** Release 0.8.0. A member that MEMBERS names does not depart after a day. */
  keptMembers: 12,
  /** The store records each listener's progress, and a stretch of the log without commands, which no listener needs. */
  lulls: 12,
  /** An entry makes every member remove deleted data from its files. */
  erasures: 12,
  /** With regular backups, compacted segments stay for a restore, and the store records which backups exist. */
  pastSegments: 12,
  /** A state machine with many outboxes frees the empty ones. */
  freedOutboxes: 12,
  /** A failed job records whether `onFailure` has added a job for it. */
  failureMarks: 12,
  /** The leader tells how much of its log is durable, and a follower commits what is durable on both. */
  earlyCommit: 12,
  /**
   * A follower that relays the log can also do without prompt commit notices, because the leader's next tick brings
   * them.
   */
  patientSources: 12,
  /** A worker can hold a job, and starting over deletes the version to which a job is pinned. */
  workflowVersions: 12,
  /** A node compares its proposal with the entry that has the same key, once that entry is committed. */
  comparedRepeats: 12,

  // Version 13, release 0.9.0.
  /** The limits hold for the result of a transaction, and for what the store later writes because of it. */
  resultLimits: 13,
  /** The store keeps a checksum for each numbered key, and compares a repeat by its meaning. */
  comparedMeanings: 13,
  /**
   * When the newest commands are skipped, the store remembers the last command before them, which is the listeners'
   * position.
   */
  skippedEnds: 13,
  /** The store records when each member has last copied its backups to another machine. */
  backupCopies: 13,
  /** An erasure removes the texts of filters from the audit record. */
  erasedFilters: 13,
  /** An operator can pause one schedule. */
  pausedSchedules: 13,
  /** A failed job with a parent or an `onFailure` job cancels its open children, and its retry continues them. */
  shelvedChildren: 13,
  /** One retry runs the failed children of several steps. */
  otherFailedSteps: 13,
  /**
   * A message counts as unread until a run after its wait saves a step, or its handler returns, throws or waits again.
   */
  unseenMessages: 13,
} as const

/** The versions that this release supports, oldest first. */
export const clusterVersions: readonly number[] = [...new Set(Object.values(since))]
export const oldestVersion = smallestOf(clusterVersions)
export const newestVersion = largestOf(clusterVersions)
