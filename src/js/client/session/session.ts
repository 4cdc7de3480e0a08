// The one session of a client: it opens the stream when first needed, continues it after a restart of the sidecar, and
// opens a new one after its end. Closing the stream would free all locks at once, so no time-out ever closes it.
//
// A session never moves to another node. A client with several nodes gives it up when its time is over, which is before
// the cluster passes on its locks and jobs. It leaves the end to the cluster, so that their work has time to stop.

import { setMaxListeners } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { hostname } from 'node:os'
import type { SessionEvents } from '../../../server/api/sessions/session-stream.ts'
import { outsideCalls } from '../async-context.ts'
import {
  type Caller,
  type ClientOptions,
  defaultTimeoutMs,
  nowTimeoutMs,
  type OnceOptions,
  type Opened,
  quietOutageMs,
} from '../calls/caller.ts'
import { EventParser, openTimeoutMs, requireEvents } from '../calls/event-stream.ts'
import type { ApiRequest } from '../calls/request.ts'
import { backoffMs, isTransient } from '../calls/retries.ts'
import type { Endpoint } from '../calls/send.ts'
import { deferred, pause, within } from '../calls/waiting.ts'
import { type Cancel, keepProcessAlive, nowMs } from '../clock.ts'
import { closedError, failedWith, ownError, parse, SidecarError } from '../error.ts'
import { exactJson } from '../exact-json.ts'
import { connectionOf, isDirect, offsetMsOf, type StreamConnection } from './sidecar-clock.ts'
import { Validity } from './validity.ts'

/**
 * The session owns the locks, running jobs and session keys of this process. The cluster frees them when it ends.
 *
 * If the node restarts, the process keeps its locks if it reconnects within 6 s, and its jobs within 9 s. The same
 * times apply to a blocked process that must send pings, which it does every second. If such a process dies, its
 * session ends 10 s after the last ping.
 *
 * A session also ends when its node has lagged more than 7 s behind the cluster for about 10 s. If the process is gone
 * and its node keeps crashing, a leader on another node ends the session. That usually happens 10 to 20 s after the
 * second restart. A cluster of one node keeps the session until the node has run for 10 s.
 */
export interface CurrentSession {
  /** A secret. It names the session in transactions. */
  readonly id: string
  /** Aborts when the client learns that the session has ended, and its keys with it. */
  readonly signal: AbortSignal
}

interface Events extends Pick<SessionEvents, 'synced' | 'held' | 'lost' | 'released' | 'job' | 'cancelled'> {
  /** Locks are valid, and steps may begin, for some more time. */
  readonly valid: null
  readonly expired: null
  /** The stream is closed. The next one repeats what the session holds. */
  readonly interrupted: null
  /** The stream cannot be opened, and waiting will not help. */
  readonly refused: unknown
  readonly ended: SidecarError
}

/** `text` is the JSON of an event from the sidecar. A listener must not throw. */
export type SessionHandlers = { readonly [Type in keyof Events]?: (event: Events[Type], text: string) => void }

interface Stream {
  readonly abort: AbortController
  readonly askedMs: number
  /** Undefined until a node has answered. */
  node?: Endpoint
  /** The own clock minus that of the sidecar, or less. */
  offsetMs: number
  connection: StreamConnection
  /** The sidecar expects no pings on this connection, although a proxy may be in between. */
  isMistaken: boolean
  isSynced: boolean
  /** When each unanswered ping was sent, by its number. */
  readonly pings: Map<number, number>
}

/** A sidecar confirms a session for at most this time. */
const lifetimeMs = 7500
const pingEveryMs = 1000
const maxUnansweredPings = 4
/** A session can be continued for this time, so the client tries often. */
const urgentOutageMs = 15_000
/** Jobs may arrive before the first pong. A quorum confirmed them at most 2 s before the request, for 7.5 s. */
const firstPongMs = 5500
/** A session that took long to open still gets this time for it. */
const leastFirstPongMs = 2000

export class Session {
  readonly #caller: Caller
  readonly #label: string | undefined
  readonly #report: (error: unknown) => void
  readonly #listeners = new Set<SessionHandlers>()
  readonly #validity = new Validity(() => this.#expire())
  #state: 'idle' | 'running' | 'closed' = 'idle'
  #current: { readonly id: string; readonly node: Endpoint; readonly abort: AbortController; hasKeys: boolean } | null =
    null
  #opened = deferred()
  #stream: Stream | null = null
  #outage: { readonly sinceMs: number; error: unknown; isReported: boolean } | null = null
  #mustPing: boolean
  #lastPing = 0
  #users = 0
  #letProcessEnd: Cancel | undefined

  constructor(
    caller: Caller,
    { label, pings = false }: Pick<ClientOptions, 'label' | 'pings'>,
    report: (error: unknown) => void,
  ) {
    this.#caller = caller
    this.#label = label
    this.#report = report
    this.#mustPing = pings || caller.nodes.areSeveral
  }

  get isIdle(): boolean {
    return this.#state === 'idle'
  }

  /** Undefined while there is no session. */
  get currentId(): string | undefined {
    return this.#current?.id
  }

