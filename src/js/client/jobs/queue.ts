// The calls for one queue of jobs.

import { pushAll } from '../../../common/lists.ts'
import type { MessageStatus } from '../../../common/workflow.ts'
import type { JobResponse } from '../../../server/api/jobs/job-response.ts'
import type { QueueSettingsRequest } from '../../../server/api/jobs/queue-settings.ts'
import type { QueueResponse } from '../../../server/api/jobs/queues.ts'
import type { Caller, CallOptions, OnceOptions } from '../calls/caller.ts'
import { read } from '../calls/pages.ts'
import { refuseNonNumbers } from '../calls/refuse-non-numbers.ts'
import { refuseUnknown } from '../calls/refuse-unknown.ts'
import { jsonOf, once, requestOf, retried } from '../calls/request.ts'
import { Retries } from '../calls/retries.ts'
import { changeOf, type Duration, type JobOptions, type JobUpdate, jobOptions, partsOf, withTexts } from '../changes.ts'
import { nowMs } from '../clock.ts'
import { failedWith, ownError } from '../error.ts'
import type { ReadOptions } from '../key-value.ts'
import type { TransactionResponse, Transactions } from '../transactions.ts'
import { type ChildInfo, type ChildrenOptions, listChildren } from './children.ts'
import type { JobHandler, JobHandlers } from './context.ts'
import type { Handlers } from './handlers.ts'
import { type JobEvent, type JobEventsOptions, jobEvents } from './job-events.ts'
import { JobWaits } from './job-waits.ts'
import { type JobInfo, type JobState, type ManyJobs, manyJobsOf } from './many-jobs.ts'
import { currentTrace, type Trace } from './trace.ts'
import type { Worker, Workers, WorkOptions } from './workers.ts'

export type { JobInfo, JobState }

type DurationSetting = 'minBackoff' | 'maxBackoff' | 'maxRun' | 'keepResults' | 'pauseFor'
export type QueueSettings = Omit<QueueSettingsRequest, DurationSetting | 'expires'> & {
  [Name in DurationSetting]?: Duration
} & { expires?: Duration | null }

export interface AddOptions extends JobOptions, CallOptions {}

export interface AddManyOptions<Data = unknown> extends Omit<AddOptions, 'id'> {
  /** Returns the options of one job, such as its `id`. They override the options that you give for all jobs. */
  each?(data: Data, index: number): JobOptions | undefined
}

/**
 * An object that is not a function. Without this type, a handler of the wrong type would pass as an object without
 * handlers.
 */
type NoFunction = object & { readonly [Symbol.hasInstance]?: never }

export interface AddedJob {
  readonly id: string
  /**
   * Whether a job with this id or unique key existed already. Nothing was added then, and `id` names the existing job.
   */
  readonly existed: boolean
}

export interface SentMessage {
  /**
   * `accepted`: the job has the message. `duplicate`: an earlier message with this name counts instead. `late`: the
   * wait has timed out, or the job is done or cancelled.
   */
  readonly status: MessageStatus
  /** With `duplicate`: the job has ended, and no wait has received the earlier message. */
  readonly unread?: true
}

