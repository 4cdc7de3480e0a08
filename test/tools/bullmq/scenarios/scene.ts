// What one scenario works with: BullMQ's own classes, on whichever backend its process has. It records only what
// Redis guarantees. Events are therefore kept for each job apart, and times are reduced to whether they are set.

import {
  type ConnectionOptions,
  FlowProducer,
  type Job,
  type Processor,
  Queue,
  QueueEvents,
  QueueEventsProducer,
  type QueueOptions,
  Worker,
  type WorkerOptions,
} from 'bullmq'
import { until } from '../../../../scripts/harness/until.ts'
import { messageOf } from '../../../../src/server/base/errors.ts'

export type Scenarios = Readonly<Record<string, (scene: Scene, queue: Queue) => Promise<void>>>

export interface Transcript {
  readonly notes: Record<string, unknown>
  /** By listener, queue and job. */
  readonly events: Record<string, string[]>
}

/** `drained` is missing, because it depends on whether a worker is quicker than the next add. */
const queueEvents = [
  ...['added', 'waiting', 'delayed', 'active', 'progress', 'completed', 'failed', 'retries-exhausted', 'stalled'],
  ...['waiting-children', 'removed', 'duplicated', 'deduplicated', 'cleaned', 'paused', 'resumed', 'custom'],
]

export const hourMs = 3_600_000

export class Scene {
  readonly connection: ConnectionOptions
  readonly #name: string
  readonly #transcript: Transcript = { notes: {}, events: {} }
  readonly #workers: Worker[] = []
  readonly #opened: { close(): Promise<void> }[] = []
  readonly #listeners = new Map<Queue, { events: QueueEvents; catchUp(): Promise<void> }>()
  readonly #errors: Error[] = []

  constructor(name: string, connection: ConnectionOptions) {
    this.#name = name
    this.connection = connection
  }

  /** Resolves when its events are recorded. */
  async queue(suffix = '', options: Partial<QueueOptions> = {}): Promise<Queue> {
    const name = this.#name + suffix
    const shared = { connection: this.connection, prefix: options.prefix ?? 'bull' }
    const queue = this.#own(new Queue(name, { ...options, ...shared }))
    const events = this.#own(new QueueEvents(name, shared))
    const producer = this.#own(new QueueEventsProducer(name, shared))
    const on = (event: string, listener: (args: Record<string, unknown>) => void) =>
      events.on(event as 'paused', listener as () => void)
    for (const event of queueEvents) {
      on(event, ({ jobId = '', ...rest }) => {
        if ('delay' in rest) rest.delay = Number(rest.delay) > 0
        this.#record(`QueueEvents ${shared.prefix} ${name} ${jobId}`, event, Object.entries(rest).sort())
      })
    }
    let sent = 0
    let heard = 0
    on('mark', ({ number }) => {
      heard = Number(number)
    })
    // A listener hears only what follows its first read, so a single mark could be missed.
    async function catchUp(): Promise<void> {
      const first = sent + 1
      await until('a published event', async () => {
        if (heard >= first) return true
        await producer.publishEvent({ eventName: 'mark', number: ++sent })
        return false
      })
    }
    this.#listeners.set(queue, { events, catchUp })
    await catchUp()
    return queue
  }

  eventsOf(queue: Queue): QueueEvents {
    return this.#listeners.get(queue)?.events as QueueEvents
  }

  work(queue: Queue, processor: Processor | URL | null, options: Partial<WorkerOptions> = {}): Worker {
    const { prefix = 'bull' } = queue.opts
    const worker = this.#own(new Worker(queue.name, processor, { connection: this.connection, prefix, ...options }))
    const record = (job: Job | undefined, ...event: unknown[]) =>
      this.#record(`Worker ${prefix} ${queue.name} ${job?.id}`, ...event)
    worker.on('active', (job) => record(job, 'active', job.attemptsMade, job.attemptsStarted))
    worker.on('progress', (job, progress) => record(job, 'progress', progress))
    worker.on('completed', (job, result) => record(job, 'completed', result, job.attemptsMade))
    worker.on('failed', (job, error) => record(job, 'failed', error.message, job?.attemptsMade))
    this.#workers.push(worker)
    return worker
  }

  flows(): FlowProducer {
    return this.#own(new FlowProducer({ connection: this.connection }))
  }

  note(name: string, value: unknown): void {
    if (name in this.#transcript.notes) throw new Error(`The scenario has two notes "${name}"`)
    this.#transcript.notes[name] = value
  }

  async noteRefusal(name: string, call: Promise<unknown>): Promise<void> {
    this.note(name, await call.then((value) => ({ accepted: value }), messageOf))
  }

  /** Notes the counts and every job. Call it while nothing changes. */
  async noteJobs(name: string, queue: Queue): Promise<void> {
    const jobs = await Promise.all((await queue.getJobs()).map(async (job) => [job.id, await viewOf(job)]))
    this.note(name, { counts: await queue.getJobCounts(), jobs: Object.fromEntries(jobs) })
  }

  async transcript(): Promise<Transcript> {
    for (const worker of this.#workers) await worker.close()
    for (const { catchUp } of this.#listeners.values()) await catchUp()
    if (this.#errors.length > 0) throw this.#errors[0]
    return this.#transcript
  }

  /** Each caller says why its events cannot be compared. */
  ignoreEvents(): void {
    this.#record = () => {}
  }

  async close(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.close(true)))
    await Promise.all(this.#opened.map((each) => each.close()))
  }

  #record = (key: string, ...event: unknown[]): void => {
    this.#transcript.events[key] = [...(this.#transcript.events[key] ?? []), JSON.stringify(event)]
  }

  #own<T extends { close(): Promise<void> }>(opened: T): T {
    ;(opened as unknown as Queue).on('error', (error) => this.#errors.push(error))
    this.#opened.push(opened)
    return opened
  }
}

export async function viewOf(job: Job) {
  const { name, data, opts, progress, returnvalue, failedReason, priority, parent, parentKey, deduplicationId } = job
  return {
    name,
    data,
    opts,
    progress,
    returnvalue,
    failedReason,
    priority,
    parent,
    parentKey,
    deduplicationId,
    state: await job.getState(),
    attempts: [job.attemptsStarted, job.attemptsMade, job.stalledCounter],
    stacks: job.stacktrace?.map((stack) => stack.split('\n')[0]),
    hasTimes: [job.timestamp, job.processedOn, job.finishedOn].map(Boolean),
    processedBy: job.processedBy,
  }
}

/** Waits until the queue has these counts, all at one moment. */
export async function reaches(queue: Queue, wanted: Readonly<Record<string, number>>): Promise<void> {
  let counts: Record<string, number> = {}
  await until(async () => {
    counts = await queue.getJobCounts()
    return Object.entries(wanted).every(([state, count]) => counts[state] === count)
  }).catch((cause) => {
    throw new Error(`${queue.name} has ${JSON.stringify(counts)}, not ${JSON.stringify(wanted)}: ${messageOf(cause)}`)
  })
}

export function idsOf(jobs: readonly Job[]): unknown[] {
  return jobs.map(({ id }) => id)
}

/** A processor awaits `opened` to keep its job active. */
export function gate(): { readonly opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => {
    open = resolve
  })
  return { opened, open }
}
