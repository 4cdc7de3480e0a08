// The calls for one queue of jobs.

import type { JobResponse } from '../../api/jobs/job-response.ts'
import type { QueueSettingsRequest } from '../../api/jobs/queue-settings.ts'
import type { QueueResponse } from '../../api/jobs/queues.ts'
import type { Caller, CallOptions, OnceOptions } from '../calls/caller.ts'
import { itemsOf, type PageOptions, paged, read } from '../calls/pages.ts'
import { refuseNonNumbers } from '../calls/refuse-non-numbers.ts'
import { refuseUnknown } from '../calls/refuse-unknown.ts'
import { call, jsonOf, once, requestOf } from '../calls/request.ts'
import { Retries } from '../calls/retries.ts'
import { nowMs } from '../clock.ts'
import { hasCode, ownError, SidecarError } from '../error.ts'
import type { ReadOptions } from '../key-value.ts'
import {
  type Duration,
  durationText,
  type JobOptions,
  type TransactionResponse,
  type Transactions,
} from '../transactions.ts'
import type { JobHandler } from './attempt.ts'
import { JobWaits } from './job-waits.ts'
import type { Worker, Workers, WorkOptions } from './workers.ts'

export type JobState = JobResponse['state']
export type JobInfo<Data = unknown, Result = unknown> = JobResponse & { readonly data?: Data; readonly result?: Result }

type DurationSetting = 'minBackoff' | 'maxBackoff' | 'maxRun' | 'keepResults'
export type QueueSettings = Omit<QueueSettingsRequest, DurationSetting> & { [Name in DurationSetting]?: Duration }

export interface AddOptions extends JobOptions, CallOptions {}

export interface AddedJob {
  readonly id: string
  /** The id was in use, so nothing was added. */
  readonly existed: boolean
}

export interface Queue<Data = unknown, Result = unknown> {
  readonly name: string
  /** Adds the job exactly once, however often the request is sent. */
  add(data: Data, options?: AddOptions): Promise<AddedJob>
  /** Adds the jobs in this order, up to 128 in each step. After an error, the jobs of earlier steps stay. */
  addMany(data: readonly Data[], options?: Omit<AddOptions, 'id'>): Promise<readonly AddedJob[]>
  /** Runs the handler for each job. What it returns is the result, and what it throws fails the attempt. */
  work(handler: JobHandler<Data, Result>, options?: WorkOptions<Data>): Worker
  /** Null when the queue has no such job. */
  get(id: string, options?: ReadOptions): Promise<JobInfo<Data, Result> | null>
  /**
   * Waits until the job is done. Rejects with `job-failed`, `job-cancelled` or `job-not-found`, and with `job-pending`
   * after `timeoutMs`. By default, the wait has no end.
   */
  result(id: string, options?: OnceOptions): Promise<Result>
  /** By state, oldest first. */
  list(options?: PageOptions & { readonly state?: JobState }): AsyncIterable<JobInfo<Data, Result>>
  /** Cancels the job, or deletes it if it has ended. */
  remove(id: string, options?: CallOptions): Promise<{ readonly existed: boolean }>
  /** Like `remove`, for all jobs in this state. It is not repeated when its outcome is unknown. */
  removeAll(state: JobState, options?: CallOptions): Promise<{ readonly count: number }>
  /** Gives a failed job all its attempts again. A job that pauses after a failed attempt gets its next one now. */
  retry(id: string, options?: CallOptions): Promise<{ readonly count: number }>
  /** Like `retry`, for all jobs in the state `failed`. It is not repeated when its outcome is unknown. */
  retryAll(options?: CallOptions): Promise<{ readonly count: number }>
  info(options?: ReadOptions): Promise<QueueResponse>
  /** Settings that are not named stay as they are. */
  configure(settings: QueueSettings, options?: CallOptions): Promise<QueueResponse>
  /** No job starts until `resume`. Running jobs continue. */
  pause(options?: CallOptions): Promise<QueueResponse>
  resume(options?: CallOptions): Promise<QueueResponse>
}

const forMany = { ...call, delay: '', at: '', group: '', priority: '' } as const
const forOne = { ...forMany, id: '' } as const
const durationSettings: readonly DurationSetting[] = ['minBackoff', 'maxBackoff', 'maxRun', 'keepResults']
/** Limits for one transaction of `addMany`. */
const maxChanges = 128
const maxLength = 64 * 1024
/** Without a stream of waits, further calls of `result` poll. Otherwise they would take every connection. */
const maxWaitingRequests = 32