export interface Queue<Data = unknown, Result = unknown> extends ManyJobs<Data, Result> {
  /** The name of the queue. */
  readonly name: string
  /**
   * Adds the job exactly once, however often the request is sent. To keep the order within a group, await each call
   * before the next.
   */
  add(data: Data, options?: AddOptions): Promise<AddedJob>
  /**
   * Adds the jobs in this order, up to 128 in each transaction. After an error, the jobs of earlier transactions stay.
   */
  addMany(data: readonly Data[], options?: AddManyOptions<Data>): Promise<readonly AddedJob[]>
  /**
   * Runs the handler for each job. What it returns is the result, and what it throws fails the attempt.
   *
   * An object has a handler for each name. A job with another name is snoozed for 30 s, because a newer release may
   * know it. Once such a job is an hour old, each further try counts as a failed attempt.
   *
   * If the node refuses the worker, `worker.ready` rejects, and `onError` gets the error.
   */
  work<Jobs = Record<string, unknown>>(
    handler: JobHandler<Data, Result> | (JobHandlers<Jobs, Result, Data> & NoFunction),
    options?: WorkOptions<Data>,
  ): Worker
  /** Reads a job. Returns null if the queue has no such job. */
  get(id: string, options?: ReadOptions): Promise<JobInfo<Data, Result> | null>
  /**
   * Waits until the job is done. Rejects with `job-failed`, `job-cancelled` or `job-not-found`, and with `job-pending`
   * after `timeoutMs`. By default, the wait has no end. A waiting call gets even a result that is deleted at once,
   * unless its node is down.
   */
  result(id: string, options?: OnceOptions): Promise<Result>
  /**
   * Follows the events of the queue, or of one job. Continues over restarts of the sidecar. After `reset`, events may
   * be missing, and the stream begins again.
   */
  events(options?: JobEventsOptions): AsyncGenerator<JobEvent<Result>, void, undefined>
  /** Lists a job's children, sorted by step and position. They are listed only until the parent is done. */
  children(id: string, options?: ChildrenOptions): AsyncIterable<ChildInfo>
  /**
   * Sends a message to the waits of the job. The job keeps the message, even if it has not begun to wait or has
   * failed. Only the first message with a name counts. Rejects with `job-not-found`.
   *
   * On a full store, messages may use the reserve, some extra room above the store's limit. When the reserve is used up
   * too, the call rejects with `store-full`.
   */
  send(id: string, name: string, value?: unknown, options?: CallOptions): Promise<SentMessage>
  /**
   * Changes the given fields of a job. Rejects with `job-not-found`, or with a code that names the state that forbids
   * it.
   */
  update(id: string, update: JobUpdate<Data>, options?: CallOptions): Promise<void>
  /** Cancels the job, or deletes it if it has ended. */
  remove(id: string, options?: CallOptions): Promise<{ readonly existed: boolean }>
  /**
   * Gives a failed job all its attempts again. A job that pauses after a failed attempt gets its next one now. If the
   * job has `hasFailureJob`, `hasChildFailureJob` or `isFailureUsed`, its failure may have been compensated, which a
   * retry does not undo. With `isWorkDone` or `isChildWorkDone`, a retry repeats work.
   */
  retry(id: string, options?: CallOptions): Promise<{ readonly count: number }>
  /** Reads the counts and the settings of the queue. */
  info(options?: ReadOptions): Promise<QueueResponse>
  /** Changes the settings of the queue. Settings that are not named stay as they are. */
  configure(settings: QueueSettings, options?: CallOptions): Promise<QueueResponse>
  /** No job starts until `resume`. Running jobs continue. */
  pause(options?: CallOptions): Promise<QueueResponse>
  /** Lets the jobs of a paused queue start again. */
  resume(options?: CallOptions): Promise<QueueResponse>
  /**
   * Deletes the queue with its jobs, ids and settings. Running jobs are cancelled. Workers and schedules stay. Jobs
   * that you add afterwards start once the memory has been freed.
   */
  delete(options?: CallOptions): Promise<{ readonly existed: boolean }>
}

/**
 * A queue whose jobs have a type for each name:
 * `const hooks: NamedQueue<{ paid: Payment; refunded: Refund }> = raft.queue('hooks')`.
 */
export interface NamedQueue<Jobs, Result = unknown>
  extends Omit<Queue<Jobs[keyof Jobs], Result>, 'add' | 'addMany' | 'work'> {
  add<Name extends keyof Jobs & string>(
    data: Jobs[Name],
    options: AddOptions & { readonly name: Name },
  ): Promise<AddedJob>
  addMany<Name extends keyof Jobs & string>(
    data: readonly Jobs[Name][],
    options: AddManyOptions<Jobs[Name]> & { readonly name: Name },
  ): Promise<readonly AddedJob[]>
  work(
    handlers: JobHandlers<Jobs, Result, Jobs[keyof Jobs]> & NoFunction,
    options?: WorkOptions<Jobs[keyof Jobs]>,
  ): Worker
}

const forOne = { ...retried, ...jobOptions } as const
const { id: _id, ...forMany } = { ...forOne, each: '' } as const
const updateFields = {
  data: '',
  keepSteps: '',
  meta: '',
  deleteMeta: '',
  priority: '',
  delay: '',
  at: '',
  retry: '',
  unblock: '',
  keepState: '',
} as const
/**
 * Limit on `result` calls that each hold a waiting request, when no stream of waits is available. Further calls poll,
 * to leave connections free.
 */
const maxWaitingRequests = 32

