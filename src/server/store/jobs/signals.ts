// A job that waits for signals. Each entry `awaits:NAME` of its meta is one, and an update sends it by deleting the
// entry. Such a job is blocked and in no group, and `details.awaiting` says how it continues.

import type { UpdateJob } from '../commands/job-changes.ts'
import { restarts } from '../commands/transaction.ts'
import type { Awaiting, Details, Job } from './job.ts'
import { signalPrefix } from './meta.ts'

/** Most jobs share this. */
const atOnce: Awaiting = {}

export function awaitingWith({ delayMs, atMs }: Pick<UpdateJob, 'delayMs' | 'atMs'>): Awaiting {
  return delayMs || atMs ? { delayMs: delayMs || undefined, atMs: atMs || undefined } : atOnce
}

/** Whether the update gives the job a signal to wait for that it did not have. `details` are those after the update. */
export function addsSignal(job: Job, { meta: patch = [] }: UpdateJob, { meta }: Details): boolean {
  const before = job.details.meta?.entries
  return patch.some(([name]) => name.startsWith(signalPrefix) && meta?.entries.has(name) && !before?.has(name))
}

/** How a job that is waiting, delayed or blocked continues after the update, when its signals have come. */
export function awaitingAfter({ state, atMs, details }: Job, update: UpdateJob): Awaiting {
  if ((update.delayMs ?? update.atMs) !== undefined) return awaitingWith(update)
  // New data ends the waits. No message could wake the job before the time of a wait that is gone.
  if (restarts(update) && details.waits?.nextOutcome !== undefined) return atOnce
  if (state !== 'blocked') return state === 'delayed' ? { atMs } : atOnce
  const awaiting = details.awaiting ?? { forChildren: true }
  // New data cancels the children.
  return awaiting.forChildren && restarts(update) ? atOnce : awaiting
}
