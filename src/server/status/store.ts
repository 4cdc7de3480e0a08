// The part of a node's status that describes the store and its queues.

import { Type } from 'typebox'
import { jobStates } from '../store/commands/job-changes.ts'
import { arrayOf, nullable, type View } from './fields.ts'
import { waitReasons } from './wait-reasons.ts'

export const KeptIdCount = Type.Integer({ description: 'Chosen ids that stay in use after their jobs are gone' })

export const QueueBytes = Type.Object(
  {
    waiting: Type.Integer(),
    delayed: Type.Integer(),
    running: Type.Integer(),
    failed: Type.Integer(),
    done: Type.Integer(),
    cancelled: Type.Integer(),
    blocked: Type.Integer(),
    keptData: Type.Integer({ description: 'The data that done jobs keep beside their results' }),
    keptIds: Type.Integer(),
    groupStarts: Type.Integer({ description: 'The recent starts that `groupRate` remembers' }),
  },
  { description: 'Approximate memory of the jobs in each state, and of what the queue keeps beside them' },
)
export type QueueBytes = View<typeof QueueBytes>

export const QueueStatus = Type.Object({
  name: Type.String(),
  waiting: Type.Integer(),
  delayed: Type.Integer({
    description: 'Not due yet, sleeping, waiting for a message, or pausing after a failed attempt',
  }),
  running: Type.Integer(),
  blocked: Type.Integer({ description: 'Waiting for their children or for signals' }),
  failed: Type.Integer({ description: 'Without any attempt left' }),
  keptIds: KeptIdCount,
  bytes: QueueBytes,
  oldestWaitingMs: nullable(Type.Integer(), 'For how long the oldest waiting job has waited'),
  workers: Type.Integer(),
  slots: Type.Integer(),
  paused: Type.Boolean(),
  waitReason: nullable(
    Type.Enum(waitReasons),
    'Why the oldest stuck job does not start. Without one: the oldest waiting job',
  ),
  isStuck: Type.Boolean({
    description:
      'A job has waited for a minute and not by design, or waits while the queue is paused or has no worker that answers',
  }),
  hasBlockedGroup: Type.Boolean({
    description: 'A job waits for an earlier job of its group that has failed an attempt',
  }),
  isFailing: Type.Boolean({
    description:
      'The next job that is tried again, or the oldest running one, has failed three times, or one of its steps has',
  }),
  fullAt: nullable(
    Type.Enum(['maxWaiting', 'maxBytes']),
    'The setting that leaves no room for another job of the average size',
  ),
  refusedAttempts: Type.Optional(
    Type.Integer({ description: 'Running jobs whose worker keeps a step or an outcome until the store has room' }),
  ),
  held: Type.Optional(
    Type.Object(
      { count: Type.Integer(), step: Type.Optional(Type.String()), forNewerWorker: Type.Optional(Type.Boolean()) },
      {
        description:
          'Workflows that are held, or have found no newer worker for 5 minutes, and the cause for one of them',
      },
    ),
  ),
  childrenStuckIn: nullable(Type.String(), 'A stuck queue in which children of its jobs wait'),
  ignoredFailures: Type.Optional(
    Type.Integer({
      description: 'Of the failed jobs: children whose parent is done or cancelled. They raise no warning',
    }),
  ),
  failureJobs: Type.Optional(
    Type.Enum(['possible', 'of-children'], {
      description:
        '`possible`: `onFailure` may have added a job for a failed job. `of-children`: it has for a child that the retry of a parent would run again',
    }),
  ),
  failedChildrenOf: Type.Optional(
    Type.String({ description: 'The queue of a parent that still needs one of the oldest or newest failed jobs' }),
  ),
  safeRetries: Type.Optional(
    Type.Enum(['none', 'unknown'], {
      description:
        '`none`: each failed job has a `retryRisk`, or its unique key is in use. `unknown`: the status has found no other job, but has not read all',
    }),
  ),
  safeParentsIn: Type.Optional(
    Type.String({ description: 'The queue of a failed ancestor of a failed job, if that ancestor has no `retryRisk`' }),
  ),
  hasRestoredFailure: Type.Optional(
    Type.Boolean({ description: 'A job has failed before a restore or a recovery, and may have succeeded since' }),
  ),
  resultsKeptBy: Type.Optional(
    Type.Enum(['keep', 'keepResults'], {
      description: 'The option of its jobs, or the setting, because of which a full store does not delete its results',
    }),
  ),
  totals: Type.Object(
    {
      added: Type.Integer(),
      done: Type.Integer(),
      failed: Type.Integer(),
      retried: Type.Integer(),
      expired: Type.Integer(),
    },
    { description: 'Jobs since the queue exists. `retried` counts failed attempts after which another one follows' },
  ),
  droppedFailed: Type.Optional(
    Type.Object(
      { count: Type.Integer(), ageMs: Type.Integer() },
      { description: 'Failed jobs that were deleted because of maxFailed, and the age of the last deletion' },
    ),
  ),
})
export type QueueStatus = View<typeof QueueStatus>

