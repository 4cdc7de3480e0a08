// Server-sent events: the text of one event, and an answer that is a stream of events. The stream ends when the API
// closes, or when the client reads nothing for too long.

import type { IncomingHttpHeaders, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import type { FastifyReply } from 'fastify'
import { CompactedError, ReadError } from '../../base/errors.ts'
import type { Node } from '../../node/contract.ts'
import type { ApiContext } from '../options.ts'
import type { Built } from './answer-budget.ts'
import { compactedProblem, internalProblem, problemText, Refusal } from './problem.ts'

/** Time between two heartbeats on a stream. Proxies close connections that stay silent for longer. */
export const heartbeatMs = 15_000
export const heartbeat = ':\n\n'
/**
 * The first text of each event stream. It flushes the headers, and tells the client how long to wait before it
 * reconnects.
 */
export const opening = 'retry: 1000\n\n'
/** Limit on the bytes of events that a stream prepares before its client reads them. One event may be larger. */
export const portionBytes = 64 * 1024

export const eventHeaders = {
  'content-type': 'text/event-stream; charset=utf-8',
  'cache-control': 'no-store',
  // Otherwise the connection would stay open after the stream, and delay the shutdown of the API.
  connection: 'close',
  // Keeps nginx from buffering the events.
  'x-accel-buffering': 'no',
}

/** Formats one server-sent event. `data` must be JSON without line breaks. */
export function eventText(event: string, data: string, id: number | string | null = null): string {
  return `${id === null ? '' : `id: ${id}\n`}event: ${event}\ndata: ${data}\n\n`
}

/** The last event of a stream that a bug ends. Its client connects again. */
export const internalErrorEvent = eventText('error', problemText(internalProblem('GET')))

/** Whether the client asks for a stream of events instead of JSON. */
export function wantsEvents({ accept }: IncomingHttpHeaders): boolean {
  return accept?.toLowerCase().includes('text/event-stream') ?? false
}

/**
 * Resolves with the next portion of events, which is never empty. `signal` is aborted when the client leaves: then
 * nothing should wait any more.
 */
export type NextEvents = (signal: AbortSignal, budgeted: Budgeted) => Promise<Buffer | string>

/**
 * Builds a portion of events within the budget for answers. `build` may run again, and the call may reject, so a stream
 * advances its position only afterwards.
 */
export type Budgeted = <Portion extends Built>(build: () => Portion | Promise<Portion>) => Promise<Portion>

/**
 * Returns a stream of the events from `next`, which is called only when the connection accepts more. So a slow client
 * costs only the memory of one portion of events.
 */
export function streamOf(next: NextEvents, reply: FastifyReply, { answers, errors }: ApiContext): Readable {
  const budgeted: Budgeted = (build) => answers.make(reply, 'stream', build, (portion) => portion)
  const left = new AbortController()
  const stream = new Readable({
    // A portion that was read ahead would wait where the budget does not count it.
    highWaterMark: 0,
    read() {
      void pushNext()
    },
    // When the client leaves, abort the wait for events at once, so that it stops counting against the limit on
    // streams. An async generator would first finish its wait.
    destroy(error, done) {
      left.abort()
      done(error)
    },
  })
  const pushNext = async () => {
    try {
      stream.push(await next(left.signal, budgeted))
    } catch (error) {
      // The stream stays open while there is no room for its next portion.
      if (error instanceof Refusal && error.code === 'too-many-streams') stream.push(heartbeat)
      else end(error)
    }
  }
  const end = (error: unknown) => {
    if (stream.destroyed) return
    if (error instanceof CompactedError) stream.push(eventText('error', problemText(compactedProblem(error))))
    // A node that stops, or has too many waiting reads, only ends the stream. The client then reconnects.
    else if (!(error instanceof ReadError || error instanceof Refusal)) {
      errors.failed('A stream of events', error)
      stream.push(internalErrorEvent)
    }
    stream.push(null)
  }
  stream.push(opening)
  return stream
}

/** Pause before a stream asks again for the confirmation of a quorum that has not answered. */
const askAgainMs = 1_000

/**
 * Calls `open` after a quorum has confirmed that this node has all earlier writes. The stream is open and silent until
 * then, because an EventSource gives up permanently when it gets an error instead of a stream.
 */
export function whenConfirmed(node: Node, open: () => NextEvents): NextEvents {
  let next: NextEvents | null = null
  return async (signal, budgeted) => {
    try {
      if (next === null) await node.readBarrier('store', heartbeatMs)
    } catch (error) {
      if (!(error instanceof ReadError) || error.code === 'shutting-down') throw error
      await setTimeout(askAgainMs, null, { signal })
      return heartbeat
    }
    next ??= open()
    return await next(signal, budgeted)
  }
}

/** Returns a signal that aborts when the client leaves, or when the API closes. */
export function endOf({ closing }: Pick<ApiContext, 'closing'>, response: ServerResponse): AbortSignal {
  const end = new AbortController()
  const abort = () => end.abort()
  closing.addEventListener('abort', abort)
  response.once('close', () => {
    closing.removeEventListener('abort', abort)
    abort()
  })
  if (closing.aborted || response.destroyed) abort()
  return end.signal
}

/** Answers the request with this stream of server-sent events. Throws Refusal when too many streams are open. */
export function sendEvents(
  reply: FastifyReply,
  events: Readable,
  { closing, streams, streamIdleTimeoutMs }: ApiContext,
): FastifyReply {
  const response = reply.raw
  const finish = () => {
    events.unpipe(response)
    response.end()
  }
  streams.hold(events)
  closing.addEventListener('abort', finish)
  events.once('close', () => closing.removeEventListener('abort', finish))
  // The client may have left before the stream begins, as while the request waited for `raft-min-index`.
  if (response.destroyed) {
    events.destroy()
    return reply.hijack()
  }
  response.setTimeout(streamIdleTimeoutMs, () => response.destroy())
  return reply.headers(eventHeaders).send(events)
}
