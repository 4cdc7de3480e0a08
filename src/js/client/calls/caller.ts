// The common part of all calls: the token, one deadline for all attempts, and the outcome that the final error reports.
// A call is repeated only when that is safe: it proposes nothing, or it carries its idempotency key.

import { setMaxListeners } from 'node:events'
import type { ProblemResponse } from '../../../server/api/http/problem.ts'
import type { Outcome } from '../../../server/base/errors.ts'
import { nowMs } from '../clock.ts'
import { afterEarlier, errorOf, failedWith, isFromProxy, type OwnCodes, parse, SidecarError } from '../error.ts'
import { exactJson, type Json } from '../exact-json.ts'
import { LimitedSignal } from './limited-signal.ts'
import { Nodes } from './nodes.ts'
import { KeyIssuer } from './numbered-keys.ts'
import { refuseJsdom } from './refuse-jsdom.ts'
import { type OnError, reporterOf } from './reports.ts'
import { type ApiRequest, type Body, idempotencyKey, once, type Places, requestOf } from './request.ts'
import { isTransient, Retries } from './retries.ts'
import type { Endpoint, Fetch, Send, Use } from './send.ts'
import { within } from './waiting.ts'

export interface ClientOptions {
  /**
   * The address of the node: `http://host:port`, `host:port` or `unix:/path`. Default: `RAFT_SIDECAR_URL`, or
   * `http://127.0.0.1:4001`. For a node behind a proxy with TLS, give `https://host:port`.
   *
   * For failover, give several nodes of one cluster, as an array or separated by commas. When a node fails, calls
   * continue through the next one.
   */
  readonly url?: string | readonly string[]
  /**
   * Set `true` if every node delivers to the same listener, such as one serverless function. `wait: 'delivered'` then
   * waits through any of the addresses. By default it waits through the first, whose listener is on your machine.
   */
  readonly sharedListener?: boolean
  /** The token for a node that requires one. Default: the systemd credential `API_TOKEN`, if the service has it. */
  readonly token?: string
  /**
   * A `fetch` function to use instead of the client's own connections, for example with a client certificate. It cannot
   * reach unix sockets.
   *
   * The `fetch` of Node.js waits at most 300 s for an answer to begin, and a large snapshot may take longer. In that
   * case, give the requests a `dispatcher` from the package undici, with `headersTimeout: 0`.
   */
  readonly fetch?: Fetch
  /**
   * Whether a call keeps retrying when its first attempt cannot reach the node. With `false`, the call fails
   * immediately. Default: true, because the node may be restarting.
   */
  readonly retryUnreachable?: boolean
  /**
   * Parses and serializes the JSON of commands, results and values. By default, an integer beyond 2^53 becomes a
   * `bigint`, because a number would round it. Give `JSON` to get rounded numbers instead.
   */
  readonly json?: Json
  /** The name of this process in lists of sessions, locks and jobs. Default: its host name and process id. */
  readonly label?: string
  /**
   * Set `true` to make the session always send pings. By default, it pings unless the node confirms the client's own
   * port or socket file, so it also pings with `fetch`. Only a proxy that connects from the client's port number goes
   * unnoticed.
   */
  readonly pings?: boolean
  /**
   * Receives the errors that belong to no call. Examples are a failed attempt, a lost lock, and a node that has been
   * unreachable for 3 s. By default, they are printed to standard error.
   */
  readonly onError?: OnError
}

export interface CallOptions {
  /**
   * The timeout of the call in milliseconds, including all retries. A node that does not answer can add up to two
   * seconds. Default: 30,000.
   */
  readonly timeoutMs?: number
  /**
   * Aborts the call, which rejects with the reason of the signal. A write that was already sent may still take effect.
   */
  readonly signal?: AbortSignal
  /**
   * The `index` from an earlier answer of any node. This node serves the call only after it has caught up to that
   * position in the log.
   */
  readonly minIndex?: number
}