const BackupFailure = Type.Object({
  ageMs: Type.Integer(),
  member: Type.String(),
  reason: Type.String(),
  isCopy: Type.Optional(Type.Literal(true, { description: 'The copy to another machine has failed, not the backup' })),
})

const Backups = Type.Object({
  newest: nullable(
    Type.Object({
      ageMs: Type.Integer(),
      member: Type.String(),
      index: Type.Integer(),
      sizeBytes: Type.Integer(),
      isComplete: Type.Boolean({ description: 'false: it lacks the state of the application' }),
    }),
    'The newest backup whose file was completely written and verified',
  ),
  lastFailure: nullable(BackupFailure),
  failing: arrayOf(BackupFailure, 'Members whose last regular backup or last copy has failed, the latest first'),
  earlier: Type.Optional(
    Type.Object(
      { member: Type.String(), file: Type.String() },
      { description: 'A backup from before this cluster began empty, which the last backup of this member has found' },
    ),
  ),
  maxAgeMs: nullable(Type.Integer(), 'Age at which backups are overdue; null while no regular ones are expected'),
  earliestRestore: nullable(
    Type.Object({
      time: Type.String({ format: 'date-time' }),
      index: Type.Integer(),
      member: Type.String({ description: 'The member that has saved the backup for this point' }),
    }),
    'The earliest point for `restore --until` with the log of this node; null when it continues no regular backup',
  ),
  logLackedRoom: Type.Boolean({
    description: 'true: `earliestRestore` is null because a lack of room has removed that log',
  }),
  copies: nullable(
    arrayOf(Type.Object({ member: Type.String(), ageMs: Type.Integer() })),
    'Members that have reported a copy of their backups to another machine within `maxAgeMs`; null without regular backups',
  ),
})

const MetaUsage = Type.Object({
  queue: Type.String(),
  id: Type.Optional(Type.String({ description: 'Absent on STATUS_LISTEN' })),
  used: Type.Integer(),
})

const Comparison = Type.Object(
  {
    equalIndex: nullable(
      Type.Integer(),
      'The stores were last found equal at this index; null when this node knows of no such comparison',
    ),
    agreeing: arrayOf(
      Type.String(),
      'The members that had the digest of the majority in the newest comparison that had one',
    ),
    difference: nullable(
      Type.Object({
        index: Type.Integer({ description: 'The first comparison after `equalIndex` that has shown it' }),
        outliers: arrayOf(
          Type.String(),
          'The members whose stores differ from that of a majority of the voters; empty without one',
        ),
        groups: arrayOf(arrayOf(Type.String()), 'Only without a majority: the members, grouped by their digests'),
      }),
      'Null while no store is known to differ',
    ),
  },
  { description: "What the digests of the stores show, among the members that run this node's release" },
)