/** Returns the function `queue` of a client. */
export function createQueues(caller: Caller, transactions: Transactions, workers: Workers): (name: string) => Queue {
  const waits = new JobWaits(caller)
  let waitingRequests = 0

  async function result(queue: string, id: string, target: string, options?: OnceOptions): Promise<unknown> {
    const { timeoutMs = Number.POSITIVE_INFINITY, signal } = options ?? {}
    const request = requestOf('result', target, options, once)
    const deadlineMs = nowMs() + timeoutMs
    const retries = new Retries(timeoutMs, signal)
    async function ask(attemptMs: number): Promise<JobResponse> {
      if (waitingRequests >= maxWaitingRequests) return (await caller.attempt(request, attemptMs, signal)) as never
      waitingRequests++
      retries.reset()
      const waiting = { ...request, query: { wait: `${attemptMs}ms` } }
      return (await caller.attempt(waiting, attemptMs, signal).finally(() => waitingRequests--)) as never
    }
    for (;;) {
      const answer = await waits.wait(queue, id, deadlineMs - nowMs(), signal)
      const subject = `The job ${JSON.stringify(id)}`
      if (answer === 'pending') throw ownError('job-pending', `${subject} has not ended yet: wait longer`)
      const job =
        answer === 'unknown' ? await caller.repeat({ ...options, timeoutMs: deadlineMs - nowMs() }, ask) : answer
      if (job.state === 'done') return job.result
      if (job.state === 'failed') throw ownError('job-failed', `${subject} has failed: ${job.error}`)
      if (job.state === 'cancelled') throw ownError('job-cancelled', `${subject} was cancelled`)
      if (!(await retries.again(null))) throw ownError('job-pending', `${subject} is still ${job.state}: wait longer`)
    }
  }

  /** These requests take no idempotency key. A repeat could hit jobs that came after the first one. */
  async function changeAll(name: string, target: string, query: Record<string, string>, options?: CallOptions) {
    const request = { ...requestOf(name, target, options, call), query }
    const attemptMs = Math.min(Math.max(Math.round(options?.timeoutMs ?? 30_000), 100), 60_000)
    const answer = await caller.repeat(options, () =>
      caller.attempt(request, attemptMs, options?.signal).catch((error) => {
        if (error instanceof SidecarError && (error.outcome ?? 'not_applied') !== 'not_applied') return error
        throw error
      }),
    )
    if (answer instanceof SidecarError) throw answer
    return answer as { readonly count: number }
  }

  function add(changes: string, options?: AddOptions): Promise<TransactionResponse> {
    const own = options && { timeoutMs: options.timeoutMs, signal: options.signal, minIndex: options.minIndex }
    return transactions.send(`{"then":[${changes}]}`, own as CallOptions)
  }

  return (name) => {
    const jobs = `/v1/jobs/${segmentOf('name of a queue', name)}`
    const settingsPath = `/v1/queues/${encodeURIComponent(name)}`
    const pathOf = (id: string) => `${jobs}/${segmentOf('id of a job', id)}`
    const plainHead = headOf(name, {})

    async function configure(settings: QueueSettings, options?: CallOptions): Promise<QueueResponse> {
      refuseNonNumbers('configure', settings)
      const body = { ...settings }
      for (const key of durationSettings) if (body[key] !== undefined) body[key] = durationText(body[key])
      return await caller.write('configure', `PUT ${settingsPath}`, options, call, JSON.stringify(body))
    }

    return {
      name,
      async add(data, options) {
        const head = options === undefined ? plainHead : headOf(name, refuseUnknown('add', options, forOne))
        return (await add(`${head}${jsonOf(caller.json, data ?? null)}}`, options)).results[0] as AddedJob
      },
      async addMany(data, options) {
        const head = headOf(name, refuseUnknown('addMany', options, forMany))
        const added: AddedJob[] = []
        for (const step of stepsOf(data.map((one) => `${head}${jsonOf(caller.json, one ?? null)}}`))) {
          added.push(...((await add(step.join(','), options)).results as AddedJob[]))
        }
        return added
      },
      work: (handler, options) => workers.start(name, handler, options),
      async get(id, options) {
        try {
          return await caller.call('get', `GET ${pathOf(id)}`, options, read)
        } catch (error) {
          if (hasCode(error, 'job-not-found')) return null
          throw error
        }
      },
      result: async (id, options) => await result(name, id, `GET ${pathOf(id)}`, options),
      list: (options) => itemsOf(caller, 'jobs', 'list', `GET ${jobs}`, options, { ...paged, state: '?state' }),
      remove: async (id, options) => await caller.write('remove', `DELETE ${pathOf(id)}`, options, call),
      removeAll: (state, options) => changeAll('removeAll', `DELETE ${jobs}`, { state }, options),
      retry: async (id, options) => await caller.write('retry', `POST ${pathOf(id)}/retry`, options, call),
      retryAll: (options) => changeAll('retryAll', `POST ${jobs}/retry`, {}, options),
      info: (options) => caller.call('info', `GET ${settingsPath}`, options, read),
      configure,
      pause: (options) => configure({ paused: true }, options),
      resume: (options) => configure({ paused: false }, options),
    }
  }
}

/** An empty part of a path would name another route. */
function segmentOf(what: string, text: string): string {
  if (typeof text === 'string' && text !== '') return encodeURIComponent(text)
  throw new TypeError(`Cannot use ${JSON.stringify(text)} as the ${what}: give a string that is not empty`)
}

/** The JSON of a change that adds a job, up to its data. */
function headOf(addJob: string, { id, delay, at, group, priority }: JobOptions): string {
  const fields = {
    addJob,
    id: textOf(id),
    delay: delay === undefined ? undefined : durationText(delay),
    at,
    group: textOf(group),
    priority,
  }
  return `${JSON.stringify(fields).slice(0, -1)},"data":`
}

function textOf(name?: string | number): string | undefined {
  return typeof name === 'number' ? String(name) : name
}

function* stepsOf(changes: readonly string[]): Generator<readonly string[], void, undefined> {
  const step: string[] = []
  let length = 0
  for (const change of changes) {
    if (step.length === maxChanges || (step.length > 0 && length + change.length > maxLength)) {
      yield step.splice(0)
      length = 0
    }
    step.push(change)
    length += change.length
  }
  if (step.length > 0) yield step
}
