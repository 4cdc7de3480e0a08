// The events of a queue, for `QueueEvents`. The sidecar keeps no events over its restart. So after each gap, a listener
// reads the jobs that `waitUntilFinished` waits for, and tells the ends that it has missed.

import type { IQueueBackend } from 'bullmq'
import { type JobEvent, jobEvents } from '../../client/jobs/job-events.ts'
import { unsupported } from '../errors.ts'
import { noEvents } from '../option-uses.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'
import { warnOfIgnored } from '../warnings.ts'
import { bullEventsOf, type EventFields, endEventOf, textsOf } from './event-fields.ts'
import { readAll } from './reading-together.ts'

type Entries = Awaited<ReturnType<IQueueBackend['readEvents']>>

/** The store shortens an error to this length. The meta has all of it. */
const maxErrorLength = 2000

export const events = {
  async readEvents(queue, lastId) {
    const read = await listenerOf(queue).read(lastId)
    const entries = read.map(({ event, ...rest }) => [newId(), ['event', event, ...Object.entries(rest).flat()]])
    return (entries.length === 0 ? null : [[`${queue.qualifiedName}:events`, entries]]) as Entries
  },

  async publishEvent(queue, { event, ...fields }) {
    await queue.change(queue.event(String(event), textsOf(fields)))
    return newId()
  },

  async trimEvents() {
    warnOfIgnored('trimEvents', noEvents)
    return 0
  },
} satisfies Methods

const listeners = new Map<SidecarQueue, Listener>()
let lastNumber = 0

/** It has the form of an id of Redis, but names no position. */
function newId(): string {
  return `${Date.now()}-${++lastNumber}`
}

function listenerOf(queue: SidecarQueue): Listener {
  return listeners.getOrInsertComputed(queue, () => new Listener(queue))
}

/** Resolves when every later event will arrive. Never rejects, because the first read reports the error. */
export function listen(queue: SidecarQueue): Promise<void> {
  return listenerOf(queue).begin()
}

/** The listeners of this process tell the end of this job even after a gap. Returns the function that undoes this. */
export function awaitEnd({ storeName }: SidecarQueue, id: string): () => void {
  const concerned = [...listeners].filter(([queue]) => queue.storeName === storeName).map(([, { awaited }]) => awaited)
  for (const awaited of concerned) awaited.set(id, (awaited.get(id) ?? 0) + 1)
  return () => {
    for (const awaited of concerned) {
      const left = (awaited.get(id) ?? 0) - 1
      if (left > 0) awaited.set(id, left)
      else awaited.delete(id)
    }
  }
}

class Listener {
  /** The number of calls that wait, by the id of their job. */
  readonly awaited = new Map<string, number>()
  readonly #queue: SidecarQueue
  readonly #closing = new AbortController()
  #stream: AsyncGenerator<JobEvent, void, undefined> | null = null
  #first: Promise<readonly EventFields[]> | null = null
  #hasRead = false
  /** The times of the ends that were read after the last gap. The stream may still bring the same ones. */
  readonly #told = new Map<string, string>()

  constructor(queue: SidecarQueue) {
    this.#queue = queue
    queue.atClose.push(() => {
      listeners.delete(queue)
      this.#closing.abort()
      void this.#stream?.return().catch(() => {})
    })
  }

  async begin(): Promise<void> {
    if (this.#stream === null) this.#first = this.#next()
    await this.#first?.catch(() => {})
  }

  async read(lastId: string): Promise<readonly EventFields[]> {
    const asksForEarlier = !this.#hasRead && lastId !== '$'
    this.#hasRead = true
    if (asksForEarlier) throw unsupported('lastEventId', 'remove it. Only events from now on follow')
    const first = this.#first
    this.#first = null
    return await (first ?? this.#next())
  }

  async #next(): Promise<readonly EventFields[]> {
    const { connection, storeName } = this.#queue
    const { signal } = this.#closing
    try {
      this.#stream ??= jobEvents(connection.caller, `/v1/queues/${storeName}`, { signal })
      const { value } = await this.#stream.next()
      if (value === undefined) return []
      return value.type === 'synced' ? await this.#missedEnds() : await this.#eventsOf(value)
    } catch (error) {
      void this.#stream?.return().catch(() => {})
      this.#stream = null
      if (signal.aborted) return []
      throw error
    }
  }

  async #eventsOf(event: JobEvent): Promise<readonly EventFields[]> {
    const { type, data } = event
    if (!('state' in data)) return bullEventsOf(event)
    const isEnd = type === 'done' || type === 'failed' || type === 'cancelled'
    if (isEnd && this.#told.get(data.id) === data.at) return []
    const isPartial =
      (data.tooLarge && (type === 'done' || type === 'progress')) ||
      (type === 'failed' && (data.error?.length ?? 0) >= maxErrorLength) ||
      (type === 'added' && data.name === null)
    const read = isPartial ? await this.#completed(event, data) : bullEventsOf(event)
    if (isEnd || type === 'deleted') this.awaited.delete(data.id)
    return read
  }

  /** For an event that lacks a large value. */
  async #completed(event: JobEvent, data: Extract<JobEvent, { type: 'done' }>['data']) {
    const record = await this.#queue.job(data.id)
    if (event.type === 'done' && record?.state !== 'done') return [lostEnd(data.id)]
    if (event.type === 'progress' && record === null) return []
    const { progress, result, meta } = record ?? {}
    const whole = { ...data, progress, result, name: meta?.name ?? data.name, error: meta?.failedReason ?? data.error }
    return bullEventsOf({ ...event, data: whole } as JobEvent)
  }

  async #missedEnds(): Promise<readonly EventFields[]> {
    const ids = [...this.awaited.keys()]
    const records = await readAll(this.#queue, ids)
    this.#told.clear()
    return ids.flatMap((id, at) => {
      const record = records[at] ?? null
      const end = record === null ? lostEnd(id) : endEventOf(record)
      if (end === null) return []
      this.awaited.delete(id)
      if (record !== null) this.#told.set(id, record.at)
      return end
    })
  }
}

/** Only `waitUntilFinished` hears this name. The job may have succeeded, so other listeners get no failure. */
function lostEnd(id: string): EventFields {
  const failedReason = `Cannot tell how job ${id} has ended: it was removed before its end could be read. Keep ended jobs for a while, as with removeOnComplete: { age: 60 }.`
  return { event: `failed:${id}`, failedReason }
}
