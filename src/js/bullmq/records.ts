// A job of BullMQ as a record of the store, and back. A job without options that succeeds at once has no meta at all.

import type { JobJson, JobsOptions, ParentKeys } from 'bullmq'
import type { JobResponse } from '../../server/api/jobs/job-response.ts'
import { hashOf } from './names.ts'
import { checkJobOptions } from './option-uses.ts'
import { type ApiFields, apiDuration, maxDurationMs } from './plan.ts'

/** The entries of a job's meta. Flows and logs have further ones. */
export interface BullMeta {
  readonly opts?: JobsOptions
  /** Only for a name that the store does not take. */
  readonly name?: string
  /** Only for a delayed job. Otherwise the time of the store counts. */
  readonly timestamp?: number
  readonly progress?: JobJson['progress']
  /** Replaces the data, if the job got it while it ran elsewhere or had ended. */
  readonly data?: unknown
  /** Hash of the data that `data` replaces. When an operator edits the job, the new data counts. */
  readonly replacedData?: string
  /** Replaces `opts.delay`. */
  readonly delay?: number
  /** Without the attempt that has completed the job. */
  readonly attemptsMade?: number
  /** The starts that `attempts` of the record does not count. */
  readonly otherStarts?: number
  /** The lost attempts at the end of the last attempt that was not lost. */
  readonly stalls?: number
  readonly failedReason?: string
  readonly stacktrace?: readonly string[]
  /** The next worker fails the job with this reason, and does not run it. */
  readonly deferredFailure?: string
  readonly parent?: ParentKeys
  readonly repeatJobKey?: string
  readonly processedBy?: string
  readonly [name: string]: unknown
}

export type JobRecord = Omit<JobResponse, 'meta'> & { readonly meta?: BullMeta }

/** The event `job` of a session. */
export interface StartedJob {
  readonly queue: string
  readonly id: string
  readonly token: number
  readonly attempt: number
  readonly name?: string
  readonly priority?: number
  readonly lost?: number
  readonly addedAt?: string
  readonly startedAt?: string
  readonly meta?: BullMeta
  readonly data: unknown
}

/** A job that completes, or fails for good. */
export interface Ending {
  readonly id: string
  /** As at the start of the attempt in round 0. After a condition has failed, it is read again. */
  readonly meta: BullMeta
  readonly round: number
  readonly state: 'completed' | 'failed'
  /** The result, or the reason of the failure. */
  readonly value: unknown
  /** The finish deletes the job. */
  readonly isRemoved: boolean
}

/** What `addChangeOf` needs of a job. */
export type NewJob = Pick<JobJson, 'name' | 'data' | 'opts' | 'timestamp' | 'parent' | 'repeatJobKey'>

const storableName = /^[^\p{Surrogate}\r\n\uFEFF]{1,100}$/u

/** The change that adds the job. Without an id, it gets the next number of its queue. */
export function addChangeOf(storeName: string, job: NewJob, id?: string): ApiFields {
  const { name, opts, timestamp, parent, repeatJobKey } = job
  const { delay = 0, priority, lifo } = opts
  checkJobOptions(opts)
  const hasName = typeof name === 'string' && storableName.test(name)
  const meta = {
    opts: arePlain(opts) ? undefined : opts,
    name: hasName ? undefined : name,
    timestamp: delay > 0 && !opts.timestamp ? timestamp : undefined,
    parent,
    repeatJobKey,
  }
  return {
    addJob: storeName,
    id: id || undefined,
    numbered: id ? undefined : true,
    name: hasName ? name : undefined,
    priority: priority ? -priority : undefined,
    ...(delay > 0 && dueTimeOf(opts)),
    toFront: lifo && !priority && !(delay > 0) ? true : undefined,
    toBack: delay > 0 ? true : undefined,
    meta: Object.values(meta).some((value) => value !== undefined) ? meta : undefined,
    data: JSON.parse(job.data ?? '{}'),
  }
}

/** Without a timestamp of the program, the delay counts from now, whatever the clock of this machine says. */
export function dueTimeOf({ delay = 0, timestamp }: JobsOptions): ApiFields {
  if (!timestamp) return { delay: apiDuration(delay) }
  return { at: new Date(Math.min(Math.max(timestamp + delay, 0), Date.now() + maxDurationMs)).toISOString() }
}

