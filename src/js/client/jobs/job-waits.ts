// The calls of `result` share one stream, on which the sidecar sends each job when it ends. Whatever the stream cannot
// answer goes back to the call, which then reads the job itself and so gets the exact error.

import type { IncomingMessage } from 'node:http'
import type { JobResponse } from '../../../server/api/jobs/job-response.ts'
import type { WaitsRequest } from '../../../server/api/jobs/job-waits.ts'
import { outsideCalls } from '../async-context.ts'
import { type Caller, type Opened, quietOutageMs } from '../calls/caller.ts'
import { EventParser, openTimeoutMs, requireEvents, type ServerEvent } from '../calls/event-stream.ts'
import { Retries } from '../calls/retries.ts'
import type { Endpoint } from '../calls/send.ts'
import { deferred, within } from '../calls/waiting.ts'
import { type Cancel, inBackgroundAfter, keepProcessAlive, nextTurn, nowMs } from '../clock.ts'
import { parse, SidecarError } from '../error.ts'

/** `pending`: the time is over. `unknown`: the stream cannot tell. */
type Answer = JobResponse | 'pending' | 'unknown'

interface Wait {
  readonly queue: string
  readonly id: string
  readonly resolve: (answer: Answer) => void
  /** The open stream has said that the job exists. */
  isConfirmed: boolean
}

interface Stream {
  readonly abort: AbortController
  /** Null until the sidecar has named it. */
  id: string | null
  /** The node that knows this id. */
  node?: Endpoint
  /** Numbers of the waits that the sidecar has not heard of yet, and of those that it should forget. */
  readonly toAdd: Set<number>
  readonly toRemove: number[]
  isSending: boolean
}

const maxPerRequest = 1000
/** A caller that waits for one job after the other keeps its connection. */
const idleMs = 1000
/** A proxy that has refused the stream may take it later. */
const tryAgainMs = 60_000

export class JobWaits {
  readonly #caller: Caller
  readonly #waits = new Map<number, Wait>()
  #lastNumber = 0
  #stream: Stream | null = null
  #isRunning = false
  #refusedMs = Number.NEGATIVE_INFINITY
  /** Keeps the process alive while calls wait, and closes the stream when none has waited for a while. */
  #cancelTimer: Cancel = () => {}

  constructor(caller: Caller) {
    this.#caller = caller
  }

