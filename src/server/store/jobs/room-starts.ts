// Which job of a queue starts next while room is short, and which attempt gives way to the lead. See room.ts.

import { since } from '../../../common/cluster-version.ts'
import { type Assignment, assignmentOf, isAtConcurrency, nextAssignment } from './assignment.ts'
import { isSuspect, type Job } from './job.ts'
import type { OpenQueue, StoreState } from './open-queue.ts'
import type { Room } from './room.ts'

export interface Eviction {
  readonly evicted: Job
}

/** Null when nothing can happen now. The caller has checked that the queue is neither paused nor at its rate. */
export function nextWhenShort(queue: OpenQueue, room: Room, store: StoreState): Assignment | Eviction | null {
  if (room.waitsForFailureJobs(queue) || room.waitsForUnreadJobs(queue)) return null
  const { jobs, workers } = queue
  const hasSlot = hasFreeSlot(queue)
  const lead = waitingOfLead(queue, room, store.version)
  if (lead !== undefined) {
    const limit = lead.group === null ? null : jobs.groups.limitOf(lead.group)
    // Only one worker may be free, so a job that was lost twice cannot always avoid its like.
    if (limit === null && hasSlot)
      return (
        assignmentOf(lead, isSuspect(lead), workers, store.sessions) ??
        assignmentOf(lead, false, workers, store.sessions)
      )
    const evicted = limit === 'rate' ? undefined : nextToEvict(queue, room, limit === null ? null : lead.group)
    if (evicted !== undefined) return { evicted }
  }
  if (!hasSlot) return null
  if (!room.holds(queue)) return nextAssignment(jobs, workers, store.sessions, store.version)
  const { next } = jobs.begun
  return next === undefined ? null : assignmentOf(next, isSuspect(next), workers, store.sessions)
}

/** An evicted handler has its slot until it returns. Its worker would give another job back. */
function hasFreeSlot(queue: OpenQueue): boolean {
  const { workers, jobs } = queue
  if (workers.next === undefined || isAtConcurrency(queue)) return false
  return jobs.stopping.evicted?.session !== workers.next || workers.hasSpareSlot(workers.next)
}

/**
 * The oldest job of the lead that waits in this queue, so that siblings keep the order of their group. It passes the
 * other waiting jobs of its group.
 */
function waitingOfLead({ name, jobs }: OpenQueue, room: Room, version: number): Job | undefined {
  const { lead } = room
  if (lead === undefined) return undefined
  let child: Job | undefined
  for (const root of room.rootsOfLead()) child ??= jobs.begun.firstChildOf(root)
  // A sibling from before cluster version 10 is older, but is listed under its parent's family instead of the root.
  const family = child?.details.parent?.family
  const sibling = family !== undefined && version >= since.olderSiblings ? jobs.begun.firstChildOf(family) : undefined
  if (sibling !== undefined && sibling.sequence < (child as Job).sequence) child = sibling
  const isHeadWaiting = lead.queue === name && lead.job.state === 'waiting' && !lead.job.details.isAway
  const job = isHeadWaiting && (child === undefined || lead.job.sequence < child.sequence) ? lead.job : child
  return job === undefined || jobs.stopping.get(job.id) || jobs.begun.isBehindDelayed(job) ? undefined : job
}

/** One attempt gives way at a time, because the lead may need no further slot. */
function nextToEvict({ name: queue, jobs }: OpenQueue, room: Room, group: string | null): Job | undefined {
  if (jobs.stopping.evicted !== undefined) return undefined
  // The attempts of one family are neighbours. So if both ends belong to the lead, all do.
  const ends = room.refused.endsOf(queue, group).map(({ id }) => jobs.getStored(id) as Job)
  return ends.find((job) => !room.isOfLead({ queue, job }))
}
