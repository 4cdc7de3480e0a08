// The calls of a queue that take a filter: finding jobs, and changing all that match.

import type { JobCount } from '../../../server/api/jobs/job-count.ts'
import type { JobResponse } from '../../../server/api/jobs/job-response.ts'
import { type Caller, type CallOptions, defaultTimeoutMs } from '../calls/caller.ts'
import { type PageOptions, paged, read } from '../calls/pages.ts'
import { type ApiRequest, requestOf, retried } from '../calls/request.ts'
import { nowMs } from '../clock.ts'
import { SidecarError } from '../error.ts'
import type { ReadOptions } from '../key-value.ts'

export type { JobCount }
export type JobState = JobResponse['state']
export type JobInfo<Data = unknown, Result = unknown> = JobResponse & { readonly data?: Data; readonly result?: Result }

/** Selects jobs. A job must match every field that is given. */
export interface JobFilter {
  /** The job is in this state. */
  readonly state?: JobState
  /** The job has exactly this name. */
  readonly name?: string
  /** The job belongs to this group. */
  readonly group?: string | number
  /** The job has this unique key. */
  readonly unique?: string | number
  /** The job entered its state at this time or later. For a delayed job, the due time counts. */
  readonly from?: Date | string
  /** Like `from`, but before this time. */
  readonly to?: Date | string
  /**
   * A text in its data, result or last error, or in the error of a step that is in a backoff. A whole id, name, group
   * or unique key also matches. Case, accents and the escapes of JSON do not matter, so `müller` also finds Muller and
   * Mueller. A search reads every job, so narrow a slow one with `state` or `from`.
   */
  readonly search?: string
  /**
   * Whether the job has an open wait for a message. `runAllNow` makes such waits time out, so pass `false` to leave
   * those jobs alone.
   */
  readonly waitsForMessage?: boolean
  /**
   * Whether the job has failed, and `onFailure` has added a job for it. Jobs added for its children do not count. For a
   * failure that was stored before release 0.8, the present setting decides.
   */
  readonly hasFailureJob?: boolean
  /**
   * Whether the job's failure may have been compensated: by its `onFailure` job, by that of a failed descendant, or by
   * its parent. A job is also risky if its work or a descendant's is done, and only the result was refused.
   */
  readonly retryRisk?: boolean
  /** Whether the job has finished a step, which cancelling does not undo. */
  readonly hasFinishedSteps?: boolean
  /**
   * Whether the job is held, which means that its workflow cannot continue. That includes a held job that is trying
   * again, or that waits for a newer worker.
   */
  readonly held?: boolean
}

export interface ListJobsOptions extends JobFilter, PageOptions {
  /**
   * Sorts the jobs by the time in their field `at`, whatever their state. By default, jobs are grouped by state, with
   * the oldest first in each state.
   */
  readonly order?: 'oldest' | 'newest'
}

export interface ChangeJobsOptions extends JobFilter, CallOptions {}

/**
 * The calls that find or change many jobs. A change is not repeated when its outcome is unknown. A job that stops
 * matching is `skipped`. A job that merely starts or saves a step meanwhile is still changed. After an interruption,
 * `raft-sidecar audit` shows how many jobs were changed. Repeat the call for the rest.
 */
export interface ManyJobs<Data, Result> {
  /** Lists the jobs that match. A job that changes between two pages may be skipped, or appear twice. */
  list(options?: ListJobsOptions): AsyncIterable<JobInfo<Data, Result>>
  /** Counts the jobs that match. */
  count(options?: JobFilter & ReadOptions): Promise<number>
  /**
   * Retries the failed jobs that match, and ends the backoffs of jobs and steps. Other waits keep their times. If a
   * match is risky, the call rejects with `retry-risk` and changes nothing, unless you give the filter `retryRisk`. It
   * always skips a child whose parent has ended or has read its failure: retry the parent, or the child by its id.
   */
  retryAll(options?: ChangeJobsOptions): Promise<JobCount>
  /** Cancels the jobs that match and have not ended. It needs a filter. */
  cancelAll(options: ChangeJobsOptions): Promise<JobCount>
  /** Makes the delayed jobs that match due now, which ends their earliest wait. It needs a filter. */
  runAllNow(options: ChangeJobsOptions): Promise<JobCount>
  /**
   * Like `remove`, for all jobs in this state, or for those that match. Results that a parent job still needs are kept.
   */
  removeAll(which: JobState | ChangeJobsOptions, options?: CallOptions): Promise<JobCount>
}