  /** Rejects only with the signal's reason. */
  async wait(queue: string, id: string, timeoutMs: number, signal: AbortSignal | undefined): Promise<Answer> {
    if (!(timeoutMs > 0) || signal?.aborted || nowMs() - this.#refusedMs < tryAgainMs) return 'unknown'
    const number = ++this.#lastNumber
    const { promise, resolve } = deferred<Answer>()
    const wait: Wait = { queue, id, resolve, isConfirmed: false }
    if (this.#waits.set(number, wait).size === 1) this.#setTimer(keepProcessAlive())
    this.#stream?.toAdd.add(number)
    void outsideCalls(() => (this.#isRunning ? this.#send() : this.#run()))
    let answer: Answer | undefined
    try {
      answer = await within(promise, timeoutMs, signal)
      return answer ?? (wait.isConfirmed ? 'pending' : 'unknown')
    } finally {
      this.#waits.delete(number)
      if (this.#stream?.toAdd.delete(number) === false && answer === undefined) {
        this.#stream.toRemove.push(number)
        void outsideCalls(() => this.#send())
      }
      if (this.#waits.size === 0) this.#setTimer(inBackgroundAfter(idleMs, () => this.#stream?.abort.abort()))
    }
  }

  #setTimer(cancel: Cancel): void {
    this.#cancelTimer()
    this.#cancelTimer = cancel
  }

  /** Opens streams for as long as calls wait. */
  async #run(): Promise<void> {
    this.#isRunning = true
    const retries = new Retries(Number.POSITIVE_INFINITY, undefined)
    for (let isFirst = true, heardMs = nowMs(); this.#waits.size > 0; isFirst = false) {
      const toAdd = new Set(this.#waits.keys())
      const stream: Stream = { abort: new AbortController(), id: null, toAdd, toRemove: [], isSending: false }
      const startedMs = nowMs()
      this.#stream = stream
      const error = await this.#read(stream).catch((error: unknown) => error)
      const wasIdle = stream.abort.signal.aborted
      stream.abort.abort()
      this.#stream = null
      for (const wait of this.#waits.values()) wait.isConfirmed = false
      if (stream.id !== null || wasIdle) {
        retries.reset()
        heardMs = nowMs()
      } else {
        // A proxy that buffers answers never lets the stream begin.
        const isRefused = !(error instanceof SidecarError) || nowMs() - startedMs >= openTimeoutMs
        if (isRefused || !this.#caller.mayRepeat(error, isFirst)) {
          if (isRefused || error.code !== 'unreachable') this.#refusedMs = nowMs()
          for (const { resolve } of this.#waits.values()) resolve('unknown')
          break
        }
        if (error.code === 'unreachable' && nowMs() - heardMs >= quietOutageMs) this.#caller.reportOutage(error)
      }
      if (this.#waits.size > 0) await retries.again(null)
    }
    this.#isRunning = false
  }

  async #read(stream: Stream): Promise<void> {
    const request = { method: 'POST', path: '/v1/job-waits', query: {}, headers: { accept: 'text/event-stream' } }
    const parser = new EventParser()
    const opened: Opened = (response, node) => {
      requireEvents(response)
      stream.node = node
      const body = response.body as Partial<IncomingMessage> | undefined
      body?.socket?.unref()
    }
    for await (const part of this.#caller.stream(request, openTimeoutMs, stream.abort.signal, opened)) {
      for (const event of parser.read(part)) if (event.data !== '') this.#take(stream, event)
    }
  }

  #take(stream: Stream, { type, id, data }: ServerEvent): void {
    if (type === 'ended') this.#waits.get(Number(id))?.resolve(this.#jobOf(data))
    else if (type === 'missing') this.#waits.get(Number(id))?.resolve('unknown')
    else if (type === 'opened') {
      stream.id = (parse(JSON, data) as { readonly id: string }).id
      void this.#send()
    } else if (type === 'waiting') {
      for (const number of (parse(JSON, data) as { readonly numbers: readonly number[] }).numbers) {
        const wait = this.#waits.get(number)
        if (wait !== undefined) wait.isConfirmed = true
      }
    }
  }

  /** The application's own `json` may refuse one result, which must not end the waits for the others. */
  #jobOf(text: string): Answer {
    try {
      return this.#caller.json.parse(text) as JobResponse
    } catch {
      return 'unknown'
    }
  }

  /** Sends one request at a time, so that the removal of a wait cannot overtake its addition. */
  async #send(): Promise<void> {
    const stream = this.#stream
    if (stream === null || stream.id === null || stream.isSending) return
    const { signal } = stream.abort
    stream.isSending = true
    await nextTurn()
    while (!signal.aborted && stream.toAdd.size + stream.toRemove.length > 0) {
      const add: NonNullable<WaitsRequest['add']> = []
      for (const number of stream.toAdd) {
        const { queue, id } = this.#waits.get(number) as Wait
        stream.toAdd.delete(number)
        if (add.push({ number, queue, id }) === maxPerRequest) break
      }
      const body = JSON.stringify({ add, remove: stream.toRemove.splice(0, maxPerRequest) } satisfies WaitsRequest)
      const headers = { 'content-type': 'application/json' }
      const request = {
        method: 'POST',
        path: `/v1/job-waits/${stream.id}`,
        query: {},
        headers,
        body,
        node: stream.node,
      }
      await this.#caller
        .repeat({ timeoutMs: Number.POSITIVE_INFINITY, signal }, (ms) => this.#caller.attempt(request, ms, signal))
        .catch(() => {
          // After the end of a stream, the next one gets all waits.
          if (!signal.aborted) for (const { number } of add) this.#waits.get(number)?.resolve('unknown')
        })
    }
    stream.isSending = false
  }
}
