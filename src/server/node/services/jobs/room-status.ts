// Which jobs wait for room in a full store, and for which job. store/jobs/room.ts has the rules.

import { hasBegun } from '../../../store/jobs/begun.ts'
import type { Job } from '../../../store/jobs/job.ts'
import type { Queue } from '../../../store/jobs/queue.ts'
import type { StoreView } from '../../../store/store.ts'
import type { StoreStatus } from '../../contract.ts'
import type { WaitReason } from '../../shared/problem.ts'

/** It has no id, because the status needs no token. */
export function describeRoom(
  { lead, evictions }: StoreView['queues']['room'],
  unixMs: number,
): Pick<StoreStatus, 'lead' | 'evictedAttempts'> {
  if (lead === undefined) return { evictedAttempts: evictions }
  const { state, atMs } = lead.job
  const dueInMs = state === 'delayed' ? Math.max(Math.round(atMs - unixMs), 0) : null
  return { lead: { queue: lead.queue, state, dueInMs }, evictedAttempts: evictions }
}

/** For a waiting job. `usual` is why it would wait on a store with room. Null when that reason holds. */
export function roomReason(queue: Queue, job: Job, usual: WaitReason | null): WaitReason | null {
  const { name, jobs, room } = queue
  if (room.waitsForFailureJobs(queue) || room.waitsForUnreadJobs(queue)) return 'unhandled-failures'
  if (room.holds(queue) && !hasBegun(job)) return 'no-room'
  switch (usual) {
    case 'slots-busy':
    case 'workers-busy':
    case 'concurrency':
    case 'fair-turns':
      return room.refused.countIn(name) > 0 ? 'no-room' : null
    case 'group-order':
    case 'group-concurrency':
      return room.refused.endsOf(name, job.group).length > 0 ? 'no-room' : null
    case 'attempt-stopping':
      return jobs.stopping.evicted === undefined ? null : 'no-room'
    default:
      return null
  }
}

/** What must happen before the job gets room. It names a job, so only routes that need a token may give it. */
export function roomSentence({ name, room }: Queue, job: Job): string {
  const { lead } = room
  if (lead === undefined) return 'The store is full, so the jobs that have begun must make room first.'
  if (room.isOfLead({ queue: name, job })) return 'The store is full, and its family is the first to get room.'
  return `The store is full, so it waits for room. The job ${JSON.stringify(lead.job.id)} of the queue ${lead.queue} goes first.`
}
