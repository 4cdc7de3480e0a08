// Which job starts next, and on which worker. An attempt should be spent by the job's own run, and not by a broken
// worker or a neighbour that crashes their process.

import { since } from '../../../common/cluster-version.ts'
import type { Sessions } from '../sessions.ts'
import type { Turn } from './groups.ts'
import { hasStarted, isSuspect, type Job, workflowVersionOf } from './job.ts'
import { type JobTable, startsBefore } from './job-table.ts'
import type { OpenQueue } from './open-queue.ts'
import { byPriority } from './places.ts'
import type { WorkerPool } from './workers.ts'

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
  workers: WorkerPool,
  sessions: Sessions,
  version: number,
): Assignment | null {
  if (workers.next === undefined) return null
  const other = nextUnheld(jobs, workers, sessions, version)
  const held = jobs.nextHeld
  if (held === undefined || (other !== null && !isTurnOfHeld(held, other.job, jobs))) return other
  return assignmentOf(held, isSuspect(held), workers, sessions) ?? other
}

/**
 * Thousands of held jobs may be due again and again. So a held job goes after the jobs that waited when it became due,
 * whatever its priority, and takes turns with later ones.
 */
function isTurnOfHeld(held: Job, other: Job, { wasTurnOfHeld }: JobTable): boolean {
  return !wasTurnOfHeld && held.atMs < other.atMs && held.priority >= other.priority
}

function nextUnheld(jobs: JobTable, workers: WorkerPool, sessions: Sessions, version: number): Assignment | null {
  const ordinary = jobs.next(false)
  const suspect = jobs.next(true)
  if (suspect !== undefined && (ordinary === undefined || comesFirst(suspect, ordinary, version))) {
    const session = version < since.fairBlame ? workers.next : workerFor(suspect.job, true, workers, sessions)
    if (session !== undefined) return { job: suspect.job, session }
  }
  if (ordinary === undefined) return null
  const { job } = ordinary
  const isNew = !hasStarted(job)
  return { job, session: (isNew ? workers.next : workerFor(job, false, workers, sessions)) as string }
}

/**
 * In a fair queue, all jobs without a group share one turn. So their turns do not show that one was sent to the front.
 */
function comesFirst(suspect: Turn, ordinary: Turn, version: number): boolean {
  const shareTurn = version >= since.sharedTurn && suspect.job.group === null && ordinary.job.group === null
  return shareTurn ? byPriority(suspect.job, ordinary.job) < 0 : startsBefore(suspect, ordinary)
}

/** For a job that the caller has chosen. Null when no worker may get it. */
export function assignmentOf(job: Job, isSuspect: boolean, workers: WorkerPool, sessions: Sessions): Assignment | null {
  const session = workerFor(job, isSuspect, workers, sessions)
  return session === undefined ? null : { job, session }
}

/**
 * The freest worker among those that are least likely to hold the job, and then have failed it least often. A suspect
 * gets no session that runs another suspect, because one of them may crash the process.
 */
function workerFor(job: Job, isSuspect: boolean, workers: WorkerPool, sessions: Sessions): string | undefined {
  let best: string | undefined
  let fewest = Number.POSITIVE_INFINITY
  let leastDoubt = Number.POSITIVE_INFINITY
  for (const session of workers.free()) {
    if (isSuspect && sessions.runsSuspect(session)) continue
    const number = sessions.get(session)?.number
    const failures = job.runs.history.filter(
      ({ worker, outcome }) => worker === number && (outcome === 'failed' || outcome === 'timed-out'),
    ).length
    const doubt = doubtOf(job, { session, number: number ?? 0 }, workers)
    if (doubt === 0 && failures === 0) return session
    if ((doubt - leastDoubt || failures - fewest) < 0) [best, fewest, leastDoubt] = [session, failures, doubt]
  }
  return best
}

/** It is higher than the number of any session. */
const fullCircle = 2 ** 50

/**
 * 0 if nothing suggests that the worker would hold the job. A held job visits the workers that have held jobs in a
 * circle, by their numbers, because one of them may have the right code for this job. Too old workers come last.
 */
function doubtOf(job: Job, { session, number }: { session: string; number: number }, workers: WorkerPool): number {
  const { held } = job.runs
  const isTooOld = workers.lacks(session, workflowVersionOf(job) ?? 0)
  if (held === undefined) return Number(isTooOld)
  const distance = number > held.worker ? number - held.worker : number - held.worker + fullCircle
  if (isTooOld) return fullCircle + distance
  return workers.hasHeld(session) ? distance : 0
}
