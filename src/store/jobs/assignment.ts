// Which job starts next, and on which worker. An attempt should be spent by the job's own run, and not by a broken
// worker or a neighbour that crashes their process.

import { since } from '../../base/cluster-version.ts'
import type { Sessions } from '../sessions.ts'
import type { Turn } from './groups.ts'
import type { Job } from './job.ts'
import { isBefore, type JobTable } from './job-table.ts'
import type { OpenQueue } from './open-queue.ts'
import { byPriority } from './places.ts'
import type { Workers } from './workers.ts'

export interface Assignment {
  readonly job: Job
  readonly session: string
}

export function isAtConcurrency({ jobs, settings: { concurrency } }: OpenQueue): boolean {
  return concurrency !== null && jobs.byState.running.size + jobs.stopping.size >= concurrency
}

/** Null when no job may start, or no worker has a slot for one. The limits of the queue are not checked here. */
export function nextAssignment(
  jobs: JobTable,
  workers: Workers,
  sessions: Sessions,
  version: number,
): Assignment | null {
  if (workers.next === undefined) return null
  const ordinary = jobs.next(false)
  const suspect = jobs.next(true)
  if (suspect !== undefined && (ordinary === undefined || comesFirst(suspect, ordinary, version))) {
    const session = version < since.fairBlame ? workers.next : workerFor(suspect.job, true, workers, sessions)
    if (session !== undefined) return { job: suspect.job, session }
  }
  if (ordinary === undefined) return null
  const { job } = ordinary
  const isNew = job.runs.history.length === 0
  return { job, session: isNew ? workers.next : (workerFor(job, false, workers, sessions) as string) }
}

/**
 * In a fair queue, all jobs without a group share one turn. So their turns do not show that one was sent to the front.
 */
function comesFirst(suspect: Turn, ordinary: Turn, version: number): boolean {
  const shareTurn = version >= since.sharedTurn && suspect.job.group === null && ordinary.job.group === null
  return shareTurn ? byPriority(suspect.job, ordinary.job) < 0 : isBefore(suspect, ordinary)
}

/** For a job that the caller has chosen. Null when no worker may get it. */
export function assignmentOf(job: Job, isSuspect: boolean, workers: Workers, sessions: Sessions): Assignment | null {
  const session = workerFor(job, isSuspect, workers, sessions)
  return session === undefined ? null : { job, session }
}

/**
 * The freest worker among those that have failed the job least often. A suspect gets no session that runs another
 * suspect, because one of them may crash the process.
 */
function workerFor(job: Job, isSuspect: boolean, workers: Workers, sessions: Sessions): string | undefined {
  let best: string | undefined
  let fewest = Number.POSITIVE_INFINITY
  for (const session of workers.free()) {
    if (isSuspect && sessions.runsSuspect(session)) continue
    const number = sessions.get(session)?.number
    const failures = job.runs.history.filter(
      ({ worker, outcome }) => worker === number && (outcome === 'failed' || outcome === 'timed-out'),
    ).length
    if (failures === 0) return session
    if (failures < fewest) [best, fewest] = [session, failures]
  }
  return best
}