interface Page {
  readonly jobs: readonly never[]
  readonly next: string | null
  readonly count: number
}

const filters = {
  state: '?state',
  name: '?name',
  group: '?group',
  unique: '?unique',
  from: '?from',
  to: '?to',
  search: '?search',
  waitsForMessage: '?waitsForMessage',
  hasFailureJob: '?hasFailureJob',
  retryRisk: '?retryRisk',
  hasFinishedSteps: '?hasFinishedSteps',
  held: '?held',
} as const

/** Returns the calls that find or change many jobs of a queue. `path` is the URL path of the queue's jobs. */
export function manyJobsOf<Data, Result>(caller: Caller, path: string): ManyJobs<Data, Result> {
  /**
   * A search may take longer than an ordinary attempt, and a repeat would begin it again. So each attempt gets all the
   * time that the call has left.
   */
  function attemptsOf(request: ApiRequest, options?: CallOptions) {
    let firstMs: number | undefined
    return () => {
      const atMs = nowMs()
      firstMs ??= atMs
      const leftMs = (options?.timeoutMs ?? defaultTimeoutMs) - (atMs - firstMs)
      return caller.attempt(request, Math.min(Math.max(Math.round(leftMs), 100), 60_000), options?.signal)
    }
  }

  async function readPage(request: ApiRequest, more: ApiRequest['query'], options?: CallOptions): Promise<Page> {
    const whole = { ...request, query: { ...request.query, ...more } }
    return (await caller.repeat(options, attemptsOf(whole, options))) as Page
  }

  /**
   * Sends a change of many jobs once. Such requests take no idempotency key, so a repeat could hit jobs that arrived
   * after the first request.
   */
  async function change(name: string, target: string, options: ChangeJobsOptions | undefined): Promise<JobCount> {
    refuseMissingValues(name, options)
    const request = requestOf(name, target, withTimeTexts(options), { ...retried, ...filters })
    const attempt = attemptsOf(request, options)
    const answer = await caller.repeat(options, () =>
      attempt().catch((error) => {
        if (error instanceof SidecarError && (error.outcome ?? 'not_applied') !== 'not_applied') return error
        throw error
      }),
    )
    if (answer instanceof SidecarError) throw answer
    return answer as JobCount
  }

  return {
    async *list(options) {
      const request = requestOf('list', `GET ${path}`, withTimeTexts(options), {
        ...paged,
        ...filters,
        order: '?order',
      })
      for (let more = {}; ;) {
        const { jobs, next } = await readPage(request, more, options)
        yield* jobs
        if (typeof next !== 'string') return
        more = { after: next }
      }
    },
    async count(options) {
      const request = requestOf('count', `GET ${path}`, withTimeTexts(options), { ...read, ...filters })
      return (await readPage(request, { count: 'true', limit: '1' }, options)).count
    },
    retryAll: (options) => change('retryAll', `POST ${path}/retry`, options),
    cancelAll: (options) => change('cancelAll', `POST ${path}/cancel`, options),
    runAllNow: (options) => change('runAllNow', `POST ${path}/run`, options),
    removeAll: (which, options) =>
      change('removeAll', `DELETE ${path}`, { ...options, ...(typeof which === 'string' ? { state: which } : which) }),
  }
}

/**
 * Refuses a filter field without a value. Otherwise `{ state: 'waiting', group: user.tenant }` without a tenant would
 * reach the jobs of all tenants.
 */
function refuseMissingValues(name: string, options: JobFilter = {}): void {
  for (const [filter, value] of Object.entries(options ?? {})) {
    if (Object.hasOwn(filters, filter) && (value === undefined || value === null))
      throw new TypeError(`Cannot call ${name} with \`${filter}: ${value}\`: give a value, or leave the option out`)
  }
}

/** Returns the options with `from` and `to` as ISO texts instead of Dates. */
function withTimeTexts<Options extends JobFilter>(options: Options | undefined): Options {
  const textOf = (time?: Date | string) => (time instanceof Date ? (time.toJSON() ?? String(time)) : time)
  return { ...(options as Options), from: textOf(options?.from), to: textOf(options?.to) }
}
