// Jobs that wait for signals: when a change blocks one, and how it continues.

import type { UpdateJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { Awaiting, Job, Meta } from './job.ts'
import type { ModelQueue } from './queue.ts'
import { restarts } from './records.ts'

export function signalsOf(meta: Meta): readonly string[] {
  return Object.keys(meta).filter((name) => name.startsWith('awaits:'))
}

export function awaitingOf({ delayMs = 0, atMs = 0 }: Pick<UpdateJob, 'delayMs' | 'atMs'>): Awaiting {
  return { delayMs, atMs, forChildren: false }
}

/** For a job that has not ended and does not run. */
export function block(job: Job): void {
  // The store has chosen the end of a pause.
  const atMs = job.state === 'queued' && job.seen?.state === 'delayed' ? job.seen.atMs : 0
  job.awaiting ??= { delayMs: 0, atMs, forChildren: job.state === 'blocked' }
  job.state = 'blocked'
}

export function blockShelved(job: Job): void {
  // The store has chosen the end of a pause.
  const chosen = job.seen?.details.parent?.shelved
  const atMs = job.nextOutcome === null && typeof chosen === 'number' ? chosen : job.dueSinceMs
  job.awaiting ??= job.shelvedAs === 'blocked' ? { delayMs: 0, atMs: 0, forChildren: true } : awaitingOf({ atMs })
  job.shelvedAs = 'blocked'
}

/** For a job that signals block, after the update has changed its meta. */
export function followUpdate(queue: ModelQueue, job: Job, change: UpdateJob): void {
  const { findings, around } = queue
  const hasDueTime = (change.delayMs ?? change.atMs) !== undefined
  if (hasDueTime || (job.awaiting?.forChildren && restarts(change))) job.awaiting = awaitingOf(change)
  const isOpen = signalsOf(job.meta).length > 0
  if (isOpen && !change.unblock) return
  const { delayMs, atMs, forChildren } = job.awaiting as Awaiting
  job.awaiting = null
  findings.reached(isOpen ? 'job unblocked before its signals' : 'last signal came')
  if (forChildren) return
  job.away = job.hasStarted ? 'sleeps' : job.unique === undefined ? null : 'succeeds'
  if (job.away === null) queue.rejoin(job, queue.nextPlace())
  queue.wait(job, Math.max(atMs, around.now.timestampMs + delayMs))
}