function arePlain(opts: JobsOptions): boolean {
  for (const name in opts) {
    const value = opts[name as keyof JobsOptions]
    if (value !== undefined && !(name === 'attempts' && value === 0)) return false
  }
  return true
}

export function jobJsonOf(record: JobRecord): JobJson {
  const { state, meta = {}, history, attempts } = record
  const job = commonOf(record, meta)
  const hasEnded = state === 'done' || state === 'failed' || state === 'cancelled'
  const last = history.at(-1)
  const wasRetried = !hasEnded && attempts === 0 && (last?.outcome === 'done' || last?.outcome === 'failed')
  const startedAt = state === 'running' ? record.at : wasRetried ? undefined : last?.startedAt
  job.attemptsStarted += attempts
  job.stalledCounter = Math.max(history.filter(({ outcome }) => outcome === 'lost').length, meta.stalls ?? 0)
  if (startedAt !== undefined) job.processedOn = Date.parse(startedAt)
  if (hasEnded) job.finishedOn = Date.parse(record.at)
  if (state === 'delayed' || state === 'blocked') job.delay = meta.delay ?? meta.opts?.delay ?? 0
  if (state === 'failed') job.failedReason ??= record.error ?? ''
  if (state === 'done') {
    job.attemptsMade++
    job.returnvalue = JSON.stringify(record.result ?? null)
  }
  return job
}

export function jobJsonOfStarted(started: StartedJob): JobJson {
  const job = commonOf(started, started.meta ?? {})
  const nowMs = Date.now()
  job.attemptsStarted += started.attempt
  job.stalledCounter = started.lost ?? 0
  // BullMQ first renews a lock some time after this moment, so it must not be in the future of this machine.
  job.processedOn = started.startedAt === undefined ? nowMs : Math.min(Date.parse(started.startedAt), nowMs)
  return job
}

function commonOf({ id, name, data, priority, addedAt }: JobRecord | StartedJob, meta: BullMeta): JobJson {
  const { opts = { attempts: 0 }, parent } = meta
  return {
    id,
    name: name ?? meta.name ?? '',
    data: JSON.stringify(dataOf(data, meta)) ?? '{}',
    opts,
    progress: meta.progress ?? 0,
    timestamp: meta.timestamp ?? (opts.timestamp || Date.parse(addedAt ?? '') || 0),
    delay: 0,
    priority: priority ? -priority : 0,
    attemptsMade: meta.attemptsMade ?? 0,
    attemptsStarted: meta.otherStarts ?? 0,
    stalledCounter: 0,
    failedReason: meta.failedReason,
    stacktrace: meta.stacktrace && JSON.stringify(meta.stacktrace),
    returnvalue: undefined,
    deferredFailure: meta.deferredFailure,
    parent,
    parentKey: parent && `${parent.queueKey}:${parent.id}`,
    repeatJobKey: meta.repeatJobKey,
    deduplicationId: opts.deduplication?.id,
    processedBy: meta.processedBy,
    // BullMQ's type has texts where Redis gives nothing.
  } as unknown as JobJson
}

export function metaWithData(record: JobRecord, data: unknown): BullMeta {
  return { data, ...(record.data !== undefined && { replacedData: hashOf(JSON.stringify(record.data)) }) }
}

function dataOf(stored: unknown, { data, replacedData }: BullMeta): unknown {
  if (data === undefined) return stored
  const isEdited = stored !== undefined && replacedData !== undefined && hashOf(JSON.stringify(stored)) !== replacedData
  return isEdited ? stored : data
}

/** The counts for `updateJob` with `retry`, after which the record counts its attempts from 0. */
export function countsAfterRetry(record: JobRecord, resetsMade = false, resetsStarted = false): BullMeta {
  const { attemptsMade, attemptsStarted } = jobJsonOf(record)
  return { attemptsMade: resetsMade ? 0 : attemptsMade, otherStarts: resetsStarted ? 0 : attemptsStarted }
}

/** A job that was cancelled through the API or the dashboard counts as failed. */
export function stateOf({ state, priority }: Pick<JobRecord, 'state' | 'priority'>) {
  const states = {
    waiting: priority === 0 ? 'waiting' : 'prioritized',
    delayed: 'delayed',
    blocked: 'waiting-children',
    running: 'active',
    done: 'completed',
    failed: 'failed',
    cancelled: 'failed',
  } as const
  return states[state]
}
