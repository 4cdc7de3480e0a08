// What a transaction can test and change of a job. The JSON of users is a string here, so that it stays exactly as it
// was sent.

import {
  addOptionRows,
  byName,
  type JobOption,
  jobSettingRows,
  type KindOf,
  type OptionKind,
  type OptionName,
  type OptionRow,
  rowsFor,
} from '../../../common/job-options.ts'
import { maxAwaitedMessages, maxWaits, waitKinds } from '../../../common/workflow.ts'
import { isIndex } from '../../json/json.ts'
import { flag, integer, listOf, object, oneOf, optional, orNull, type Shape, tuple, type ValueOf } from '../shape.ts'
import {
  durationMs,
  errorText,
  failureTarget,
  holdReason,
  isPlainName,
  jsonText,
  name,
  priority,
  stackText,
  stepName,
  unixMs,
} from './fields.ts'
import { limits } from './limits.ts'

export const jobStates = ['waiting', 'delayed', 'running', 'failed', 'done', 'cancelled', 'blocked'] as const
export type JobState = (typeof jobStates)[number]

export const jobName = { queue: isPlainName, id: name }

/** The job exists, and all that is given holds. */
export const JobCondition = object({
  op: oneOf('job'),
  ...jobName,
  token: optional(isIndex),
  state: optional(oneOf(...jobStates)),
  version: optional(name),
  /** Its meta has no entry with this name. So a step and its changes are saved only once. */
  lacksMeta: optional(name),
  hasMeta: optional(name),
  /** For the BullMQ backend. Whether its meta has a signal. See jobs/signals.ts. */
  awaits: optional(flag),
  /** In place of all that: the queue has no job with this id. */
  isMissing: optional(flag),
})
export type JobCondition = ValueOf<typeof JobCondition>

/** Sets whole entries, or deletes them with null. */
const MetaPatch = listOf(tuple(name, orNull(jsonText)), limits.patchEntries)
export type MetaPatch = ValueOf<typeof MetaPatch>

const shapeOfKind = {
  name: () => name,
  count: ({ least = 1 }) => integer(least, limits.count),
  priority: () => priority,
  duration: ({ least = 0 }) => integer(least, limits.durationMs),
  time: () => unixMs,
  flag: () => flag,
  /** Null: none, whatever the queue has. See jobs/on-failure.ts. */
  target: () => orNull(failureTarget),
} satisfies Readonly<Record<OptionKind, (option: JobOption) => Shape<unknown>>>

type OptionValue<Name extends OptionName> = ValueOf<ReturnType<(typeof shapeOfKind)[KindOf<Name>]>>

function shapesOf<Name extends OptionName>(rows: readonly OptionRow<Name>[]) {
  return byName(rows, (row: OptionRow) => optional<unknown>(shapeOfKind[row.kind](row))) as {
    readonly [Own in Name]: Shape<OptionValue<Own> | undefined>
  }
}

/** Each replaces the setting of the queue. `keepMs` replaces `keepResultsMs`, and the 24 hours of a chosen id. */
export const JobSettings = object(shapesOf(jobSettingRows))
export type JobSettings = ValueOf<typeof JobSettings>

/** The job of a schedule, without its data. */
export const jobTarget = {
  queue: isPlainName,
  ...shapesOf(rowsFor('schedule', addOptionRows)),
  settings: optional(JobSettings),
}
export const JobTarget = object(jobTarget)
export type JobTarget = ValueOf<typeof JobTarget>

const dueTime = { delayMs: optional(durationMs), atMs: optional(unixMs) }
/** For the BullMQ backend. See jobs/places.ts. */
const placeRequest = { toFront: optional(flag), toBack: optional(flag) }

export const AddJob = object({
  op: oneOf('add'),
  queue: isPlainName,
  json: jsonText,
  ...shapesOf(addOptionRows),
  settings: optional(JobSettings),
  ...placeRequest,
  /** For the BullMQ backend. Without `id`: its id is the next number of the queue. */
  numbered: optional(flag),
  meta: optional(MetaPatch),
  /** A child has no `id` and no `unique`. */
  parent: optional(object({ ...jobName, token: isIndex, step: name, position: integer(0, limits.children - 1) })),
})
export type AddJob = ValueOf<typeof AddJob>

/** A job keeps these names as the lines of one text. */
function isListedName(value: unknown): value is string {
  return stepName(value) && !value.includes('\n')
}

