// Describes each queue for the status: its job counts, and what needs attention. The cost does not grow with the jobs,
// because only the first jobs of each list are read. The status needs no API token, so it holds no id, group, key, data
// or error of a job.

import { largestOf } from '../../../../common/lists.ts'
import { openFailuresOf } from '../../../status/open-failures.ts'
import { hasUnreadMessages } from '../../../status/unread-messages.ts'
import { limits } from '../../../store/commands/limits.ts'
import { jobOverheadBytes } from '../../../store/jobs/job.ts'
import type { Queue } from '../../../store/jobs/queue.ts'
import { retainingChoiceOf } from '../../../store/jobs/retention.ts'
import type { StoreView } from '../../../store/store.ts'
import type { QueueStatus } from '../../contract.ts'
import { describeFailed, type FailedStatus } from './failed-status.ts'
import { failedAttempts, firstJobs, waitIn } from './job-waits.ts'
import { type MetaReads, mostTries } from './step-tries.ts'

/** A job counts as failing after this many failed attempts. Fewer failures are normal for retries. */
export const failingAfterAttempts = 3

export interface QueueCircumstances {
  readonly unixMs: number
  /** The log of this cluster begins after this index. Earlier attempts have run before a restore or a recovery. */
  readonly beginningIndex: number
}

/**
 * Returns the status of each queue: first the queues that need attention, then those that have work. Ties keep their
 * order. `queues` limits the answer to some of the store's queues.
 */
export function describeQueues(
  all: StoreView['queues'],
  sessions: StoreView['sessions'],
  { unixMs, beginningIndex }: QueueCircumstances,
  queues: readonly Queue[] = all.all(),
): readonly QueueStatus[] {
  const reads = { leftBytes: limits.metaBytes }
  const described = queues.map((queue) =>
    describeQueue(queue, sessions, { unixMs, reads, ofFailed: describeFailed(all, queue, beginningIndex) }),
  )
  const holdingBack = new Map<string, string>()
  const hasParents = described.some(({ blocked }) => blocked > 0)
  for (const [at, queue] of hasParents ? queues.entries() : []) {
    if (!described[at]?.isStuck) continue
    for (const { details } of firstJobs(queue.jobs.byState.waiting))
      if (details.parent?.isPinned) holdingBack.set(details.parent.queue, queue.name)
  }
  return described
    .map((queue) => {
      const childrenStuckIn = queue.blocked > 0 ? holdingBack.get(queue.name) : undefined
      return childrenStuckIn === undefined ? queue : { ...queue, childrenStuckIn }
    })
    .sort((a, b) => rankOf(a) - rankOf(b))
}

/** Returns the queue's sort key in the status: 0 if it is stuck, 1 if it needs attention, 2 with work, 3 if idle. */
function rankOf(queue: QueueStatus): number {
  const { isStuck, hasBlockedGroup, isFailing, fullAt, childrenStuckIn, waiting, running, blocked } = queue
  if (isStuck || queue.refusedAttempts !== undefined || queue.held !== undefined) return 0
  if (hasBlockedGroup || isFailing || openFailuresOf(queue) > 0 || fullAt !== null || childrenStuckIn !== null) return 1
  if (hasUnreadMessages(queue)) return 1
  return waiting + running + blocked > 0 ? 2 : 3
}

/** Returns one queue's status: its job counts, sizes and workers, and whether it is stuck, failing or full. */
function describeQueue(
  queue: Queue,
  sessions: StoreView['sessions'],
  circumstances: { readonly unixMs: number; readonly reads: MetaReads; readonly ofFailed: FailedStatus | undefined },
): QueueStatus {
  const { unixMs, reads, ofFailed } = circumstances
  const { name, jobs, keptIds, workers, settings, totals, isBeingDeleted } = queue
  const { waiting, delayed, running, blocked, failed } = jobs.byState
  const oldest = waiting.first
  const { reason, isStuck } = waitIn(queue, sessions, unixMs)
  const failures = Math.max(
    failedAttempts(jobs.pausing.first),
    failedAttempts(running.first),
    largestOf([...firstJobs(jobs.backingOff), running.first].map((job) => mostTries(job, reads))),
  )
  const refusedAttempts = queue.room.refused.countIn(name)
  const resultsKeptBy = retainingChoiceOf(queue, queue.store.version)
  return {
    name,
    waiting: waiting.size,
    delayed: delayed.size,
    running: running.size,
    blocked: blocked.size,
    failed: failed.size,
    keptIds: keptIds.size,
    bytes: {
      ...jobs.bytesByState,
      keptData: jobs.keptData.sizeBytes,
      keptIds: keptIds.sizeBytes,
      groupStarts: jobs.groups.startsBytes,
    },
    oldestWaitingMs: oldest === undefined ? null : Math.max(Math.round(unixMs - oldest.atMs), 0),
    workers: workers.size,
    slots: workers.slots,
    paused: settings.paused,
    waitReason: reason,
    isStuck,
    hasBlockedGroup: !isBeingDeleted && (reason === 'group-failing' || pauseBlocksGroup(queue)),
    isFailing: !isBeingDeleted && failures >= failingAfterAttempts,
    fullAt: reachedLimit(queue),
    ...(refusedAttempts > 0 && { refusedAttempts }),
    ...describeHeld(queue, unixMs),
    childrenStuckIn: null,
    ...ofFailed,
    ...(resultsKeptBy !== undefined && { resultsKeptBy }),
    totals: { ...totals },
    ...(queue.droppedFailed && {
      droppedFailed: {
        count: queue.droppedFailed.count,
        ageMs: Math.max(Math.round(unixMs - queue.droppedFailed.lastMs), 0),
      },
    }),
  }
}

/** Describes the queue's held jobs: workflows that cannot continue, for example because their handler has changed. */
function describeHeld({ jobs, isBeingDeleted }: Queue, unixMs: number): Pick<QueueStatus, 'held'> {
  const stuck = jobs.held.stuckAt(unixMs)
  if (stuck === undefined || isBeingDeleted) return {}
  const { step, forNewerWorker } = stuck.example
  return {
    held: { count: stuck.count, ...(step !== undefined && { step }), ...(forNewerWorker && { forNewerWorker }) },
  }
}

/** Whether a job in its retry backoff blocks other jobs of its group. The oldest waiting job would not show that. */
function pauseBlocksGroup({ jobs, settings }: Queue): boolean {
  if (settings.groupConcurrency > 1) return false
  return firstJobs(jobs.pausing).some(({ group }) => group !== null && jobs.groups.firstWaitingOf(group) !== undefined)
}

/**
 * Names the limit that the queue has reached, or returns null. `maxBytes` counts as reached when a job of average size
 * no longer fits.
 */
function reachedLimit(queue: Queue): QueueStatus['fullAt'] {
  if (!queue.hasRoomFor(1, 0)) return 'maxWaiting'
  if (queue.settings.maxBytes === null) return null
  const { byState, bytesByState } = queue.jobs
  const open = ['waiting', 'delayed', 'running', 'blocked'] as const
  const count = open.reduce((sum, state) => sum + byState[state].size, 0)
  const bytes = open.reduce((sum, state) => sum + bytesByState[state], 0)
  return queue.hasRoomFor(0, count === 0 ? jobOverheadBytes : bytes / count) ? null : 'maxBytes'
}
