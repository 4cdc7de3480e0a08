// The object that BullMQ calls instead of Redis. It has the names and the life of one queue. All other methods come
// from the files of their subjects.

import { EventEmitter } from 'node:events'
import { ConnectionClosedError, type IQueueBackend, QueueKeys } from 'bullmq'
import { within } from '../client/calls/waiting.ts'
import { adding } from './adding.ts'
import { cleaning } from './cleaning.ts'
import type { SharedConnection } from './connection.ts'
import { deduplication } from './deduplication.ts'
import { edits } from './edits.ts'
import { forBullmq } from './errors.ts'
import { dependencies } from './flows/dependencies.ts'
import { flowAdding } from './flows/flow-adding.ts'
import { flowRemoval } from './flows/flow-removal.ts'
import { flows } from './flows/flows.ts'
import { watchFlows } from './flows/partial-flows.ts'
import { waitingChildren } from './flows/waiting-children.ts'
import { jobLogs } from './job-logs.ts'
import { parseJobKey } from './names.ts'
import { argumentsOf } from './parameters.ts'
import { queueMetadata } from './queue-metadata.ts'
import { rateLimits } from './rate-limits.ts'
import { announce, clients } from './reading/clients.ts'
import { events, listen } from './reading/events.ts'
import { getters } from './reading/getters.ts'
import { metrics } from './reading/metrics.ts'
import { schedulers } from './schedulers.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'
import { finishing } from './workers/finishing.ts'
import { working } from './workers/working.ts'

const subjects = {
  ...adding,
  ...working,
  ...finishing,
  ...rateLimits,
  ...flows,
  ...flowAdding,
  ...flowRemoval,
  ...waitingChildren,
  ...dependencies,
  ...getters,
  ...cleaning,
  ...queueMetadata,
  ...metrics,
  ...events,
  ...clients,
  ...edits,
  ...jobLogs,
  ...deduplication,
  ...schedulers,
} satisfies Methods

/** A closing backend does not wait longer for its calls. */
const patienceMs = 5000

class Core extends EventEmitter {
  readonly minimumBlockTimeout = 0.001
  closing: Promise<void> | undefined
  readonly #queue: SidecarQueue
  /** Null for a sibling, which does not own the connection. */
  readonly #shared: SharedConnection | null
  #ready: Promise<void> | null = null
  /** For a `QueueEvents` that runs: resolves when it hears every later event. */
  #listening: Promise<unknown> | null = null
  #calls = 0
  #whenIdle: (() => void) | undefined

  static {
    for (const [name, method] of Object.entries<(queue: SidecarQueue, ...all: never) => Promise<unknown>>(subjects)) {
      const value = function (this: Core, ...all: never) {
        return this.#call(method, argumentsOf(name, all) as never)
      }
      Object.defineProperty(Core.prototype, name, { value, writable: true, configurable: true })
    }
  }

  constructor(queue: SidecarQueue, shared: SharedConnection | null) {
    super()
    this.#queue = queue
    this.#shared = shared
  }

  get qualifiedName(): string {
    return this.#queue.qualifiedName
  }

  get keys(): IQueueBackend['keys'] {
    return new QueueKeys(this.#queue.prefix).getKeys(this.#queue.name)
  }

  toKey(type: string): string {
    return `${this.#queue.qualifiedName}:${type}`
  }

  parseNodeKey(key: string): ReturnType<typeof parseJobKey> {
    return parseJobKey(key)
  }

  clientName(suffix = ''): string {
    return `${this.#queue.prefix}:${Buffer.from(this.#queue.name).toString('base64')}${suffix}`
  }

  /** Only `QueueEvents` calls this, when it begins to run. */
  async setName(name: string): Promise<void> {
    if (this.closing !== undefined) return
    this.#listening ??= Promise.all([listen(this.#queue), announce(this.#queue, name)])
    await this.#listening
  }

  forQueue(name: string, prefix = this.#queue.prefix): IQueueBackend {
    return new Backend(this.#queue.sibling(`${prefix}:${name}`), null)
  }

  /** BullMQ calls this for each job, so only the first call asks the sidecar. */
  waitUntilReady(): Promise<void> {
    this.#ready ??= this.#queue.connection.reach(this.#queue.callOptions).then(
      async () => {
        const { isWorker, options } = this.#queue
        if (isWorker && this.closing === undefined) {
          watchFlows(this.#queue)
          await announce(this.#queue, this.clientName(options.name ? `:w:${options.name}` : ''))
        }
        this.emit('ready')
      },
      (error) => {
        this.#ready = null
        throw forBullmq(error)
      },
    )
    return this.#listening === null ? this.#ready : this.#ready.then(async () => void (await this.#listening))
  }

  close(force = false): Promise<void> {
    this.closing ??= this.#close(force)
    return this.closing
  }

  disconnect(): Promise<void> {
    return this.close(true)
  }

  async #close(force: boolean): Promise<void> {
    if (this.#shared === null) return
    await Promise.allSettled(this.#queue.atClose.splice(0).map(async (act) => await act()))
    if (!force && this.#calls > 0) await within(new Promise<void>((resolve) => (this.#whenIdle = resolve)), patienceMs)
    await this.#shared.leave()
    this.emit('close')
  }

  async #call(method: (queue: SidecarQueue, ...all: never) => Promise<unknown>, all: never): Promise<unknown> {
    if (this.closing !== undefined) throw new ConnectionClosedError()
    this.#calls++
    try {
      return await method(this.#queue, ...all)
    } catch (error) {
      throw forBullmq(error)
    } finally {
      if (--this.#calls === 0) this.#whenIdle?.()
    }
  }
}

/** A method that a later BullMQ adds to its interface must keep the adapter from compiling. */
type Complete = [Exclude<keyof IQueueBackend, keyof Core | keyof typeof subjects | 'maximumBlockTimeout'>] extends [
  never,
]
  ? IQueueBackend
  : 'A method of IQueueBackend is missing'

export const Backend = Core as unknown as new (queue: SidecarQueue, shared: SharedConnection | null) => Complete