const AskedWait = object({
  kind: oneOf(...waitKinds),
  name: stepName,
  /** Children have no duration. */
  durationMs: optional(durationMs),
  /** For the kind `message`: the first of these ends the wait, and `name` only names the wait. */
  messages: optional(listOf(isListedName, maxAwaitedMessages)),
})
export type AskedWait = ValueOf<typeof AskedWait>

const AskedHold = object({ reason: holdReason, step: optional(stepName), forNewerWorker: optional(flag) })
export type AskedHold = ValueOf<typeof AskedHold>

export const FinishJob = object({
  op: oneOf('finish'),
  id: name,
  token: isIndex,
  /** Needed only when jobs of several queues have the same id and token. */
  queue: optional(isPlainName),
  /**
   * `blocked`: the job waits for its children and signals. `lost` is for the BullMQ backend: as if the session of its
   * worker had broken off.
   */
  outcome: oneOf('done', 'failed', 'released', 'snoozed', 'blocked', 'lost'),
  json: optional(jsonText),
  error: optional(errorText),
  stack: optional(stackText),
  /** Replaces the back-off of the queue. Null: the job gets no further attempt. For a snooze, this is its length. */
  retryInMs: optional(orNull(durationMs)),
  /** With a snooze: the other jobs of the group do not wait for this one. */
  leavesGroup: optional(flag),
  /** With a snooze: why the worker cannot run the job. See jobs/holds.ts. */
  held: optional(AskedHold),
  /** With a snooze, from `since.resetAttempts` on: the job gets all its attempts again. */
  resetsAttempts: optional(flag),
  /** With a failure, from `since.workDone` on: only the result was refused. See jobs/retry-risks.ts. */
  isWorkDone: optional(flag),
  /** With a failure: this step or its children are the cause. No attempt follows, and a retry runs them again. */
  failedStep: optional(name),
  /** With a failure: the step in which it has happened. It is only shown. */
  step: optional(name),
  /** With `snoozed` or `blocked`: what the handler waits for. See jobs/waits.ts. */
  waits: optional(listOf(AskedWait, maxWaits)),
  nextOutcome: optional(integer(0, limits.outcomeNumber)),
  meta: optional(MetaPatch),
  ...placeRequest,
  /** For the BullMQ backend, like `trim`. See jobs/trimming.ts. `count` is the number of jobs that stay. */
  deletes: optional(flag),
  trim: optional(object({ count: optional(isIndex), ageMs: optional(durationMs) })),
})
export type FinishJob = ValueOf<typeof FinishJob>

/**
 * For the BullMQ backend. See jobs/takes.ts. A count of 0 withdraws the credit that waits. Without `waits`, the session
 * then stops taking.
 */
export const TakeJobs = object({
  op: oneOf('take'),
  queue: isPlainName,
  session: name,
  count: integer(0, limits.itemsPerEntry),
  waits: optional(flag),
  /** From `since.jobLocks` on: the `lockDuration` of the worker. See jobs/stopping.ts. */
  lockMs: optional(durationMs),
})
export type TakeJobs = ValueOf<typeof TakeJobs>

export const UpdateJob = object({
  op: oneOf('update-job'),
  ...jobName,
  ...dueTime,
  ...placeRequest,
  json: optional(jsonText),
  /** The new data leaves its steps, waits and children as they are. */
  keepsSteps: optional(flag),
  /**
   * The new data may delete saved steps. Release 0.12 ignores this field and deletes them anyway, so it is right at
   * every cluster version. That release would reject the whole entry for `keepsSteps: false`.
   */
  clearsSteps: optional(flag),
  /** The backoffs of its steps are over now. It goes with `retry`, or with a delay of 0. */
  endsBackoffs: optional(flag),
  meta: optional(MetaPatch),
  priority: optional(priority),
  /** For a failed or done job: it gets all its attempts again. */
  retry: optional(flag),
  /** For the BullMQ backend. Its signals do not block it, although they stay in its meta. */
  unblock: optional(flag),
  /** For the BullMQ backend. New signals do not block it. If it is blocked already, it also waits for them. */
  keepsState: optional(flag),
})
export type UpdateJob = ValueOf<typeof UpdateJob>

/** See jobs/messages.ts. */
export const SendMessage = object({ op: oneOf('send'), ...jobName, name: stepName, json: jsonText })
export type SendMessage = ValueOf<typeof SendMessage>