  get isValid(): boolean {
    return this.#validity.isValid
  }

  /** Resolves when the session is next confirmed. Rejects with the signal's reason. */
  async nextConfirmation(signal: AbortSignal): Promise<void> {
    const confirmed = deferred()
    const stopListening = this.listen({ valid: () => confirmed.resolve() })
    await within(confirmed.promise, Number.POSITIVE_INFINITY, signal).finally(stopListening)
  }

  /** The error for a call that has waited for the session in vain. */
  get problem(): unknown {
    return this.#outage?.error ?? ownError('no-answer', 'The sidecar did not confirm the session in time')
  }

  /** Returns a function that removes the listener. */
  listen(listener: SessionHandlers): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Keeps a session open and the process alive, until `leave`. */
  enter(): void {
    if (this.#state === 'closed') throw closedError()
    if (this.#users++ === 0) this.#letProcessEnd = keepProcessAlive()
    if (this.#state === 'idle') void outsideCalls(() => this.#run())
  }

  leave(): void {
    if (--this.#users === 0) this.#letProcessEnd?.()
  }

  async current({ timeoutMs = defaultTimeoutMs, signal }: OnceOptions = {}): Promise<CurrentSession> {
    this.enter()
    try {
      if (this.#current === null) await within(this.#opened.promise, timeoutMs, signal)
      if (this.#current === null) throw this.problem
      return { id: this.#current.id, signal: this.#current.abort.signal }
    } finally {
      this.leave()
    }
  }

  /** The id for a key. The process then stays alive until the session ends. */
  async id(options?: OnceOptions): Promise<string> {
    const { id } = await this.current(options)
    if (this.#current?.hasKeys === false) {
      this.enter()
      this.#current.hasKeys = true
    }
    return id
  }

  /**
   * Repeats a request of the session until it gets an answer. False when there is no stream, or when it closes first:
   * `synced` then says what is still to do.
   */
  async request(method: string, path: string, query: ApiRequest['query'], headers = {}): Promise<boolean> {
    if (this.#current === null || !this.#stream?.isSynced) return false
    const { signal } = this.#stream.abort
    const { id, node } = this.#current
    const request = { method, path, headers, query: { ...query, session: id }, node }
    for (let failures = 0; !signal.aborted; failures++) {
      try {
        await this.#caller.attempt(request, nowTimeoutMs, signal)
        return true
      } catch (error) {
        if (signal.aborted || failedWith(error, 'session-ended')) break
        if (!(error instanceof SidecarError && isTransient(error))) throw error
        await pause(backoffMs(failures, error.retryAfterMs, Math.random()))
      }
    }
    return false
  }

  /** Call it when no work runs under a lock any more. */
  async close(): Promise<void> {
    this.#state = 'closed'
    this.#opened.reject(closedError())
    if (this.#current !== null) {
      const request = { method: 'DELETE', path: `/v1/sessions/${this.#current.id}`, query: {}, headers: {} }
      // After a failure, the end of the stream ends the session.
      await this.#caller.attempt(request, 2000, undefined).catch(() => {})
    }
    this.#end()
    this.#letProcessEnd?.()
  }

  async #run(): Promise<void> {
    this.#state = 'running'
    const isWanted = () => this.#state === 'running' && (this.#users > 0 || this.#current !== null)
    for (let isFirst = true; isWanted(); isFirst = false) {
      const abort = new AbortController()
      setMaxListeners(0, abort.signal)
      const connection = { namesProxy: false, port: null, socketFile: null }
      this.#stream = {
        abort,
        askedMs: nowMs(),
        offsetMs: 0,
        connection,
        isMistaken: false,
        isSynced: false,
        pings: new Map(),
      }
      try {
        await this.#read(this.#stream)
      } catch (error) {
        if (!abort.signal.aborted && isWanted()) this.#fail(error, isFirst)
      }
      abort.abort()
      this.#emit('interrupted', null)
      const outageMs = nowMs() - (this.#outage?.sinceMs ?? nowMs())
      await pause((outageMs < urgentOutageMs ? 50 : 500) * (1 + Math.random()))
    }
    this.#outage = null
    if (this.#state === 'running') this.#state = 'idle'
  }

  async #read(stream: Stream): Promise<void> {
    // Deno needs a permission for the host name, which a client without a session should not ask for.
    const label = this.#label ?? `${hostname()} pid ${process.pid}`.slice(-200)
    const query: Record<string, string> = this.#current ? { session: this.#current.id } : { label }
    this.#mustPing ||= this.#caller.hasMetProxy
    if (this.#mustPing) query.pings = 'true'
    const headers = { accept: 'text/event-stream' }
    const request = { method: 'POST', path: '/v1/sessions', query, headers, node: this.#current?.node }
    const never = Number.POSITIVE_INFINITY
    const timeoutMs = this.#current === null || this.#mustPing ? openTimeoutMs : never
    const parser = new EventParser()
    const opened: Opened = (response, node) => {
      requireEvents(response)
      stream.node = node
      stream.connection = connectionOf(response, node.address)
      const body = response.body as Partial<IncomingMessage> | undefined
      body?.socket?.unref()
    }
    for await (const part of this.#caller.stream(request, timeoutMs, stream.abort.signal, opened, never)) {
      for (const { type, data } of parser.read(part)) {
        if (stream.abort.signal.aborted) return
        if (data !== '') this.#take(stream, type, data)
        if (!stream.isMistaken) continue
        stream.isMistaken = false
        // A new session holds nothing yet, so it can be dropped. A continued one would end with this connection, so
        // the connection stays open while one with pings replaces it.
        if (this.#current !== null && query.pings === undefined) await this.#read(stream)
        return
      }
      if (!this.#mustPing) this.#validity.read(part.length)
    }
  }

  #take(stream: Stream, type: string, text: string): void {
    const event = parse(exactJson, text)
    switch (type) {
      case 'job':
      case 'cancelled':
      case 'held':
      case 'lost':
      case 'released':
        this.#emit(type, event as never, text)
        break
      case 'session':
        this.#begin(stream, event as SessionEvents['session'])
        break
      case 'synced':
        stream.isSynced = true
        this.#emit(type, event as never)
        break
      case 'alive': {
        const { untilMs } = event as SessionEvents['alive']
        // A time beyond the lifetime shows that the sidecar's clock has jumped ahead. It counts the sleep of a Mac, and
        // the clocks of other runtimes may not.
        stream.offsetMs = Math.min(stream.offsetMs, nowMs() + lifetimeMs - untilMs)
        this.#extend(untilMs + stream.offsetMs)
        break
      }
      case 'pong': {
        const { ping, validMs } = event as SessionEvents['pong']
        const sentMs = stream.pings.get(ping)
        for (const number of stream.pings.keys()) if (number <= ping) stream.pings.delete(number)
        if (sentMs !== undefined) this.#extend(sentMs + validMs)
        break
      }
      case 'ended':
      case 'replaced':
        this.#end()
    }
  }

  #begin(stream: Stream, greeting: SessionEvents['session']): void {
    const { id, pings } = greeting
    // A proxy looks like a local client to the sidecar.
    stream.isMistaken = !pings && !isDirect(greeting, stream.connection, stream.askedMs)
    this.#mustPing ||= pings || stream.isMistaken
    this.#outage = null
    if (stream.isMistaken) return
    stream.offsetMs = offsetMsOf(greeting, stream.askedMs)
    if (pings) void this.#ping(stream, id)
    if (this.#current === null && this.#caller.nodes.areSeveral)
      this.#validity.expectBy(Math.max(stream.askedMs + firstPongMs, nowMs() + leastFirstPongMs))
    this.#current ??= { id, node: stream.node as Endpoint, abort: new AbortController(), hasKeys: false }
    this.#opened.resolve()
    this.#opened = deferred()
  }

  /** With pings, closing the stream frees nothing. So a stream that may be dead is replaced. */
  async #ping({ abort, pings, node }: Stream, id: string): Promise<void> {
    while (!abort.signal.aborted && pings.size < maxUnansweredPings) {
      const query = { number: String(++this.#lastPing) }
      pings.set(this.#lastPing, nowMs())
      this.#caller
        .attempt(
          { method: 'POST', path: `/v1/sessions/${id}/ping`, query, headers: {}, node },
          pingEveryMs,
          abort.signal,
        )
        .catch((error) => failedWith(error, 'session-ended') && abort.abort())
      await pause(pingEveryMs)
    }
    abort.abort()
  }

  #extend(untilMs: number): void {
    this.#validity.extend(untilMs)
    if (this.isValid) this.#emit('valid', null)
  }

  #expire(): void {
    this.#emit('expired', null)
    if (this.#current === null || !this.#caller.nodes.areSeveral) return
    this.#caller.nodes.leave(this.#current.node)
    this.#end()
  }

  #fail(error: unknown, isFirst: boolean): void {
    if (failedWith(error, 'session-ended')) {
      this.#end()
      return
    }
    this.#outage ??= { sinceMs: nowMs(), error, isReported: false }
    this.#outage.error = error
    if (this.#current === null && !(error instanceof SidecarError && this.#caller.mayRepeat(error, isFirst))) {
      this.#opened.reject(error)
      this.#opened = deferred()
      this.#emit('refused', error)
    }
    if (this.#outage.isReported || this.#users === 0 || nowMs() - this.#outage.sinceMs < quietOutageMs) return
    this.#outage.isReported = true
    this.#caller.reportOutage(error)
  }

  #end(): void {
    const ended = this.#current
    const isClosed = this.#state === 'closed'
    const error = isClosed
      ? closedError()
      : ownError('session-ended', 'The session has ended, so its locks, running jobs and keys are lost')
    this.#current = null
    this.#validity.reset()
    this.#stream?.abort.abort()
    if (ended === null) return
    if (!isClosed && this.#users > 0) this.#report(error)
    this.#emit('ended', error)
    ended.abort.abort(error)
    if (ended.hasKeys) this.leave()
  }

  #emit<Type extends keyof Events>(type: Type, event: Events[Type], text = ''): void {
    for (const listener of this.#listeners) listener[type]?.(event, text)
  }
}
