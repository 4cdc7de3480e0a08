// The sidecar's end of a channel, which is one connection that carries many API calls. All answers and events of one
// turn of the event loop share a write. A refused, slow or cancelled call never closes the connection, because a
// session may be on it.

import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import { FramingError, isCarried, MessageReader } from '../../../common/channel-messages.ts'
import { keepAliveTimeoutMs, markIdle, requestTimeoutMs } from '../http/connections.ts'
import { guarded } from '../http/guarded.ts'
import { type Code, internalProblem, outcomeFieldOf, problemText, rowOf } from '../http/problem.ts'
import { offHeap } from '../http/unsent.ts'
import type { ApiContext } from '../options.ts'
import { CallRequest, CallResponse, type Carrier } from './call.ts'

/** Headers that each call inherits from the request that opened the channel, for the checks of token and origin. */
const channelHeaders = ['authorization', 'host', 'origin', 'x-forwarded-host', 'sec-fetch-site']
/**
 * The headers that a call may set. `accept` is left out, so that no route answers with a stream that a channel cannot
 * pause.
 */
const callHeaders = [
  'content-type',
  'content-encoding',
  'idempotency-key',
  'traceparent',
  'raft-min-index',
  'if-match',
  'if-none-match',
]

/**
 * Limit on the calls in progress on one channel. Each takes memory, and the limit on connections does not bound them.
 */
export const maxCalls = 256
/**
 * Limit on a channel's unsent text. Above it, the channel accepts no new calls, and reads of the store delay their
 * answers. The events of a session alone stay below this limit.
 */
const maxUnsentLength = 4 * 1024 * 1024
/** Limit on one socket write. Joined together, the pending answers could exceed the maximum length of a string. */
const maxWriteLength = 1024 * 1024
export const checkEveryMs = 5000

export type Route = (request: CallRequest, response: CallResponse) => void

interface Call {
  readonly request: CallRequest
  readonly response: CallResponse
}

