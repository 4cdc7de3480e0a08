// GET /v1/events: leader, membership, snapshot and health of this node, as server-sent events. The clients share one
// subscription and one timer for the health checks. Both exist only while there are clients. A client that does not
// read is disconnected. When it reconnects, it gets the current state first.

import { Readable } from 'node:stream'
import { type Static, Type } from 'typebox'
import type { NodeChange } from '../../node/contract.ts'
import { eventText, heartbeat, heartbeatMs, internalErrorEvent, opening, sendEvents } from '../http/event-stream.ts'
import { guarded } from '../http/guarded.ts'
import { beginCall } from '../http/min-index.ts'
import { type AddRoute, eventStream } from '../http/route.ts'
import {
  Checks,
  ConfiguredMembers,
  LeaderOrNone,
  nullable,
  SentenceOrNull,
  SnapshotOrNone,
  WaitQuery,
} from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { checksOf } from './checks.ts'

const healthIntervalMs = 250
/** Limit on the unsent bytes of one client. It fits two lists of 300 members with the longest names and addresses. */
const maxQueuedBytes = 256 * 1024

export const ClusterEvents = Type.Object({
  leader: Type.Object({ leader: LeaderOrNone, term: Type.Integer() }, { $id: 'LeaderEvent' }),
  membership: Type.Object(
    {
      index: nullable(Type.Integer(), 'Index of the entry that changed the membership; null in the first event'),
      members: ConfiguredMembers,
    },
    { $id: 'MembershipEvent' },
  ),
  snapshot: Type.Object(
    {
      snapshot: SnapshotOrNone,
      /** The leader that sent the snapshot, or null if this node took it. */
      installedFrom: SentenceOrNull,
    },
    { $id: 'SnapshotEvent' },
  ),
  health: Type.Object({ ready: Type.Boolean(), checks: Checks }, { $id: 'HealthEvent' }),
})
export type ClusterEvents = Static<typeof ClusterEvents>

/** Adds the route GET /v1/events. */
export function addEvents(route: AddRoute, context: ApiContext): void {
  const { node } = context
  const events = new NodeEvents(context)
  route(
    'GET /v1/events',
    {
      id: 'events',
      role: 'read',
      tag: 'cluster',
      summary: 'Stream the changes of leader, membership, snapshot and health',
      description:
        'The current state of each comes first, then every change. A client that does not read is disconnected.',
      query: WaitQuery,
      headers: ['raft-min-index'],
      answers: { 200: { description: 'A stream without end', content: eventStream(ClusterEvents.properties) } },
      problems: ['too-many-streams'],
      hasHead: false,
    },
    async (request, reply) => {
      await beginCall(node, request)
      // Each stream begins with the node's status, which takes time to make.
      const open = () => ({ body: '', stream: events.open() })
      return sendEvents(reply, await context.answers.make(reply, 'stream', open, ({ stream }) => stream), context)
    },
  )
}

type Parts = Pick<ApiContext, 'node' | 'problems' | 'errors'>

/** Streams this node's changes of leader, members, snapshot and health to the clients of GET /v1/events. */
export class NodeEvents {
  readonly #parts: Parts
  readonly #listeners = new Set<Readable>()
  #stop: (() => void) | null = null
  #health = ''

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * Returns a stream of events that begins with the current state. The stream misses no change, because it reads the
   * state and subscribes synchronously.
   */
  open(): Readable {
    const stream = new Readable({
      highWaterMark: maxQueuedBytes,
      read() {},
      destroy: (error, done) => {
        this.#leave(stream)
        done(error)
      },
    })
    const status = this.#parts.node.status()
    this.#stop ??= this.#start()
    this.#listeners.add(stream)
    tell(stream, opening)
    tell(stream, textOf('leader', { leader: status.leader, term: status.term }))
    tell(stream, textOf('membership', { index: null, members: [...status.configuration.members] }))
    tell(stream, textOf('snapshot', { snapshot: status.snapshot, installedFrom: null }))
    tell(stream, this.#health)
    return stream
  }

  /** Subscribes to the node's changes, and starts the health timer. Returns the function that stops both. */
  #start(): () => void {
    this.#health = this.#healthText()
    const fail = (error: unknown) => this.#failAll(error)
    const changed = (change: NodeChange) => {
      const text = changeText(change)
      if (text !== null) this.#sendToAllClients(text)
    }
    const unsubscribe = this.#parts.node.subscribe(guarded(changed, fail))
    let silentMs = 0
    const tick = () => {
      this.#checkHealth()
      silentMs += healthIntervalMs
      if (silentMs < heartbeatMs) return
      silentMs = 0
      this.#sendToAllClients(heartbeat)
    }
    const timer = setInterval(guarded(tick, fail), healthIntervalMs)
    timer.unref()
    return () => {
      clearInterval(timer)
      unsubscribe()
    }
  }

  /** Sends the event `health` to all clients if the results of the health checks have changed. */
  #checkHealth(): void {
    const text = this.#healthText()
    if (text === this.#health) return
    this.#health = text
    this.#sendToAllClients(text)
  }

  /** Returns the event `health`, with the current results of the health checks. */
  #healthText(): string {
    const checks = checksOf(this.#parts.problems())
    return textOf('health', { ready: checks.every(({ ok }) => ok), checks })
  }

  #sendToAllClients(text: string): void {
    for (const stream of this.#listeners) tell(stream, text)
  }

  /** Ends every stream after a bug in code that all streams share, because each may have missed an event. */
  #failAll(error: unknown): void {
    this.#parts.errors.failed('The stream of the events of the node', error)
    for (const stream of this.#listeners) {
      this.#leave(stream)
      stream.push(internalErrorEvent)
      stream.push(null)
    }
  }

  /** Removes a client's stream. After the last client, the subscription and the timer stop. */
  #leave(stream: Readable): void {
    this.#listeners.delete(stream)
    if (this.#listeners.size > 0) return
    this.#stop?.()
    this.#stop = null
  }
}

/** Queues the text for one client, or disconnects the client if it has too much unread text. */
function tell(stream: Readable, text: string): void {
  if (stream.readableLength + text.length > maxQueuedBytes) stream.destroy()
  else if (!stream.destroyed) stream.push(text)
}

/** Formats a server-sent event of the cluster. */
function textOf<Name extends keyof ClusterEvents>(name: Name, data: ClusterEvents[Name]): string {
  return eventText(name, JSON.stringify(data))
}

/** Returns the event for a change of the node, or null if the API has no event for it. */
function changeText(change: NodeChange): string | null {
  switch (change.type) {
    case 'leader':
      return textOf('leader', { leader: change.leader, term: change.term })
    case 'membership':
      return textOf('membership', { index: change.index, members: [...change.configuration.members] })
    case 'snapshot':
      return textOf('snapshot', { snapshot: change.snapshot, installedFrom: change.installedFrom })
    // The stream omits this change, because the application's leadership hook reports it.
    case 'leadership':
      return null
    default:
      return change satisfies never
  }
}
