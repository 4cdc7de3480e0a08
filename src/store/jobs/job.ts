// A job, and the settings of its queue. Jobs are immutable, so a snapshot can be written while the queue changes.

import { isIndex } from '../../json.ts'
import { errorText, type JobState, name, stackText, unixMs } from '../coordination-command.ts'
import { listOf, object, oneOf, optional, orNull, type ValueOf } from '../shape.ts'
import type { Size } from '../size.ts'

const hourMs = 60 * 60 * 1000

export const defaultSettings = {
  attempts: 10,
  /** The pause after a failed attempt doubles from the first value up to the second. */
  minBackoffMs: 1000,
  maxBackoffMs: hourMs,
  /** An attempt that lasts longer has failed. */
  maxRunMs: hourMs,
  /**
   * Jobs that are done or cancelled stay for this long, but only the newest `maxResults`. Otherwise a busy queue would
   * fill the store with results.
   */
  keepResultsMs: hourMs,
  maxResults: 100_000,
  maxFailed: 10_000,
  /** Running jobs, over all workers. */
  concurrency: null as number | null,
  /** Starts within any period of this length. */
  rate: null as { readonly jobs: number; readonly perMs: number } | null,
  paused: false,
}
export type QueueSettings = Readonly<typeof defaultSettings>

/** An id that a client has chosen stays in use for this long after the end of its job. */
export const keepNamedMs = 24 * hourMs
export const maxHistory = 10

const Attempt = object({
  token: isIndex,
  /** `lost`: the session of its worker broke off. */
  outcome: oneOf('done', 'failed', 'released', 'lost', 'timed-out', 'cancelled'),
  error: orNull(errorText),
  endedMs: unixMs,
  /** Number of the session that ran it. This and the stack are missing before `since.fairBlame`. */
  worker: optional(isIndex),
  stack: optional(stackText),
})
export type Attempt = ValueOf<typeof Attempt>

/** What has happened to a job since it was added. New jobs share one of these, to save memory. */
export const Runs = object({
  /** Started attempts, without those that were released. */
  attempts: isIndex,
  /** The session that runs it now. */
  session: orNull(name),
  /** Index of the entry that began the running attempt, or 0. */
  token: isIndex,
  /** When the running attempt began, or when the job ended. */
  clusterTimeMs: isIndex,
  /** The last attempts that have ended, oldest first. */
  history: listOf(Attempt, maxHistory),
})
export type Runs = ValueOf<typeof Runs>

export const noRuns: Runs = { attempts: 0, session: null, token: 0, clusterTimeMs: 0, history: [] }

export interface Job {
  readonly id: string
  /** Whether a client has chosen the id. */
  readonly isNamed: boolean
  /** Order of adding. */
  readonly sequence: number
  readonly group: string | null
  /** Higher ones start first. */
  readonly priority: number
  readonly state: JobState
  /** Unix time at which it got its state. While it is delayed: the time at which it is due. */
  readonly atMs: number
  readonly runs: Runs
  /** Its data. When it is done: its result. */
  readonly json: string
}

/** Every job is created here, so that all have the same compact layout in memory. */
export function jobWith(
  { id, isNamed, sequence, group, priority }: Omit<Job, 'state' | 'atMs' | 'runs' | 'json'>,
  state: JobState,
  atMs: number,
  runs: Runs,
  json: string,
): Job {
  return { id, isNamed, sequence, group, priority, state, atMs, runs, json }
}

export function hasEnded({ state }: Job): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled'
}

/** A job that was lost twice may be the cause: it may crash the process that runs it. */
export function isSuspect({ runs: { history } }: Job): boolean {
  return history.length >= 2 && history.filter(({ outcome }) => outcome === 'lost').length >= 2
}

/** Approximate memory of a job, and of an attempt, without their texts. */
export const jobOverheadBytes = 256
const attemptOverheadBytes = 192
const runningOverheadBytes = 128

/** Counts the job in `size`, and returns its bytes. `sign` is 1 to add it, and -1 to take it away. */
export function countJob(size: Size, { id, isNamed, group, state, runs, json }: Job, sign: number): number {
  // An id that the store has made is ASCII.
  let bytes = size.countFixed(jobOverheadBytes + (isNamed ? 0 : id.length), sign) + size.countJson(json, sign)
  if (isNamed) bytes += size.countName(id, sign)
  if (group !== null) bytes += size.countName(group, sign)
  if (state === 'running') bytes += size.countNew(runningOverheadBytes, sign)
  for (const { error, stack } of runs.history) {
    bytes += size.countFixed(attemptOverheadBytes, sign)
    if (error !== null) bytes += size.countName(error, sign)
    if (stack !== undefined) bytes += size.countName(stack, sign)
  }
  return bytes
}