export const StoreStatus = Type.Object(
  {
    keys: Type.Integer(),
    sizeBytes: Type.Integer({ description: 'Approximate memory of keys, jobs and schedules' }),
    maxBytes: nullable(Type.Integer(), 'MAX_STORE_BYTES of the leader; null until a leader has set it'),
    bytes: Type.Object(
      { keys: Type.Integer(), schedules: Type.Integer() },
      { description: 'The parts of `sizeBytes` that belong to no queue' },
    ),
    isBeyondReserve: Type.Boolean({
      description: 'The store refuses outcomes of jobs that need room, so the workers keep them',
    }),
    lead: Type.Optional(
      Type.Object(
        {
          queue: Type.String(),
          state: Type.Enum(jobStates),
          dueInMs: nullable(Type.Integer(), 'While it is delayed'),
        },
        { description: 'On a full store: the job that alone may use the rest of the reserve, with its descendants' },
      ),
    ),
    evictedAttempts: Type.Integer({ description: 'Attempts that have given their slot to a lead' }),
    namedQueues: Type.Optional(
      Type.Integer({
        description:
          'Queues that do not exist now, but that a schedule, `onFailure` or `onUnread` names. They count towards the limit of queues',
      }),
    ),
    largestMeta: Type.Optional(
      Type.Object(
        { entries: MetaUsage, bytes: MetaUsage },
        { description: 'The largest of the unfinished jobs whose meta has reached a tenth of one of its limits' },
      ),
    ),
    shortKeyWindowMs: nullable(
      Type.Integer(),
      'For how long idempotency keys are kept, while MAX_IDEMPOTENCY_KEYS makes that less than a day',
    ),
    timeAheadMs: Type.Integer({
      description: "How far the newest timestamp of the log is ahead of the quorum's clock",
    }),
    sessions: Type.Integer(),
    locks: Type.Object({ held: Type.Integer(), awaited: Type.Integer({ description: 'Claims that wait in line' }) }),
    schedules: Type.Object({
      count: Type.Integer(),
      overdue: nullable(
        Type.Object({
          count: Type.Integer(),
          name: Type.String(),
          lateMs: Type.Integer(),
          queue: Type.Optional(Type.String()),
        }),
        'Schedules that are more than a minute late, and the one that is most overdue, with the queue of its job',
      ),
      unreadable: nullable(
        Type.Object({ count: Type.Integer(), name: Type.String(), reason: Type.String() }),
        'Schedules whose timing this machine cannot read, and the first of them',
      ),
      skipped: nullable(
        Type.Object({ count: Type.Integer(), name: Type.String(), agoMs: Type.Integer() }),
        'Schedules that skipped due times within the last hour, and the one that did so last',
      ),
      ambiguous: nullable(
        Type.Object({ count: Type.Integer(), name: Type.String(), reason: Type.String() }),
        'Schedules whose timing would be refused as ambiguous if it were new, and the first of them',
      ),
    }),
    comparison: Comparison,
    backups: Backups,
    pausedByRestore: Type.Object({ queues: Type.Integer(), schedules: Type.Integer() }),
    selected: Type.Optional(
      Type.Object(
        {
          queues: Type.Integer(),
          waiting: Type.Integer(),
          delayed: Type.Integer(),
          running: Type.Integer(),
          failed: Type.Integer(),
        },
        { description: 'When the query selects queues: the sums over all queues that match' },
      ),
    ),
    queues: Type.Array(QueueStatus, { description: 'Those that need attention come first' }),
  },
  { description: 'The store on this node' },
)
export type StoreStatus = Omit<View<typeof StoreStatus>, 'selected'>
export type SchedulesStatus = StoreStatus['schedules']
export type BackupsStatus = StoreStatus['backups']
export type StoreComparison = StoreStatus['comparison']
export type StoreDifference = NonNullable<StoreComparison['difference']>
