// Held jobs. A worker holds a job whose path its code would change, and gives back one of a higher version than its
// own. Both are a snooze with a reason, which repeats until the right code runs the job. That may take days, so a
// repeat must not grow the job. assignment.ts keeps held jobs from crowding out others, and finds them another worker.

import { Ordered } from '../../../common/ordered.ts'
import type { AskedHold } from '../commands/job-changes.ts'
import { type Attempt, type Hold, type Job, maxHistory, type Runs, unrecorded } from './job.ts'

/** A rolling deployment gives jobs back too, but a newer worker takes them within this time. */
const deploymentMs = 5 * 60_000

/** A run that holds its job again is much shorter. */
const rerunMs = 30_000

/** The held jobs of one queue, also while they run again. The store decides nothing by them. */
export class HeldJobs {
  size = 0
  /** The stuck ones that do not run, and those that do. */
  readonly #resting = new Ordered<Job>((a, b) => a.sequence - b.sequence)
  readonly #running = new Ordered<Job, Pick<Job, 'atMs' | 'sequence'>>(
    (a, b) => a.atMs - b.atMs || a.sequence - b.sequence,
  )

  /** `sign` is 1 to add the job, and -1 to take it away. */
  count(job: Job, sign: 1 | -1): void {
    const { held } = job.runs
    if (held === undefined) return
    this.size += sign
    const stuck = job.state === 'running' ? this.#running : this.#resting
    if (held.isStuck) stuck[sign === 1 ? 'add' : 'remove'](job)
  }

  /** The number of stuck jobs, and the hold of one. A job that has run for long has found the right code. */
  stuckAt(unixMs: number): { readonly count: number; readonly example: Hold } | undefined {
    const recent = { atMs: unixMs - rerunMs, sequence: 0 }
    const example = (this.#resting.first ?? this.#running.firstFrom(recent))?.runs.held
    return example && { count: this.#resting.size + this.#running.size - this.#running.countBefore(recent), example }
  }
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
  const isStuck = !forNewerWorker || before?.isStuck === true || attempt.endedMs - sinceMs >= deploymentMs
  const held = {
    reason: texts?.reason,
    step: texts?.step,
    forNewerWorker,
    sinceMs,
    isStuck,
    worker: attempt.worker ?? 0,
  }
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

/** The order in which held jobs start. By their sequences, the oldest ones would take every turn. */
export function byDueTime(a: Job, b: Job): number {
  return b.priority - a.priority || a.atMs - b.atMs || a.sequence - b.sequence
}
