// A job and its record. Jobs are immutable, so a snapshot can be written while the queue changes.

import { maxAwaitedMessages, maxStepNameLength, maxWaits, waitKinds } from '../../../common/workflow.ts'
import { isIndex } from '../../json/json.ts'
import { errorText, holdReason, isPlainName, name, stackText, stepName, unixMs } from '../commands/fields.ts'
import { JobSettings, type JobState, jobStates } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import { either, flag, integer, listOf, object, oneOf, optional, orNull, text, type ValueOf } from '../shape.ts'
import { memoryOf, passUtf8Bytes, type Size, utf8BytesOf } from '../size.ts'
import type { Meta } from './meta.ts'

export const maxHistory = 10

/**
 * How an attempt can end. `lost` means that the worker's session broke off. `released`, `snoozed` and `blocked` do not
 * count against the job's limit of attempts.
 */
export const outcomes = ['done', 'failed', 'released', 'lost', 'timed-out', 'cancelled', 'snoozed', 'blocked'] as const

const Attempt = object({
  token: isIndex,
  outcome: oneOf(...outcomes),
  error: orNull(errorText),
  endedMs: unixMs,
  /** Number of the session that ran the attempt. This and the following fields are missing before cluster version 9. */
  worker: optional(isIndex),
  label: optional(name),
  startedMs: optional(unixMs),
  stack: optional(stackText),
  /** The step in which the attempt failed. From cluster version 10 on. */
  step: optional(name),
})
export type Attempt = ValueOf<typeof Attempt>

/** Why and since when a workflow is held: it cannot continue, for example because its code changed. See holds.ts. */
const Hold = object({
  /** Why the workflow cannot continue. `reason` and `step` are missing if the store had no room for them. */
  reason: optional(holdReason),
  step: optional(stepName),
  forNewerWorker: optional(oneOf(true)),
  /** Since when the workflow has been unable to continue, over all consecutive attempts. */
  sinceMs: unixMs,
  /** Whether the workflow is unlikely to continue unless a person acts. */
  isStuck: flag,
  /** Number of the session whose worker last reported that the workflow cannot continue. */
  worker: isIndex,
})
export type Hold = ValueOf<typeof Hold>

/** A job's record of attempts: the running one and past ones. All new jobs share one empty record, to save memory. */
export const Runs = object({
  /** Number of started attempts that count against the job's limit of attempts. */
  attempts: isIndex,
  /** The session that runs the job now. */
  session: orNull(name),
  /** Index of the entry that began the running attempt, or 0. */
  token: isIndex,
  /** Cluster time at which the running attempt began, or at which the job ended. */
  clusterTimeMs: isIndex,
  /** The last attempts that have ended, oldest first. */
  history: listOf(Attempt, maxHistory),
  /**
   * The token and outcome of the last attempt, if it was left out of `history` for lack of room. From cluster version
   * 10 on.
   */
  unrecorded: optional(object({ token: isIndex, outcome: oneOf(...outcomes) })),
  /** The job was cancelled because of `expires`. From cluster version 10 on. */
  hasExpired: optional(oneOf(true)),
  /**
   * Set if the last attempt found that the workflow cannot continue. It stays set while the next attempt runs. From
   * cluster version 12 on.
   */
  held: optional(Hold),
})
export type Runs = ValueOf<typeof Runs>

export const noRuns: Runs = { attempts: 0, session: null, token: 0, clusterTimeMs: 0, history: [] }

const Parent = object({
  queue: isPlainName,
  id: name,
  /** The number that the parent and its children share. See families.ts. */
  family: isIndex,
  step: name,
  position: isIndex,
  /** Whether the parent may still read this child. While that is so, no retention limit deletes the child. */
  isPinned: flag,
  /**
   * The number of the family that the job's topmost ancestor heads. Missing if that ancestor is the parent, and before
   * cluster version 10. See begun.ts.
   */
  root: optional(isIndex),
  /**
   * Set while the job is cancelled only until its parent's retry. The job then continues as `blocked`, or is due at
   * this Unix time. See shelving.ts.
   */
  shelved: optional(either(oneOf('blocked'), isIndex)),
})
export type Parent = ValueOf<typeof Parent>

/** How a job continues when its signals have come. See signals.ts. */
const Awaiting = object({
  /** Delay before the job continues, counted from its last signal. */
  delayMs: optional(isIndex),
  atMs: optional(isIndex),
  /** Whether the job waits for its children once its signals have come. */
  forChildren: optional(flag),
})
export type Awaiting = ValueOf<typeof Awaiting>

