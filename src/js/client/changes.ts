// The conditions and changes of transactions: their types, and their form in the API.

import { inspect } from 'node:util'
import { readDurationMs } from '../../common/duration.ts'
import { byPublicName, optionRows, rowsFor } from '../../common/job-options.ts'
import { maxChanges } from '../../common/transaction-limits.ts'
import type { JobResponse } from '../../server/api/jobs/job-response.ts'
import { refuseNonNumbers } from './calls/refuse-non-numbers.ts'
import type { Trace } from './jobs/trace.ts'

/** Milliseconds, or a text such as `30s`, `10m` or `1h30m`. */
export type Duration = number | string

export type Condition =
  /** The key has this version. With a `modifiedIndex` of 0, the key must not exist. */
  | { readonly key: string; readonly modifiedIndex: number }
  /** The lock is still held with this fencing token. */
  | { readonly lock: string; readonly fencingToken: number }
  /** The queue has a job with the id `job`. Further fields narrow the condition. */
  | {
      readonly job: string
      readonly queue: string
      /** It is running in the attempt that has this token. */
      readonly token?: number
      /** It is in this state. */
      readonly state?: JobResponse['state']
      /** It still has the `version` that `queue.get` returned. */
      readonly version?: string
      /** Its meta has no entry with this name. */
      readonly lacksMeta?: string
      /** Its meta has an entry with this name. */
      readonly hasMeta?: string
      /** Whether its meta has an entry `awaits:NAME`, which the BullMQ backend uses for flows. */
      readonly awaits?: boolean
      /** In place of all that: the queue has no job with this id. */
      readonly missing?: true
    }

/** Each overrides the setting of the queue for one job. */
export interface JobSettings {
  /** How many attempts this job gets, including the first. Default: the setting of the queue. */
  readonly attempts?: number
  /** The backoff before the first retry of this job. Default: the setting of the queue. */
  readonly minBackoff?: Duration
  /** The longest backoff between two attempts of this job. Default: the setting of the queue. */
  readonly maxBackoff?: Duration
  /**
   * The timeout of each attempt of this job. Default: the setting of the queue.
   *
   * A wait such as `sleep` does not count. A handler that ignores its `signal` keeps its slot, and `onError` hears of
   * that after 3 seconds. For up to 10 seconds, it also holds up the next attempt, its group and its unique key, and
   * counts toward `concurrency`.
   */
  readonly maxRun?: Duration
  /**
   * Retention: how long the job and its `id` are kept after the job is done or cancelled. It does not apply to a failed
   * job. Default: `keepResults` of the queue for the job, and 24 hours for an `id` that you chose.
   *
   * An outage can prolong the time. A kept id takes 56 bytes plus its length. `removeAll('done')` deletes all done
   * jobs and frees the kept ids, so those jobs can be added again. The result stays even if the store fills up, which
   * then refuses new jobs.
   */
  readonly keep?: Duration
  /**
   * The job is cancelled if it has not had its first start this long after it was due. A retry or a sleep never
   * expires. Default: the setting of the queue. That setting also applies to jobs that already wait.
   *
   * An expired job has `expired: true`. It loses its data, so you cannot retry it. For its parent, it counts as failed.
   * The metric `raft_sidecar_queue_events_total` counts it with `event="expired"`.
   */
  readonly expires?: Duration
  /**
   * When the job fails for good, the `queue` gets a job with this `name`, whose data is a `JobFailure`. Default: the
   * setting of the queue.
   *
   * Each new failure of a retried job adds another job. A cancelled or expired job adds none, and neither does the
   * added job. A missing queue is created. On a full store, a queue with `onFailure` or `onUnread` may start no job
   * while its target queue has waiting jobs.
   */
  readonly onFailure?: { readonly queue: string; readonly name?: string }
}

/** The data of a job that `onFailure` has added. It describes the job that has failed. */
export interface JobFailure<Data = unknown> {
  readonly queue: string
  readonly id: string
  readonly name: string | null
  /** A full store keeps only its first 200 characters. */
  readonly error: string
  /** The step that has failed, if there is one. */
  readonly step?: string
  /** Missing if the store was full. Read it with `queue.get(id)` then. */
  readonly data?: Data
}