/** Options of a call that is sent only once. */
export interface OnceOptions {
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

type Response = Awaited<ReturnType<Send>>

export type Opened = (response: Response, node: Endpoint) => void

interface TextAnswer {
  readonly status: number
  readonly retryAfter: string | null
  readonly text: string
}

/** One request on its way. */
interface Trip {
  readonly limited: LimitedSignal
  node: Endpoint
  /** The nodes that could not be reached before this one. */
  skipped?: readonly Endpoint[]
  unguard?: () => void
}

export const defaultTimeoutMs = 30_000
export const nowTimeoutMs = 5_000

/** The sidecar needs less time to report a time-out, so its own answer arrives first. */
const graceMs = 2_000
/** The sidecar sends comments more often than this, so a stream without any data for this time is dead. */
const idleTimeoutMs = 60_000
/** An ordinary restart of the sidecar takes less time, and is not worth a message. */
export const quietOutageMs = 3000

export class Caller {
  readonly json: Json
  readonly report: OnError
  readonly keys = new KeyIssuer()
  readonly nodes: Nodes
  readonly #retryUnreachable: boolean
  readonly #closing = new AbortController()
  #isOutageReported = false
  #hasMetProxy = false

  constructor(options: ClientOptions) {
    const { retryUnreachable = true, json = exactJson } = options
    refuseJsdom()
    // Each call in progress adds a listener.
    setMaxListeners(0, this.#closing.signal)
    this.nodes = new Nodes(options, this.#closing.signal)
    this.#retryUnreachable = retryUnreachable
    this.json = json
    this.report = reporterOf(options.onError)
  }

  /** Whether a request has got the error page of a proxy. */
  get hasMetProxy(): boolean {
    return this.#hasMetProxy
  }

  /** Aborts when the client is closed. */
  get closing(): AbortSignal {
    return this.#closing.signal
  }

  close(): void {
    this.#closing.abort()
  }

  /** Makes attempts until the answer is final or the time is up. The parameters are those of `requestOf`. */
  async call<Answer, Options extends CallOptions>(
    name: string,
    target: string,
    options: Options | undefined,
    places: Places<Options>,
    ...body: Body
  ): Promise<Answer> {
    return await this.callRequest(requestOf(name, target, options, places, ...body), options)
  }

  async callRequest<Answer>(request: ApiRequest, options: CallOptions | undefined): Promise<Answer> {
    const signal = options?.signal
    if (!this.nodes.areSeveral || isMovable(request))
      return (await this.repeat(
        options,
        (attemptMs) => this.attempt(request, attemptMs, signal),
        request.node,
      )) as Answer
    // A frozen node may still act on the request when it wakes, and so undo a later call. So the repeats stay there.
    let node: Endpoint | undefined
    return (await this.repeat(options, async (attemptMs) => {
      node ??= request.node ?? (await within(this.nodes.choose(), attemptMs + graceMs, signal)) ?? this.nodes.current
      return await this.attempt({ ...request, node }, attemptMs, signal).catch((error) => {
        if (!failedWith(error, 'no-answer')) node = undefined
        throw error
      })
    })) as Answer
  }

  /** Like `call`, with the same idempotency key in all attempts: the one among the options, or a numbered one. */
  async write<Answer, Options extends CallOptions>(
    name: string,
    target: string,
    options: Options | undefined,
    places: Places<Options>,
    ...body: Body
  ): Promise<Answer> {
    return await this.writeRequest(requestOf(name, target, options, places, ...body), options)
  }

  async writeRequest<Answer>(request: ApiRequest, options: CallOptions | undefined): Promise<Answer> {
    const sendWith = (key: string) => {
      const keyed = { ...request, headers: { ...request.headers, 'idempotency-key': key } }
      return this.repeat(options, (attemptMs) => this.attempt(keyed, attemptMs, options?.signal), request.node)
    }
    const chosen = request.headers['idempotency-key']
    return (await (chosen === undefined ? this.keys.use(1, sendWith) : sendWith(idempotencyKey(chosen)))) as Answer
  }

  /**
   * Repeats an attempt while its error is transient. Rejects with the last error and the outcome of all attempts.
   * `onlyNode` is given when all attempts go to that node.
   */
  async repeat<T>(
    options: CallOptions | undefined,
    attempt: (attemptMs: number) => Promise<T>,
    onlyNode?: Endpoint,
  ): Promise<T> {
    const retries = new Retries(options?.timeoutMs ?? defaultTimeoutMs, options?.signal)
    const startedMs = nowMs()
    let failure: SidecarError | null = null
    let otherNodes = onlyNode === undefined ? this.nodes.all.length - 1 : 0
    for (;;) {
      try {
        return await attempt(retries.attemptMs)
      } catch (error) {
        if (!(error instanceof SidecarError)) throw error
        // An instance stays set aside until an operator repairs it, so only another node can help.
        const mayMove = error.code === 'set-aside' && otherNodes-- > 0
        const mayRepeat = mayMove || this.mayRepeat(error, failure === null)
        // The pause that one node asks for does not apply to the next one.
        const pauseMs =
          failure === null && onlyNode === undefined && this.nodes.mayHelp(error) ? null : error.retryAfterMs
        failure = afterEarlier(failure, error)
        if (!mayRepeat || !(await retries.again(pauseMs))) throw failure
        if (isAway(error) && nowMs() - startedMs >= quietOutageMs) this.reportOutage(error)
      }
    }
  }

  /** Reports only once until the sidecar answers again, however many calls wait. */
  reportOutage(error: unknown): void {
    if (!this.#isOutageReported) this.report(error)
    this.#isOutageReported = true
  }

  mayRepeat(error: SidecarError, isFirst: boolean): boolean {
    return isTransient(error) && (!isAway(error) || !isFirst || this.#retryUnreachable)
  }

  /**
   * Makes one attempt of a call that may be repeated, and asks the sidecar to answer within `attemptMs`. Every method
   * but GET may propose something.
   */
  attempt(request: ApiRequest, attemptMs: number, signal: AbortSignal | undefined) {
    const { method, path, query, headers, body, node } = request
    const timed = { method, path, query: { ...query, timeout: `${attemptMs}ms` }, headers, body, node }
    return this.#ask(this.json, timed, attemptMs, signal, method !== 'GET')
  }

  /** Makes the only attempt of a call that proposes nothing. */
  async callOnce<Answer>(
    name: string,
    target: string,
    options?: OnceOptions,
    timeoutMs = nowTimeoutMs,
    ...body: Body
  ): Promise<Answer> {
    return await this.askOnce(requestOf(name, target, options, once, ...body), options, timeoutMs)
  }

  async askOnce<Answer>(request: ApiRequest, options?: OnceOptions, timeoutMs = nowTimeoutMs): Promise<Answer> {
    // The answer has numbers of the sidecar only, which are always of the type `number`, even the size of a huge file
    // system.
    return (await this.#ask(JSON, request, options?.timeoutMs ?? timeoutMs, options?.signal, false)) as Answer
  }

  async #ask(
    json: Pick<Json, 'parse'>,
    request: ApiRequest,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    proposes: boolean,
  ) {
    const answer = await this.exchange(request, timeoutMs, signal, proposes)
    if (answer.status >= 300) throw this.#problemOf(answer, proposes)
    return parse(json, answer.text, answer.status, proposes)
  }

  /** Resolves with an answer of any status. Rejects with SidecarError when there is none. */
  async exchange(request: ApiRequest, timeoutMs: number, signal?: AbortSignal, proposes = false): Promise<TextAnswer> {
    const limited = new LimitedSignal(this.#closing.signal, signal)
    const trip: Trip = { limited, node: request.node ?? this.nodes.current }
    try {
      limited.limit(timeoutMs + graceMs)
      const response = await this.#open(request, trip, 'call')
      if (response.status < 300) this.#isOutageReported = false
      const answer = await textOf(response)
      if (answer.status >= 500 && this.nodes.areSeveral) this.nodes.noteFailure(trip.node, answerErrorOf(answer))
      return answer
    } catch (cause) {
      throw this.#noted(trip, this.#failure(cause, signal, proposes, trip))
    } finally {
      trip.unguard?.()
      limited.release()
    }
  }

  /**
   * Yields the body of an answer in parts. The first part is empty. It comes after `opened`, which may refuse the
   * answer. To close the connection, leave the loop. Rejects with SidecarError.
   */
  async *stream(
    request: ApiRequest,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    opened: Opened,
    idleMs = idleTimeoutMs,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const limited = new LimitedSignal(this.#closing.signal, signal)
    const trip: Trip = { limited, node: request.node ?? this.nodes.current }
    try {
      limited.limit(timeoutMs)
      const response = await this.#open(request, trip, 'stream')
      if (response.status >= 300) throw this.#problemOf(await textOf(response), false)
      this.#isOutageReported = false
      opened(response, trip.node)
      // The reader of a stream without a limit decides itself when it is dead.
      if (idleMs === Number.POSITIVE_INFINITY) trip.unguard?.()
      // The time that the reader needs for a part does not count as idle.
      limited.unlimit()
      yield new Uint8Array()
      limited.limit(idleMs)
      for await (const part of partsOf(response)) {
        limited.unlimit()
        yield part
        limited.limit(idleMs)
      }
    } catch (cause) {
      throw this.#noted(trip, this.#failure(cause, signal, false, trip))
    } finally {
      trip.unguard?.()
      limited.abort()
    }
  }

  #open(request: ApiRequest, trip: Trip, use: Use): Promise<Response> {
    return this.nodes.areSeveral && request.node === undefined
      ? this.#openAnywhere(request, trip, use)
      : send(request, trip, use)
  }

  /** A node that cannot be reached has got nothing, so the same attempt continues with the next one. */
  async #openAnywhere(request: ApiRequest, trip: Trip, use: Use): Promise<Response> {
    const mayEnd = use === 'stream' || isMovable(request)
    // Only attempts that are repeated tell the sidecar their time-out.
    const isRepeated = use === 'stream' || (mayEnd && request.query.timeout !== undefined)
    if (!isRepeated)
      trip.node = (await within(this.nodes.choose(), Number.POSITIVE_INFINITY, trip.limited.signal)) as Endpoint
    for (;;) {
      if (mayEnd) trip.unguard = this.nodes.guard(trip.node, trip.limited)
      try {
        return await send(request, trip, use)
      } catch (cause) {
        const { node, skipped = [] } = trip
        const next = this.nodes.after(node).find((other) => !skipped.includes(other))
        if (next === undefined || !hasSentNothing(codeOf(cause))) throw cause
        trip.unguard?.()
        this.nodes.leave(node)
        trip.skipped = [...skipped, node]
        trip.node = next
      }
    }
  }

  #noted({ node }: Trip, error: SidecarError): SidecarError {
    this.nodes.noteFailure(node, error)
    return error
  }

  #problemOf(answer: TextAnswer, proposes: boolean): SidecarError {
    const error = answerErrorOf(answer, proposes)
    if (isFromProxy(error)) this.#hasMetProxy = true
    else this.#isOutageReported = false
    return error
  }

  /** The SidecarError for a failed exchange. Rethrows errors of the caller. */
  #failure(cause: unknown, signal: AbortSignal | undefined, proposes: boolean, trip: Trip): SidecarError {
    if (cause instanceof SidecarError) return cause
    const failed = (code: keyof OwnCodes, message: string, outcome: Outcome = 'unknown') =>
      new SidecarError(message, { code, outcome: proposes ? outcome : null, status: 0, cause })
    if (this.#closing.signal.aborted) return failed('client-closed', 'The client is closed')
    signal?.throwIfAborted()
    const code = codeOf(cause)
    // The request is invalid, such as a header with a control character. The global fetch gives its other errors a
    // cause.
    if (code === 'UND_ERR_INVALID_ARG' || (cause instanceof TypeError && cause.cause === undefined)) throw cause
    // TLS fails for many reasons, such as an unknown authority, and only the runtime's message tells them apart.
    const why = /^https:/i.test(trip.node.address) ? `: ${reasonOf(cause)}` : ''
    if (hasSentNothing(code)) {
      const addresses = [...(trip.skipped ?? []), trip.node].map(({ address }) => address).join(' or ')
      return failed('unreachable', `Cannot connect to the sidecar at ${addresses}${why}`, 'not_applied')
    }
    if (trip.limited.hasTimedOut) return failed('no-answer', 'No answer arrived in time')
    return failed('no-answer', `The connection to ${trip.node.address} ended before an answer arrived${why}`)
  }
}

function send({ method, path, query, headers, body }: ApiRequest, { node, limited }: Trip, use: Use) {
  const search = new URLSearchParams(query).toString()
  const all = { ...node.authorization, ...headers }
  const init = body === undefined ? { method, headers: all } : { method, headers: all, body }
  return node.send(search === '' ? path : `${path}?${search}`, init, limited, use)
}

/** Whether a copy that a frozen node acts on much later changes nothing. */
function isMovable({ method, path, headers }: ApiRequest): boolean {
  return method === 'GET' || path === '/v1/reads' || headers['idempotency-key'] !== undefined
}

/** Errors of a connection that was never established, so nothing was sent on it. */
const neverConnected: ReadonlySet<unknown> = new Set([
  'ECONNREFUSED',
  'ENOENT',
  'ENOTFOUND',
  'EAI_AGAIN',
  'UND_ERR_CONNECT_TIMEOUT',
])

/** A request is sent only after the proxy's certificate has passed. */
const refusedCertificate = /^(CERT_|UNABLE_TO_(VERIFY|GET_ISSUER)_|ERR_TLS_CERT_|(DEPTH_ZERO_)?SELF_SIGNED_CERT)/

function hasSentNothing(code: unknown): boolean {
  return neverConnected.has(code) || refusedCertificate.test(String(code))
}

/** The error of a host with several IP addresses has only a code. */
function reasonOf(error: unknown): string {
  const { cause, message } = (error ?? {}) as Partial<Error>
  return cause === undefined ? message?.trim() || String(codeOf(error) ?? error) : reasonOf(cause)
}

function isAway(error: SidecarError): boolean {
  return error.code === 'unreachable' || isFromProxy(error)
}

/** The global fetch wraps the error of the socket. Under jest, the errors of Node are not instances of `Error`. */
function codeOf(error: unknown): unknown {
  if (typeof error !== 'object' || error === null) return undefined
  return 'code' in error ? error.code : codeOf((error as Error).cause)
}

function partsOf({ body }: Response): AsyncIterable<Uint8Array> {
  const stream = body as Partial<ReadableStream<Uint8Array>> | null | undefined
  if (stream?.[Symbol.asyncIterator]) return stream as ReadableStream<Uint8Array>
  // Some implementations of web streams are not iterable, but their readers return what an iterator returns.
  const reader = stream?.getReader?.()
  if (!reader) throw new TypeError('The `fetch` returned no body that can be read in parts')
  return { [Symbol.asyncIterator]: () => ({ next: () => reader.read() as Promise<IteratorResult<Uint8Array>> }) }
}

async function textOf(response: Response): Promise<TextAnswer> {
  return { status: response.status, retryAfter: response.headers.get('retry-after'), text: await response.text() }
}

export function answerErrorOf({ status, retryAfter, text }: TextAnswer, proposes = false): SidecarError {
  const seconds = Number(retryAfter ?? Number.NaN)
  const retryAfterMs = Number.isFinite(seconds) ? seconds * 1_000 : null
  const problem = problemIn(text)
  if (problem !== null) return errorOf(problem, status, proposes, retryAfterMs)
  const message = `The answer ${status} is not from a sidecar: check \`url\`, and that a proxy in between reaches the sidecar`
  // The proxy may have passed the request on before it failed.
  const outcome = proposes ? 'unknown' : null
  return new SidecarError(message, { code: 'malformed-answer', outcome, status, retryAfterMs })
}

/** Null for the error page of a proxy, which may also be JSON with a `code` of its own. */
function problemIn(text: string): ProblemResponse | null {
  try {
    const problem = JSON.parse(text)
    return typeof problem.code === 'string' && typeof problem.detail === 'string' ? problem : null
  } catch {
    return null
  }
}
