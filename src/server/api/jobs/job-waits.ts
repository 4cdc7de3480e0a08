// One stream for any number of jobs whose ends a client waits for. A wait stays until its job ends, so no end can fall
// between two requests, as it can with polling.

import { type Static, Type } from 'typebox'
import { atMost } from '../../../common/timeout.ts'
import type { Job } from '../../store/jobs/job.ts'
import { readParameters, refuseBody } from '../bodies/body.ts'
import {
  type Budgeted,
  eventText,
  heartbeat,
  heartbeatMs,
  portionBytes,
  sendEvents,
  streamOf,
} from '../http/event-stream.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, eventStream, json } from '../http/route.ts'
import { closed } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { randomId } from '../sessions/session-stream.ts'
import { ReadQuery, readProblems, readStore } from '../store/store-calls.ts'
import { JobResponse, jobJson } from './job-response.ts'

const maxPerRequest = 1000
const maxBodyBytes = 2 * 1024 * 1024
/**
 * Limit on the awaited jobs of all streams of a node. Each wait takes some hundred bytes that the store does not count.
 */
export const maxAwaited = 200_000

const WaitNumber = Type.Integer({
  minimum: 0,
  maximum: Number.MAX_SAFE_INTEGER,
  description: 'Chosen by the client. It is the id of the event that ends the wait',
})
const Name = Type.String({ maxLength: 1000 })
const Wait = Type.Object({ number: WaitNumber, queue: Name, id: Name }, closed)

export const WaitsRequest = Type.Object(
  {
    add: Type.Optional(Type.Array(Wait, { maxItems: maxPerRequest })),
    remove: Type.Optional(Type.Array(WaitNumber, { maxItems: maxPerRequest })),
  },
  { ...closed, $id: 'JobWaits' },
)
export type WaitsRequest = Static<typeof WaitsRequest>

const events = {
  opened: Type.Object({ id: Type.String({ description: 'Names the stream in requests' }) }),
  ended: JobResponse,
  missing: Type.Object({}, { description: 'The queue has no such job' }),
  waiting: Type.Object({ numbers: Type.Array(WaitNumber) }, { description: 'These jobs exist, and have not ended' }),
}

/** Adds the routes that open a stream for the ends of many jobs, and that change which jobs it waits for. */
export function addJobWaits(route: AddRoute, context: ApiContext): void {
  const streams = new Map<string, WaitStream>()

  route(
    'POST /v1/job-waits',
    {
      id: 'openJobWaits',
      role: 'read',
      tag: 'jobs',
      summary: 'Open a stream that brings the ends of many jobs',
      description: 'It has no waits at first, and its waits end with it.',
      query: Type.Object({}, closed),
      answers: { 200: { description: 'The stream', content: eventStream(events) } },
      problems: ['too-many-streams'],
    },
    (request, reply) => {
      refuseBody(request.headers)
      const id = randomId()
      const waits = new WaitStream(context, id)
      const stream = streamOf((_signal, budgeted) => waits.next(budgeted), reply, context)
      streams.set(id, waits)
      stream.once('close', () => {
        streams.delete(id)
        waits.close()
      })
      return sendEvents(reply, stream, context)
    },
  )

  route(
    'POST /v1/job-waits/:id',
    {
      id: 'changeJobWaits',
      role: 'read',
      tag: 'jobs',
      summary: 'Add waits to a stream, or remove them',
      description: 'Each wait gets `ended` or `missing`. A wait with a number that is in use replaces the earlier one.',
      query: ReadQuery,
      params: { id: 'From the event `opened`' },
      headers: ['raft-min-index'],
      body: { 'application/json': WaitsRequest },
      answers: { 200: json('The stream has the changes', Type.Object({})) },
      problems: [...readProblems, 'not-found'],
    },
    async (request) => {
      const form = `{"add":[{"number":1,"queue":"mails","id":"a"}],"remove":[2]}, with at most ${maxPerRequest} of each`
      const { add = [], remove = [] } = await readParameters(request, context, WaitsRequest, form, maxBodyBytes)
      if (add.length > 0) await readStore(context, request)
      const waits = streams.get(request.params.id)
      if (waits === undefined) throw new Refusal('not-found', 'This node has no such stream of waits: open a new one.')
      for (const number of remove) waits.remove(number)
      if ([...streams.values()].reduce((sum, { size }) => sum + size, add.length) > maxAwaited)
        throw new Refusal(
          'invalid-parameter',
          `A node holds at most ${maxAwaited} waits: wait for fewer jobs at a time.`,
        )
      waits.add(add)
      return {}
    },
  )
}

/** One client's stream of events, which reports the end of each job that the client waits for. */
class WaitStream {
  readonly #context: ApiContext
  readonly #stops = new Map<number, () => void>()
  /** The queued events, as functions that make their text. So no results are copied for a client that does not read. */
  #unsent: (() => string)[]
  #wake = () => {}
  /** Ends the stream with this error. */
  readonly #failed = (error: unknown) =>
    this.#send(() => {
      throw error
    })

  constructor(context: ApiContext, id: string) {
    this.#context = context
    this.#unsent = [() => eventText('opened', JSON.stringify({ id }))]
  }

  /** The number of awaited jobs plus the number of unsent events. */
  get size(): number {
    return this.#stops.size + this.#unsent.length
  }

  /** Begins to wait for these jobs. Sends `ended` or `missing` at once where it can, and `waiting` for the others. */
  add(waits: readonly Static<typeof Wait>[]): void {
    const numbers: number[] = []
    for (const { number, queue, id } of waits) {
      this.remove(number)
      let hasEnded = false
      const ended = (job: Job | undefined) => {
        hasEnded = true
        this.#stops.delete(number)
        this.#send(() => this.#endText(number, queue, job))
      }
      const stop = this.#context.jobEnds.watch(queue, id, { ended, failed: this.#failed })
      if (hasEnded) continue
      this.#stops.set(number, stop)
      numbers.push(number)
    }
    if (numbers.length > 0) this.#send(() => eventText('waiting', JSON.stringify({ numbers })))
  }

  /** Cancels the wait to which the client has given this number. */
  remove(number: number): void {
    this.#stops.get(number)?.()
    this.#stops.delete(number)
  }

  /** Cancels all waits, and drops the unsent events. */
  close(): void {
    for (const number of this.#stops.keys()) this.remove(number)
    this.#unsent = []
    this.#wake()
  }

  /** Resolves with the text of the next events, or with a heartbeat if none comes in time. */
  async next(budgeted: Budgeted): Promise<string> {
    if (this.#unsent.length === 0) {
      const woken = new Promise<void>((resolve) => {
        this.#wake = resolve
      })
      await atMost(heartbeatMs, woken)
    }
    const { body, count } = await budgeted(() => {
      const portion = { body: '', count: 0 }
      for (const textOf of this.#unsent) {
        if (portion.body.length >= portionBytes) break
        portion.body += textOf()
        portion.count++
      }
      return portion
    })
    this.#unsent.splice(0, count)
    return body || heartbeat
  }

  /** Queues an event, and wakes the stream. `textOf` is called only when the client can take the event. */
  #send(textOf: () => string): void {
    this.#unsent.push(textOf)
    this.#wake()
  }

  /** Returns the event that ends a wait: `ended` with the job, or `missing`. */
  #endText(number: number, queue: string, job: Job | undefined): string {
    if (job === undefined) return eventText('missing', '{}', number)
    return eventText('ended', jobJson(this.#context.node.store, queue, job), number)
  }
}