export interface JobOptions extends JobSettings {
  /**
   * Your own id for the job, which makes the add idempotent. Adding the same id again does nothing while the job
   * exists, and for 24 hours after it has ended. Default: a generated id.
   *
   * A follow-up job cannot reuse the id of the running job. It is not added, and `onError` gets `follow-up-dropped`.
   */
  readonly id?: string
  /** The kind of job. A worker can choose its handler by this name. */
  readonly name?: string
  /** The job starts no earlier than this long after the add. Give either `delay` or `at`. */
  readonly delay?: Duration
  /** The job starts no earlier than this time. A string must be in ISO 8601, with its time zone. */
  readonly at?: Date | string
  /** Jobs of the same group start in the order in which they were added. By default, they run one at a time. */
  readonly group?: string
  /** Jobs with a higher priority start first. Default: 0. */
  readonly priority?: number
  /**
   * A key that deduplicates jobs. While a job with this key has not started, another add does nothing. Once that job
   * has started, the next add creates a job that waits for it to end. That includes its retries. A handler can add its
   * own next run with the same key.
   */
  readonly unique?: string
  /**
   * Debounces, together with `unique`. If the job with that key has not started, it gets the new data and the new due
   * time. It keeps its id, and each option that the new add leaves out.
   */
  readonly replace?: boolean
  /** Limits how long `replace` can postpone a job. The job is due at most this long after it was first added. */
  readonly maxDelay?: Duration
  /**
   * Named JSON values that the job carries beside its data.
   *
   * Avoid names that begin with `awaits:`. They are made for the flows of the BullMQ backend, and are not a way to wait
   * for a webhook. Such an entry keeps the job `blocked` until an update deletes all of them, or sets `unblock`.
   */
  readonly meta?: Readonly<Record<string, unknown>>
}

interface MetaPatch {
  /** Replaces these whole entries of the job's meta. The others stay. `null` is an ordinary value. */
  readonly meta?: Readonly<Record<string, unknown>>
  /** Deletes these entries of the job's meta. */
  readonly deleteMeta?: readonly string[]
}

/**
 * For the BullMQ backend. Where the job waits next among the waiting jobs of its priority. A job with a group keeps its
 * order.
 */
interface Place {
  readonly toFront?: true
  readonly toBack?: true
}

export interface JobUpdate<Data = unknown> extends MetaPatch {
  /** A job with saved steps or children also needs `keepSteps`. Messages stay. A running job refuses new data. */
  readonly data?: Data
  /**
   * With `data`. True keeps the saved steps, the waits, and the children with their data. The job is held if the new
   * data changes its path: then restore the old data. False starts the job over, so its finished steps run again, and
   * its children are cancelled.
   */
  readonly keepSteps?: boolean
  /** The new priority. Jobs with a higher priority start first. */
  readonly priority?: number
  /** For a waiting or delayed job. 0 runs it now. Of several waits, only the earliest moves. */
  readonly delay?: Duration
  /** Like `delay`, but gives the new due time. */
  readonly at?: Date | string
  /**
   * For a failed job, or a done one whose data is kept or given: it gets all its attempts again. A done job repeats all
   * its steps.
   */
  readonly retry?: true
  /** For the flows of the BullMQ backend: the job keeps its entries `awaits:NAME`, but they no longer block it. */
  readonly unblock?: true
  /** For the flows of the BullMQ backend: new entries `awaits:NAME` block the job only if it is blocked already. */
  readonly keepState?: true
}

export type TransactionChange =
  /**
   * Writes the key that `set` names. It expires with its `ttl` or its `session`, which is the `id` from
   * `raft.session()`.
   */
  | { readonly set: string; readonly value: unknown; readonly ttl?: Duration; readonly session?: string }
  /** Deletes the key. */
  | { readonly delete: string }
  /** The key lives for at least this long from now on, without a new version. Watches get no event. */
  | { readonly extend: string; readonly ttl: Duration }
  /**
   * Adds a job to the queue that `addJob` names, and takes the options of a job. `numbered` is for the BullMQ backend:
   * the id is the next number of the queue.
   */
  | ({ readonly addJob: string; readonly data: unknown; readonly numbered?: true } & JobOptions & Place)
  /**
   * Ends the attempt that has this token, with a `result`, an `error`, `release` or `snooze`. A worker does this for
   * you. If that attempt is already over, the whole transaction is refused with status 409. To finish jobs of different
   * queues that share an id, give each its `queue`.
   */
  | ({
      readonly finishJob: string
      readonly token: number
      readonly queue?: string
      readonly result?: unknown
      readonly error?: string
      readonly retryIn?: Duration
      readonly release?: true
      /** The job waits for this time, and spends no attempt. */
      readonly snooze?: Duration
      /** For the BullMQ backend. With `release`: the attempt counts, as if its worker had crashed. */
      readonly lost?: true
      /** For the BullMQ backend. If the job is done or has failed for good, it is deleted at once. */
      readonly delete?: true
      /**
       * For the BullMQ backend. In that case, only so many jobs of that state stay, and only those that are younger.
       */
      readonly trim?: { readonly count?: number; readonly age?: Duration }
    } & MetaPatch &
      Place)
  /**
   * For the BullMQ backend. Starts up to `count` jobs of the queue `takeJobs`, which arrive on the stream of the
   * session.
   */
  | { readonly takeJobs: string; readonly session: string; readonly count: number; readonly wait?: true }
  /** Changes the job with this id, and takes the same fields as `queue.update`. */
  | ({ readonly updateJob: string; readonly queue: string } & JobUpdate & Place)
  /**
   * For the BullMQ backend. Uses up the next number of this queue. The result has it as `id`, for a job that is added
   * later.
   */
  | { readonly drawNumber: string }
  /** Like `send` of a queue. `sendMessage` is the id of the job, and the result has the `status`. */
  | { readonly sendMessage: string; readonly queue: string; readonly name: string; readonly value?: unknown }
  /** Cancels the job with this id. A job that has ended stays as it is. */
  | { readonly cancelJob: string; readonly queue: string }
  /** Deletes the job in any state, and frees its id at once. */
  | { readonly deleteJob: string; readonly queue: string }
  /**
   * For the BullMQ backend. The present listeners of the queue `publish` get the event `published`. Nothing is stored.
   */
  | { readonly publish: string; readonly event: string; readonly data: unknown }