const Wait = object({
  kind: oneOf(...waitKinds),
  name: stepName,
  startedMs: unixMs,
  /** The Unix time at which the wait ends: its deadline, or when its message came. Null in a wait for child jobs. */
  untilMs: orNull(isIndex),
  /** For `waitForAny`: the names of its messages, one on each line. A list would take three times the memory. */
  anyOf: optional(text(0, maxAwaitedMessages * (maxStepNameLength + 1))),
  /** The name of the first message of `anyOf` that arrived, if it arrived in time. */
  winner: optional(stepName),
})
export type Wait = ValueOf<typeof Wait>

/** What the handler of a job waits for. waits.ts explains how these waits begin and end. */
const Waits = object({
  /** The open waits, earliest first. Waits for children come last. */
  open: listOf(Wait, maxWaits),
  /**
   * The number that the next ended wait gets, so that every replay sees the waits end in the same order. Set only while
   * the job is suspended.
   */
  nextOutcome: optional(integer(0, limits.outcomeNumber)),
})
export type Waits = ValueOf<typeof Waits>

/** The details of a job in a snapshot, without its meta. A missing field has the value of `noDetails`. */
export const SavedDetails = object({
  name: optional(name),
  /** Unix time at which the job was added. Missing when `addedMsOf` can derive it from the id or `atMs`. */
  addedMs: optional(unixMs),
  settings: optional(JobSettings),
  unique: optional(name),
  parent: optional(Parent),
  /** The number of the family that holds this job's own children. */
  family: optional(isIndex),
  /**
   * The step that failed the job, itself or through its children. A retry of the job runs that step or those children
   * again.
   */
  failedStep: optional(name),
  /** Further steps whose children the retry runs again. See fixed-outcomes.ts. */
  otherFailedSteps: optional(listOf(name, limits.patchEntries)),
  /**
   * Whether `onFailure` has added a job for this one. Set at the final failure, from cluster version 12 on. See
   * failure-mark.ts.
   */
  hasFailureJob: optional(flag),
  /** Set while the job is failed although its work has succeeded. From cluster version 15 on. See retry-risks.ts. */
  isWorkDone: optional(oneOf(true)),
  /**
   * Set while the job sleeps, is blocked, or waits for its unique key. Such a job cannot start, and does not hold up
   * the later jobs of its group. See `phaseOf` in life.ts.
   */
  isAway: optional(flag),
  /** How the job continues after its signals. Set while signals block the job. */
  awaiting: optional(Awaiting),
  /** Counts the updates to the job, so that each one changes the result of `jobVersion`. */
  edits: optional(isIndex),
  /**
   * A request to put the job at the front or the back of the waiting jobs. Once the job is at the front, this is the
   * sequence number with which it went there. See places.ts.
   */
  place: optional(either(oneOf('front', 'back'), isIndex)),
  waits: optional(Waits),
  /**
   * The number of the first ended wait on which no handler is known to have acted. Messages that this wait or a later
   * one received still count as unread. Missing if there is no such message. See unseen.ts.
   */
  unseen: optional(isIndex),
})
type Saved = ValueOf<typeof SavedDetails>

/** The optional parts of a job, such as its own settings, its parent and its meta. */
export type Details = { readonly [Name in keyof Saved]-?: Saved[Name] | undefined } & { readonly meta: Meta | null }

/** The empty details, which all plain jobs share. Other details begin as a copy, so that all have one memory layout. */
export const noDetails: Details = {
  name: undefined,
  addedMs: undefined,
  settings: undefined,
  unique: undefined,
  parent: undefined,
  family: undefined,
  failedStep: undefined,
  otherFailedSteps: undefined,
  hasFailureJob: undefined,
  isWorkDone: undefined,
  isAway: undefined,
  awaiting: undefined,
  edits: undefined,
  place: undefined,
  waits: undefined,
  unseen: undefined,
  meta: null,
}

export interface Job {
  readonly id: string
  /** Whether a client has chosen the id. */
  readonly isNamed: boolean
  /** A number that orders the jobs as they were added. A job gets a new number when it goes to the end of its group. */
  readonly sequence: number
  readonly group: string | null
  /** Jobs with a higher priority start first. */
  readonly priority: number
  readonly state: JobState
  /** Unix time at which the job got its state. For a delayed job: the time at which it is due. */
  readonly atMs: number
  readonly runs: Runs
  /** The job's data or result, as JSON text. Read it with `dataOf` or `resultOf`, unless only its size matters. */
  readonly json: string
  readonly details: Details
}