/** Creates the client's method `queue`, which returns the calls for the queue with a given name. */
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
      if (job.expired) throw ownError('job-cancelled', `${subject} expired before its first start`)
      if (job.state === 'cancelled') throw ownError('job-cancelled', `${subject} was cancelled`)
      if (!(await retries.again(null))) throw ownError('job-pending', `${subject} is still ${job.state}: wait longer`)
    }
  }

  function add(changes: string, options: CallOptions | undefined): Promise<TransactionResponse> {
    const own = options && { timeoutMs: options.timeoutMs, signal: options.signal, minIndex: options.minIndex }
    return transactions.send(`{"then":[${changes}]}`, own as CallOptions)
  }

  /** Returns the beginning of the JSON of an `addJob` change: everything before the job's data. */
  function headOf(addJob: string, options: AddManyOptions<never> = {}, trace?: Trace): string {
    const { timeoutMs: _timeoutMs, signal: _signal, minIndex: _minIndex, each: _each, ...own } = options
    const text = jsonOf(caller.json, changeOf({ addJob, data: undefined, ...own }, trace))
    return `${text.trimEnd().slice(0, -1)},"data":`
  }

  return (name) => {
    const jobs = `/v1/jobs/${segmentOf('name of a queue', name)}`
    const settingsPath = `/v1/queues/${encodeURIComponent(name)}`
    const pathOf = (id: string) => `${jobs}/${segmentOf('id of a job', id)}`
    const plainHead = `{"addJob":${JSON.stringify(name)},"data":`

    async function configure(settings: QueueSettings, options?: CallOptions): Promise<QueueResponse> {
      refuseNonNumbers('configure', settings)
      const body = JSON.stringify(withTexts({ ...settings }))
      return await caller.write('configure', `PUT ${settingsPath}`, options, retried, body)
    }

    return {
      name,
      async add(data, options) {
        if (options !== undefined) refuseUnknown('add', options, forOne)
        const text = jsonOf(caller.json, data ?? null)
        const trace = currentTrace()
        const head = (options ?? trace) === undefined ? plainHead : headOf(name, options ?? {}, trace)
        return (await add(`${head}${text}}`, options)).results[0] as AddedJob
      },
      async addMany(data, options) {
        const shared = refuseUnknown('addMany', options, forMany)
        const jobs = data.map((one, index) => {
          const own = shared.each && refuseUnknown('addMany', eachOf(shared.each(one, index)), jobOptions)
          return { own, text: jsonOf(caller.json, one ?? null) }
        })
        const trace = currentTrace()
        const head = headOf(name, shared, trace)
        const adds = jobs.map(({ own, text }) => ({
          id: own?.id,
          text: `${own === undefined ? head : headOf(name, { ...shared, ...own }, trace)}${text}}`,
        }))
        const added: AddedJob[] = []
        for (const part of partsOf(adds)) {
          const { results } = await add(part.map(({ text }) => text).join(','), options)
          pushAll(added, results as AddedJob[])
        }
        return added
      },
      work: (handlers, options) => workers.start(name, handlers as Handlers, options),
      async *children(id, options) {
        yield* listChildren(caller, pathOf(id), options)
      },
      async send(id, message, value, options) {
        const head = JSON.stringify({
          sendMessage: typeof id === 'number' ? `${id}` : id,
          queue: name,
          name: message,
        }).slice(0, -1)
        const line = `{"then":[${head},"value":${jsonOf(caller.json, value ?? null)}}]}`
        const { results } = await transactions.send(line, refuseUnknown('send', options, retried))
        const { status, unread } = results[0] as SentMessage
        return unread ? { status, unread } : { status }
      },
      async update(id, update, options) {
        const change = { updateJob: id, queue: name, ...refuseUnknown('update', update, updateFields) }
        await transactions.run({ then: [change] }, refuseUnknown('update', options, retried))
      },
      delete: (options) => caller.write('delete', `DELETE ${settingsPath}`, options, retried),
      async get(id, options) {
        try {
          return await caller.call('get', `GET ${pathOf(id)}`, options, read)
        } catch (error) {
          if (failedWith(error, 'job-not-found')) return null
          throw error
        }
      },
      result: async (id, options) => await result(name, id, `GET ${pathOf(id)}`, options),
      ...manyJobsOf(caller, jobs),
      events: (options) => jobEvents(caller, settingsPath, options),
      remove: async (id, options) => await caller.write('remove', `DELETE ${pathOf(id)}`, options, retried),
      retry: async (id, options) => await caller.write('retry', `POST ${pathOf(id)}/retry`, options, retried),
      info: (options) => caller.call('info', `GET ${settingsPath}`, options, read),
      configure,
      pause: (options) => configure({ paused: true }, options),
      resume: (options) => configure({ paused: false }, options),
    }
  }
}

/**
 * Returns the text as a segment of a URL path. An empty segment is refused, because the path would name another route.
 */
function segmentOf(what: string, text: string): string {
  if (typeof text === 'string' && text !== '') return encodeURIComponent(text)
  throw new TypeError(`Cannot use ${JSON.stringify(text)} as the ${what}: give a string that is not empty`)
}

/** Validates what the option `each` of `addMany` has returned. A promise or a string would pass for empty options. */
function eachOf(options: JobOptions | undefined): JobOptions | undefined {
  if (options === undefined || (typeof options === 'object' && !(options instanceof Promise))) return options
  throw new TypeError('Cannot call addMany with this `each`: let it return an object of options, without a promise')
}
