// Held jobs. A worker holds a job whose path its code would change, and gives back one of a higher version than its
// own. Both are a snooze with a reason, which repeats until the right code runs the job. That may take days, so a
// repeat must not grow the job. assignment.ts keeps held jobs from crowding out others, and finds them another worker.

import type { AskedHold } from '../commands/job-changes.ts'
import { type Attempt, type Hold, type Job, maxHistory, type Runs, unrecorded } from './job.ts'

/** A rolling deployment gives jobs back too, but a newer worker takes them within this time. */
const deploymentMs = 5 * 60_000

/** Unix time from which the hold is unlikely to end without a person. */
export function stuckFromMs({ sinceMs, forNewerWorker }: Hold): number {
  return forNewerWorker ? sinceMs + deploymentMs : sinceMs
}

/** `stopped` are the runs after the end of the job's running attempt. */
export function heldRuns(
  job: Job,
  { stopped, asked }: { readonly stopped: Runs; readonly asked: AskedHold },
  store: { readonly isFull: boolean; readonly isShort: boolean },
): Runs {
  const { history, held: before } = job.runs
  const attempt = stopped.history.at(-1) as Attempt
  const forNewerWorker = asked.forNewerWorker || undefined
  const same = before?.forNewerWorker === forNewerWorker ? before : undefined
  // The store never refuses a hold. So new texts could use up the room that the jobs need to end.
  const texts = store.isShort ? same : asked
  const sinceMs = same?.sinceMs ?? attempt.endedMs
  const held = { reason: texts?.reason, step: texts?.step, forNewerWorker, sinceMs, worker: attempt.worker ?? 0 }
  const kept = before !== undefined && history.at(-1)?.outcome === 'snoozed' ? history.slice(0, -1) : history
  if (store.isFull || kept.length === maxHistory) return { held, ...unrecorded(job, stopped) }
  return { held, ...stopped, history: kept.concat(attempt) }
}

export function withoutHold(runs: Runs): Runs {
  return runs.held === undefined ? runs : { ...runs, held: undefined }
}

export function isHeld({ runs }: Job): boolean {
  return runs.held !== undefined
}

export function reasonOf({ reason }: Hold): string {
  return reason ?? 'the store was too full to keep the reason'
}

/** The order in which held jobs start. By their sequences, the oldest ones would take every turn. */
export function byDueTime(a: Job, b: Job): number {
  return b.priority - a.priority || a.atMs - b.atMs || a.sequence - b.sequence
}