/** Returns a copy of the job with the changes. Every job is created here, so all have one compact memory layout. */
export function jobWith(job: Job, changes: Partial<Job> = noChanges): Job {
  const next = {
    id: job.id,
    isNamed: job.isNamed,
    sequence: changes.sequence ?? job.sequence,
    group: changes.group === undefined ? job.group : changes.group,
    priority: changes.priority ?? job.priority,
    state: changes.state ?? job.state,
    atMs: changes.atMs ?? job.atMs,
    runs: changes.runs ?? job.runs,
    json: changes.json ?? job.json,
    details: changes.details ?? job.details,
  }
  if (next.json === job.json) passUtf8Bytes(job, next, job.json)
  return next
}

const noChanges: Partial<Job> = {}

/** Returns the bytes that the job's data or result counts for. */
export function jsonMemoryOf(job: Pick<Job, 'json'>): number {
  return memoryOf(job.json, utf8BytesOf(job, job.json))
}

/** Returns the bytes that any change of the job may have to read: its meta, and the errors of its attempts. */
export function workBytesOf({ details, runs }: Job): number {
  let bytes = details.meta?.bytes ?? 0
  for (const { error, stack } of runs.history) bytes += (error?.length ?? 0) + (stack?.length ?? 0)
  return bytes
}

/**
 * The job's data. Undefined when the job is done, or cancelled and not shelved. The queue may keep the data of a done
 * job: see kept-data.ts.
 */
export function dataOf(job: Job): string | undefined {
  return isOpenOrShelved(job) || job.state === 'failed' ? job.json : undefined
}

export function resultOf({ state, json }: Job): string | undefined {
  return state === 'done' ? json : undefined
}

export function hasEnded({ state }: Job): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled'
}

/** Whether the job is cancelled only until a retry of its parent continues it. See shelving.ts. */
export function isShelved({ details }: Job): boolean {
  return details.parent?.shelved !== undefined
}

export function isOpenOrShelved(job: Job): boolean {
  return !hasEnded(job) || isShelved(job)
}

export function hasStarted({ runs }: Job): boolean {
  return runs !== noRuns
}

/** Returns the job's workflow version. Undefined for a plain job, and for a workflow that has not begun. */
export function workflowVersionOf({ details: { meta, waits } }: Job): number | undefined {
  return meta?.pinnedVersion ?? (waits !== undefined || (meta !== null && meta.records > 0) ? 1 : undefined)
}

/** Whether the job has lost its worker twice. Such a job may be what crashes the process that runs it. */
export function isSuspect({ runs: { history } }: Job): boolean {
  return history.length >= 2 && history.filter(({ outcome }) => outcome === 'lost').length >= 2
}

/**
 * Whether the job is a done or shelved child whose result its parent still needs. Bulk deletions skip it, because
 * deleting it would fail the parent.
 */
export function isAwaitedResult(job: Job): boolean {
  return (job.state === 'done' || isShelved(job)) && job.details.parent?.isPinned === true
}

/** Returns the token and outcome of the last ended attempt, even if that attempt was left out of the history. */
export function lastEndOf({ unrecorded, history }: Runs): Pick<Attempt, 'token' | 'outcome'> | undefined {
  return unrecorded ?? history.at(-1)
}

/** Returns `runs` with the attempt that has just ended left out of the history. Only its token and outcome are kept. */
export function unrecorded(job: Job, runs: Runs): Runs {
  const { token, outcome } = runs.history.at(-1) as Attempt
  return { ...runs, history: job.runs.history, unrecorded: { token, outcome } }
}

/** How the attempt with this token has ended, if the job still knows it. */
export function outcomeOf({ unrecorded, history }: Runs, token: number): Attempt['outcome'] | undefined {
  return unrecorded?.token === token ? unrecorded.outcome : history.find((ended) => ended.token === token)?.outcome
}

/** Whether the job is in the backoff after a failed attempt, as opposed to a delay that it asked for. */
export function isPausing({ state, runs }: Job): boolean {
  return state === 'delayed' && runs.attempts > 0 && lastEndOf(runs)?.outcome !== 'snoozed'
}

