// The events of a queue or a job as a stream. The stream begins with the present state and its position in the feed.
// Both are read synchronously, so no change falls between them.

import { Type } from 'typebox'
import type { Node } from '../../node/contract.ts'
import {
  eventText,
  heartbeat,
  heartbeatMs,
  type NextEvents,
  sendEvents,
  streamOf,
  whenConfirmed,
} from '../http/event-stream.ts'
import { nameOf, queueNameOf } from '../http/fields.ts'
import { beginCall } from '../http/min-index.ts'
import { type AddRoute, eventStream } from '../http/route.ts'
import { closed } from '../http/schemas.ts'
import { FanOut } from '../keys/fan-out.ts'
import type { ApiContext } from '../options.ts'
import { ReadQuery } from '../store/store-calls.ts'
import { JobEvents, jobEventJson } from './job-events.ts'
import { type Feed, JobFeeds } from './job-feeds.ts'
import { queueParams } from './job-response.ts'

/** Up to this many listeners of one feed get each event at once, also on a busy node. */
const maxUnpacedListeners = 4

const StreamQuery = Type.Object(
  {
    ...ReadQuery.properties,
    job: Type.Optional(Type.String({ description: 'Only the events of the job with this id' })),
    after: Type.Optional(Type.String({ description: 'The id of the last event. Last-Event-ID overrides it' })),
  },
  closed,
)

/** Adds the route GET /v1/queues/:queue/events, which streams the events of a queue or a job. */
export function addJobStream(route: AddRoute, context: ApiContext): void {
  const { node, errors } = context
  const feeds = new JobFeeds(node, errors)
  const fanOut = new FanOut()

  function open(queue: string, job: string | null, lastId: string | null): NextEvents {
    let feed: Feed | undefined
    let earlierFailure: Feed['failure'] = null
    let position = lastId
    return async (signal, budgeted) => {
      if (signal.aborted) return heartbeat
      if (feed === undefined) {
        feed = feeds.join(queue, job, signal)
        earlierFailure = feed.failure
      }
      const isBehind = position !== feed.end
      if (!isBehind) await feed.changed(heartbeatMs, signal)
      if (position === feed.end) return heartbeat
      // Many listeners of one feed write in turns, so that they do not block the node. A lagging listener waits too,
      // because a fast connection would otherwise get its whole backlog in one turn of the event loop.
      if (isBehind || feed.listeners > maxUnpacedListeners) await fanOut.turn(`${queue}/${job ?? ''}`, isBehind)
      const joined = feed
      const { body, end } = await budgeted(() => {
        if (joined.failure !== earlierFailure) throw joined.failure?.error
        const portion = position === null ? null : joined.after(position)
        if (portion !== null) return { body: portion.text, end: portion.position }
        const reset = position === null ? '' : eventText('reset', '{}')
        return { body: reset + beginning(node, queue, job, joined.end), end: joined.end }
      })
      position = end
      return body
    }
  }

  route(
    'GET /v1/queues/:queue/events',
    {
      id: 'watchJobs',
      role: 'read',
      tag: 'jobs',
      summary: 'Follow the events of a queue, or of one job',
      description:
        'The stream of a queue begins with `synced`, and that of a job with `state` or `missing`. A node keeps events while it has listeners and for a minute after, in at most 16 MiB. After a position that it does not know, the stream begins again with `reset`. That includes the positions of other nodes.',
      query: StreamQuery,
      params: queueParams,
      headers: ['raft-min-index', 'Last-Event-ID'],
      answers: { 200: { description: 'The events', content: eventStream(JobEvents.properties) } },
      problems: ['too-many-streams'],
      hasHead: false,
    },
    async (request, reply) => {
      const { job, after, consistency } = request.query
      const queue = queueNameOf(request.params.queue)
      const id = job === undefined ? null : nameOf('job', job)
      const begin = () => open(queue, id, String(request.headers['last-event-id'] ?? after ?? '') || null)
      await beginCall(node, request)
      return sendEvents(
        reply,
        streamOf(consistency === 'local' ? begin() : whenConfirmed(node, begin), reply, context),
        context,
      )
    },
  )
}

/** Returns the event that begins a stream: `synced` for a queue, and `state` or `missing` for a job. */
function beginning({ store }: Node, queue: string, id: string | null, position: string): string {
  if (id === null) return eventText('synced', '{}', position)
  const job = store.queues.get(queue)?.jobs.get(id)
  if (job === undefined) return eventText('missing', JSON.stringify({ queue, id }), position)
  return eventText('state', jobEventJson(queue, job), position)
}