/** For `refuseUnknown`. The compiler names here each row of the table that `JobOptions` lacks. */
export const jobOptions = { ...byPublicName(optionRows, ({ publicName }): keyof JobOptions => publicName), meta: '' }
export const childOptions = { ...byPublicName(rowsFor('child', optionRows), () => ''), meta: '' }

const durations: ReadonlySet<string> = new Set([
  ...optionRows.filter(({ kind }) => kind === 'duration').map(({ publicName }) => publicName),
  ...['ttl', 'retryIn', 'snooze', 'keepResults', 'age', 'pauseFor'],
])
/** Applications often have numbers for these, such as the id of a row. */
const names: ReadonlySet<string> = new Set(['id', 'group', 'unique'])

/** The limit for one transaction of many adds. */
const maxLength = 64 * 1024

export function durationText(duration: Duration): string {
  return typeof duration === 'number' ? `${Math.ceil(duration)}ms` : duration
}

/** Throws TypeError. The caller or the sidecar checks the upper limit. */
export function millisecondsOf(call: string, duration: Duration): number {
  // A time that was calculated from a date may have passed.
  if (typeof duration === 'number' && Number.isFinite(duration)) return Math.max(duration, 0)
  const durationMs = typeof duration === 'string' ? readDurationMs(duration) : Number.NaN
  if (durationMs >= 0) return durationMs
  throw new TypeError(`Cannot ${call} for ${inspect(duration)}: give milliseconds, or a text such as 30s, 1h30m or 3d`)
}

/** The fields with texts in place of the numbers that the API does not take. */
export function withTexts(fields: object): object {
  let changed = fields
  for (const field in fields) {
    const value: unknown = fields[field as keyof object]
    // JSON would leave the function out.
    if (typeof value === 'function' && field === 'onFailure')
      throw new TypeError(
        "Cannot use a function as `onFailure`: give the queue for its jobs, such as { queue: 'dead' }",
      )
    if (typeof value !== 'number') continue
    // A delay that was calculated from a date is negative when that date has passed.
    if (field === 'delay') changed = { ...changed, delay: durationText(Math.max(value, 0)) }
    else if (durations.has(field)) changed = { ...changed, [field]: durationText(value) }
    else if (names.has(field)) changed = { ...changed, [field]: String(value) }
  }
  return changed
}

/** The change as the API takes it. A job that it adds continues the trace, unless it has its own. */
export function changeOf(change: TransactionChange, trace?: Trace): object {
  refuseNonNumbers('transaction or onFinish', change)
  if ('trim' in change && change.trim) return withTexts({ ...change, trim: withTexts(change.trim) })
  if (trace === undefined || !('addJob' in change) || change.meta?.traceparent !== undefined) return withTexts(change)
  const { meta = {} } = change
  // The sidecar must still refuse a meta that is not an object.
  const isObject = typeof meta === 'object' && meta !== null && !Array.isArray(meta)
  return withTexts(isObject ? { ...change, meta: { ...meta, ...trace } } : change)
}

/** Divides adds into transactions. A transaction may name each id only once. */
export function* partsOf<Add extends { readonly text: string; readonly id?: unknown }>(
  adds: readonly Add[],
): Generator<readonly Add[], void, undefined> {
  const part: Add[] = []
  let length = 0
  for (const add of adds) {
    const isRepeat = add.id !== undefined && part.some(({ id }) => String(id) === String(add.id))
    if (part.length === maxChanges || isRepeat || (part.length > 0 && length + add.text.length > maxLength)) {
      yield part.splice(0)
      length = 0
    }
    part.push(add)
    length += add.text.length
  }
  if (part.length > 0) yield part
}