/**
 * Returns the Unix time at which the job was added, or null for some jobs of earlier releases. Most jobs do not store
 * it: a generated id begins with that time, and an unchanged job has it in `atMs`.
 */
export function addedMsOf(job: Job): number | null {
  if (job.details.addedMs !== undefined) return job.details.addedMs
  if (!job.isNamed && /^\d+-\d+$/.test(job.id)) return Number.parseInt(job.id, 10)
  return job.state === 'waiting' && !hasStarted(job) ? job.atMs : null
}

/**
 * Returns a text that changes whenever the job changes. The text contains no log index, because `recover` renumbered
 * log indexes until release 0.8.
 */
export function jobVersion(job: Job): string {
  const { sequence, atMs, runs, details } = job
  const state = isShelved(job) ? jobStates.length : jobStates.indexOf(job.state)
  return [sequence, details.edits ?? 0, state, runs.attempts, atMs].map((n) => n.toString(36)).join('-')
}

/** Approximate memory of a job without its texts. The constants below give the same for its optional parts. */
export const jobOverheadBytes = 256
const attemptOverheadBytes = 192
const holdOverheadBytes = 128
const runningOverheadBytes = 128
export const detailsOverheadBytes = 128
const partOverheadBytes = { settings: 96, onFailure: 96, unique: 64, parent: 256, waits: 256, wait: 224, anyOf: 40 }

/** Counts the job in `size`, and returns its bytes. `sign` is 1 to add it, and -1 to take it away. */
export function countJob(size: Size, job: Job, sign: number): number {
  const { id, isNamed, group, state, runs, json, details } = job
  // An id that the store has made is ASCII.
  const fixedBytes = jobOverheadBytes + (isNamed ? 0 : id.length) + (details === noDetails ? 0 : detailsBytes(details))
  let bytes = size.countFixed(fixedBytes, sign) + size.countJson(json, sign, utf8BytesOf(job, json))
  if (isNamed) bytes += size.countName(id, sign)
  // A job with a client's id needs a `details` object to store when it was added. Count that object once the job has
  // run or has a group. Until then, `jobOverheadBytes` covers it.
  const needsTime = isNamed || details.addedMs !== undefined
  if (needsTime && (runs !== noRuns || group !== null)) bytes += size.countNew(detailsOverheadBytes, sign)
  if (group !== null) bytes += size.countName(group, sign)
  if (state === 'running') bytes += size.countNew(runningOverheadBytes, sign)
  if (runs.held?.reason !== undefined)
    bytes += size.countFixed(holdOverheadBytes + memoryOf(runs.held.reason) + memoryOf(runs.held.step ?? ''), sign)
  for (const { error, stack, step } of runs.history) {
    bytes += size.countFixed(attemptOverheadBytes, sign)
    if (error !== null) bytes += size.countName(error, sign)
    if (stack !== undefined) bytes += size.countName(stack, sign)
    if (step !== undefined) bytes += size.countName(step, sign)
  }
  return bytes
}

/** Returns the approximate memory of a job's details. Only the parts that a user has given count. */
export function detailsBytes({ name, settings, unique, parent, place, waits, meta }: Details): number {
  if ((name ?? settings ?? unique ?? parent ?? place ?? waits ?? meta) === null) return 0
  let bytes = detailsOverheadBytes + (meta?.bytes ?? 0)
  if (name !== undefined) bytes += memoryOf(name)
  if (settings !== undefined) bytes += partOverheadBytes.settings
  const target = settings?.onFailure
  if (target) bytes += partOverheadBytes.onFailure + target.queue.length + memoryOf(target.name ?? '')
  if (unique !== undefined) bytes += partOverheadBytes.unique + memoryOf(unique)
  if (parent !== undefined) bytes += partOverheadBytes.parent + memoryOf(parent.step)
  if (waits !== undefined) bytes += waitsBytes(waits)
  return bytes
}

/**
 * Returns the approximate memory of a job's open waits. Each wait counts for more than the record that will replace it
 * in the meta, so starting the job needs no extra room.
 */
export function waitsBytes({ open }: Waits): number {
  let bytes = partOverheadBytes.waits
  for (const { name, anyOf } of open) {
    bytes += partOverheadBytes.wait + memoryOf(name)
    if (anyOf !== undefined) bytes += partOverheadBytes.anyOf + memoryOf(anyOf)
  }
  return bytes
}
