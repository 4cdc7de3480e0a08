// The events of the cluster. Applications cache the leader from them, so the events take a leader back as soon as their
// node no longer confirms it. Otherwise the application of a dead node would keep believing that it leads.

import type { ClusterEvent } from './answers.ts'
import type { Caller } from './calls/caller.ts'
import { openTimeoutMs, readEvents, requireEvents } from './calls/event-stream.ts'
import { LimitedSignal } from './calls/limited-signal.ts'
import { type ApiRequest, requestOf } from './calls/request.ts'
import { Retries } from './calls/retries.ts'
import type { Endpoint } from './calls/send.ts'
import { pause } from './calls/waiting.ts'
import { nowMs } from './clock.ts'
import { errorOf, parse, SidecarError } from './error.ts'
import type { EventsOptions } from './watch.ts'

/** A later release of the sidecar may send more. */
const knownTypes: readonly string[] = ['leader', 'membership', 'snapshot', 'health']
const probeEveryMs = 500
const answerWithinMs = 2000

export function watchCluster(caller: Caller, options?: EventsOptions): AsyncGenerator<ClusterEvent> {
  const request = requestOf('events', 'GET /v1/events', options, { signal: '' })
  const headers = { ...request.headers, accept: 'text/event-stream' }
  return acrossConnections(caller, { ...request, headers }, options?.signal)
}

async function* acrossConnections(caller: Caller, request: ApiRequest, signal: AbortSignal | undefined) {
  const retries = new Retries(Number.POSITIVE_INFINITY, signal)
  for (let isFirst = true; ; isFirst = false) {
    let retryAfterMs: number | null = null
    /** The term of the last event `leader`, if that has named one. */
    let term: number | null = null
    try {
      for await (const event of ofOneConnection(caller, request, signal)) {
        retries.reset()
        if (event.type === 'leader') term = event.data.leader === null ? null : event.data.term
        yield event
      }
    } catch (error) {
      if (!(error instanceof SidecarError) || !caller.mayRepeat(error, isFirst)) throw error
      retryAfterMs = error.retryAfterMs
    }
    if (term !== null) yield { type: 'leader', data: { leader: null, term } } satisfies ClusterEvent
    await retries.again(retryAfterMs)
  }
}

/** Ends when the stream ends, when its node no longer answers, or when it must return to the first address. */
async function* ofOneConnection(caller: Caller, request: ApiRequest, signal: AbortSignal | undefined) {
  const { nodes, json } = caller
  const connection = new LimitedSignal(signal, caller.closing)
  let isOwnNode = false
  const parts = caller.stream(request, openTimeoutMs, connection.signal, (response, node) => {
    requireEvents(response)
    isOwnNode = node === nodes.first
    const move = (chooseNode: () => void) => () => {
      if (connection.signal.aborted) return
      chooseNode()
      connection.expire()
    }
    void whileAnswering(node, connection.signal).then(move(() => nodes.leave(node)))
    // Otherwise the application would never learn that its own node has come back, and leads.
    if (!isOwnNode) void untilLeading(nodes.first, connection.signal).then(move(() => nodes.returnToFirst()))
  })
  try {
    for await (const { type, data } of readEvents(parts)) {
      // After the headers, an event is the only way to report an error.
      if (type === 'error') throw errorOf(parse(json, data) as object, 200, false)
      if (data === '' || !knownTypes.includes(type)) continue
      const event = { type, data: parse(json, data) } as ClusterEvent
      // Another node's `self` is about that node, and not about the one beside this application.
      if (event.type === 'leader' && event.data.leader?.self) event.data.leader.self = isOwnNode
      yield event
    }
  } catch (error) {
    signal?.throwIfAborted()
    if (!connection.hasTimedOut) throw error
  } finally {
    connection.abort()
  }
}

/** Probes the node until it stops answering, or the signal aborts. Silence of the stream is normal for much longer. */
async function whileAnswering(node: Endpoint, signal: AbortSignal): Promise<void> {
  for (let answeredMs = nowMs(); ;) {
    await pause(probeEveryMs)
    if (signal.aborted) return
    const askedMs = nowMs()
    const status = await statusOf(node, '/livez', signal)
    // A timeout that comes late shows that this process was too busy to read the answer.
    if (status !== null || nowMs() - askedMs > answerWithinMs + probeEveryMs) answeredMs = nowMs()
    if (nowMs() - answeredMs >= answerWithinMs) return
  }
}

async function untilLeading(node: Endpoint, signal: AbortSignal): Promise<void> {
  do await pause(probeEveryMs)
  while (!signal.aborted && (await statusOf(node, '/health/leader', signal)) !== 200)
}

/** Null without an answer in time. */
async function statusOf({ send, authorization }: Endpoint, path: string, signal: AbortSignal): Promise<number | null> {
  const limited = new LimitedSignal(signal)
  try {
    limited.limit(answerWithinMs)
    // A connection of its own does not wait in line with the calls.
    const response = await send(path, { method: 'GET', headers: { ...authorization } }, limited, 'stream')
    await response.text()
    return response.status
  } catch {
    return null
  } finally {
    limited.release()
  }
}