/** One client connection that carries many API calls at once. */
export class Channel implements Carrier {
  readonly socket: Socket
  readonly #context: Pick<ApiContext, 'node' | 'closing' | 'errors'>
  readonly #route: Route
  readonly #headers: IncomingHttpHeaders = {}
  readonly #calls = new Map<number, Call>()
  readonly #reader = new MessageReader({
    begin: (head, bodyBytes) => this.#begin(head, bodyBytes),
    part: (bytes) => this.#pushBodyChunk(bytes),
    end: () => this.#endBody(),
  })
  /** The call whose body is arriving. Null also while the rest of a refused body is dropped. */
  #arriving: Call | null = null
  /** Whether the handler of the arriving call has yet to read the part of the body that has arrived. */
  #isBodyWaiting = false
  /** How long the current call's body has been arriving, or the channel has been idle. Both have a timeout. */
  #waitedMs = 0
  /** The text of the next socket write. `#written` has the callbacks to run when it is sent. */
  #text = ''
  #written: (() => void)[] = []
  /** Unsent texts that precede `#text`, split off at `maxWriteLength`. `#earlierLength` is their total length. */
  #earlierTexts: string[] = []
  #earlierLength = 0
  /** Ends the channel after a bug outside a call, because a message may have been only partly read or written. */
  readonly #fail = (error: unknown) => {
    this.#context.errors.failed('A channel', error)
    this.socket.destroy()
  }

  constructor(context: ApiContext, socket: Socket, headers: IncomingHttpHeaders, route: Route) {
    this.socket = socket
    this.#context = context
    this.#route = route
    for (const name of channelHeaders) if (headers[name] !== undefined) this.#headers[name] = headers[name]
    const fail = this.#fail
    const timer = setInterval(
      guarded(() => this.#enforceTimeouts(), fail),
      checkEveryMs,
    ).unref()
    const stop = () => this.#markIdleIfUnused()
    context.closing.addEventListener('abort', stop)
    socket.on(
      'data',
      guarded((chunk: Buffer) => this.#read(chunk), fail),
    )
    socket.on('drain', () => this.#applyBackpressure())
    socket.on('end', () => socket.destroy())
    socket.on('close', () => {
      clearInterval(timer)
      context.closing.removeEventListener('abort', stop)
      for (const call of this.#calls.values()) cancel(call)
    })
    this.#markIdleIfUnused()
  }

  /** Queues the text for the next socket write, and calls `written` after that write. */
  send(text: string, written?: () => void): void {
    // Flush after all promises that are due, so that the answers and jobs of one commit share a write.
    if (this.#text === '') queueMicrotask(this.#flushSoon)
    else if (this.#text.length + text.length > maxWriteLength) {
      this.#earlierTexts.push(this.#text)
      this.#earlierLength += this.#text.length
      this.#text = ''
    }
    this.#text += text
    if (written !== undefined) this.#written.push(written)
  }

  /** Whether the channel's unsent text exceeds `maxUnsentLength`. */
  get isFull(): boolean {
    return this.#earlierLength + this.#text.length + this.socket.writableLength > maxUnsentLength
  }

  /** Resumes reading from the socket, if it was paused until a handler read more of its request's body. */
  readMore(): void {
    if (!this.#isBodyWaiting) return
    this.#isBodyWaiting = false
    this.#applyBackpressure()
  }

  /** Removes a call whose answer has ended. The rest of its request's body is dropped. */
  forget(id: number): void {
    if (this.#arriving !== null && this.#arriving === this.#calls.get(id)) {
      this.#arriving.request.destroy()
      this.#arriving = null
      this.readMore()
    }
    this.#calls.delete(id)
  }

  /** Parses bytes from the socket into calls. Invalid framing closes the channel. */
  #read(chunk: Buffer): void {
    if (!this.socket.writable) return
    try {
      this.#reader.read(chunk)
    } catch (error) {
      if (!(error instanceof FramingError)) throw error
      this.#refuse(new CallResponse(this, 0), 'GET', 'invalid-request', `${error.message}, so the channel closes.`)
      this.#flush()
      this.socket.destroy()
    }
    this.#applyBackpressure()
  }

  #applyBackpressure(): void {
    if (this.#isBodyWaiting || this.socket.writableLength > maxUnsentLength) this.socket.pause()
    else if (this.socket.isPaused()) this.socket.resume()
  }

  /** Handles the head of a message: starts, refuses or cancels a call. */
  #begin(head: { readonly id: number } & Readonly<Record<string, unknown>>, bodyBytes: number): void {
    const { id, method, url } = head
    const earlier = this.#calls.get(id)
    if (head.cancel === true) {
      if (earlier !== undefined) cancel(earlier)
      return
    }
    if (earlier !== undefined) throw new FramingError(`Two calls in progress have the id ${id}`)
    const response = new CallResponse(this, id)
    const headers = this.#headersOf(head.headers ?? {}, bodyBytes)
    if (typeof method !== 'string' || typeof url !== 'string' || /[^!-~]/.test(method + url) || headers === null) {
      const detail = 'The head of this call is not valid: give `method`, `url` and each of `headers` as ASCII text.'
      this.#refuse(response, 'POST', 'invalid-request', detail)
    } else if (!isCarried(method, url)) {
      this.#refuse(response, method, 'not-found', 'A channel does not carry this request: send it through HTTP.')
    } else if (this.#calls.size >= maxCalls) {
      const detail = `This channel has ${maxCalls} calls in progress: wait for an answer, or open another one.`
      this.#refuse(response, method, 'too-many-streams', detail)
    } else {
      const request = new CallRequest(this, method, url, headers)
      this.#arriving = { request, response }
      this.#waitedMs = 0
      this.#calls.set(id, this.#arriving)
      markIdle(this.socket, false)
      try {
        this.#route(request, response)
      } catch (error) {
        this.#failCall(response, method, error)
      }
    }
  }

  /** Logs a bug in one call, and answers with 500. An answer that has begun is broken off instead. */
  #failCall(response: CallResponse, method: string, error: unknown): void {
    this.#context.errors.failed('A call on a channel', error)
    if (response.headersSent) response.destroy()
    else {
      response.writeHead(500, { 'content-type': 'application/problem+json' })
      response.end(problemText(internalProblem(method)))
    }
  }

  /**
   * Returns the headers of a call, merged with those of the channel. Returns null when the given headers are not valid.
   */
  #headersOf(given: unknown, bodyBytes: number): IncomingHttpHeaders | null {
    if (typeof given !== 'object') return null
    // V8 is slow to add properties to the result of a spread.
    const headers: IncomingHttpHeaders = Object.assign({ 'content-length': String(bodyBytes) }, this.#headers)
    for (const [anyCase, value] of Object.entries(given as object)) {
      if (typeof value !== 'string' || /[^ -~]/.test(value)) return null
      // Accept header names in any case. Ignoring an `Idempotency-Key` would let a repeat take effect twice.
      const name = anyCase.toLowerCase()
      if (callHeaders.includes(name)) headers[name] = value
    }
    return headers
  }

  #pushBodyChunk(bytes: Buffer): void {
    if (this.#arriving === null) return
    this.#isBodyWaiting = !this.#arriving.request.push(ownMemory(bytes))
  }

  #endBody(): void {
    this.#arriving?.request.push(null)
    this.#arriving = null
    this.#isBodyWaiting = false
  }

  /** Answers a call with this error code, without running its route. */
  #refuse(response: CallResponse, method: string, code: Code, detail: string): void {
    const [status, , retryAfterS] = rowOf(code)
    if (retryAfterS !== undefined) response.setHeader('retry-after', retryAfterS)
    const index = this.#context.node.appliedIndex('store')
    response.writeHead(status, { 'content-type': 'application/problem+json', 'raft-index': index })
    response.end(problemText({ code, detail, ...outcomeFieldOf(method, 'not_applied') }))
  }

  #enforceTimeouts(): void {
    // A client that is still reading is not idle. If it stops reading, `Unsent` closes its connection.
    const isBusy = this.#calls.size > 0 || this.socket.writableLength > 0
    this.#waitedMs = this.#arriving === null && isBusy ? 0 : this.#waitedMs + checkEveryMs
    if (this.#arriving === null) {
      if (this.#waitedMs > keepAliveTimeoutMs) this.socket.destroy()
    } else if (this.#waitedMs > requestTimeoutMs) {
      const { request, response } = this.#arriving
      // The body is overdue. A handler that reads no body may have acted already, so cancel instead of refusing.
      if (request.listenerCount('data') === 0) cancel(this.#arriving)
      else this.#refuse(response, request.method, 'request-timeout', 'The call did not arrive completely within 30 s.')
    }
  }

  readonly #flushSoon = () => process.nextTick(this.#flushGuarded)

  readonly #flushGuarded = guarded(() => this.#flush(), this.#fail)

  #flush(): void {
    const text = this.#text
    const written = this.#written
    this.#text = ''
    if (written.length > 0) this.#written = []
    if (this.#earlierLength > 0) {
      this.#earlierLength = 0
      for (const earlier of this.#earlierTexts.splice(0)) if (this.socket.writable) this.socket.write(offHeap(earlier))
    }
    if (text === '' || !this.socket.writable) return
    if (written.length === 0) this.socket.write(offHeap(text))
    else
      this.socket.write(offHeap(text), () => {
        for (const call of written) call()
      })
    this.#markIdleIfUnused()
  }

  /** If no call or unsent text remains, marks the socket as idle, and closes it if the API is closing. */
  #markIdleIfUnused(): void {
    if (this.#calls.size > 0 || this.#text !== '') return
    this.#waitedMs = 0
    markIdle(this.socket, true)
    if (this.#context.closing.aborted) this.socket.destroySoon()
  }
}

/** Breaks off a call's request and answer, and leaves the channel open. */
function cancel({ request, response }: Call): void {
  response.destroy()
  request.destroy()
}

/** Returns the bytes in a form that does not keep a large chunk alive, because a small command may live long. */
function ownMemory(bytes: Buffer): Buffer {
  if (2 * bytes.length >= bytes.buffer.byteLength) return bytes
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  copy.set(bytes)
  return copy
}
