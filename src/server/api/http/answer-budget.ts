// Bounds the time and the memory of answers that may be large. Otherwise a burst of lists would delay heartbeats, and
// readers that are slow or stuck would fill the memory.
//
// Answers are built for only a short time in each turn of the event loop. Each route has its own line, and the lines
// take turns, so a burst on one route does not hold back the others.
//
// The size of an answer is known only once it is built. A small answer is always sent. A large one that finds no room
// is dropped, and built again when there is room. So a waiting read holds no answer, and building must have no effect.
// The read stays linearizable, because it sees a state from after its barrier and before its answer.

import type { FastifyReply } from 'fastify'
import { anonymousCaller, apiTokenCaller } from '../../config/roles.ts'
import { CallResponse } from '../channel/call.ts'
import { timeoutMsOf } from './parameters.ts'
import { Refusal } from './problem.ts'
import { maxBytesWithWrites, maxUnsentBytes, offHeap, smallAnswerBytes, Unsent } from './unsent.ts'

const turnMs = 10
/** Limit on the answers of one line that are in the middle of a build, which may take several turns. */
const maxBuilding = 4
/**
 * Limit on the reads of one line that wait for their turn, and on those that wait for room. A read counts once more for
 * each `requestBytes` of its body.
 */
export const maxWaitingReads = 4096
const requestBytes = 4096
/** Room beyond `maxUnsentBytes` for operators, and for answers up to `modestAnswerBytes`. */
export const reserveBytes = 16 * 1024 * 1024
const modestAnswerBytes = 1024 * 1024
/** An answer of this size costs no more than its request. A route may send it without the budget. */
export const tinyAnswerBytes = 4096
const lookAgainMs = 20

/**
 * `search`: the build may take seconds, so it gets a line apart from the other reads of its route. `monitoring`: the
 * answer may use the reserve. `stream`: it is a portion of events, which never uses the reserve. `write`: the request
 * has had its effect, so it is never refused, and has room that reads cannot fill.
 */
export type ReadKind = 'read' | 'search' | 'monitoring' | 'stream' | 'write'

/** A text or bytes to send, with whatever else its builder needs afterwards. */
export interface Built {
  readonly body: string | Buffer
}

interface Read {
  readonly reply: FastifyReply
  readonly kind: ReadKind
  readonly weight: number
  readonly build: () => Built | Promise<Built>
  readonly deliver: (built: Built) => void
  readonly reject: (error: unknown) => void
  /** Set once the read has had to wait for room: the size of its answer, and the time at which it gives up. */
  wanted: { sizeBytes: number; readonly untilMs: number } | null
}

interface Line {
  ready: Read[]
  withoutRoom: Read[]
  building: number
  /** The weights of the reads without and with `wanted`. Those that wait for room must not keep out small reads. */
  newWeight: number
  wantingWeight: number
}

export class AnswerBudget {
  readonly unsent = new Unsent()
  readonly #closing: AbortSignal
  /** The line that was served longest ago comes first. */
  readonly #lines = new Map<string, Line>()
  /** When the time for builds ends in this turn of the event loop. Null until the first build. */
  #turnEndsMs: number | null = null
  #isServing = false
  #timer: NodeJS.Timeout | null = null

  constructor(closing: AbortSignal) {
    this.#closing = closing
  }

  /**
   * Answers with what `build` returns: a text, bytes, or an object. The content type is JSON, unless the reply has one.
   * `build` must take the store from the node, because a snapshot may replace it during the wait.
   */
  send(reply: FastifyReply, build: () => unknown, kind: ReadKind = 'read'): Promise<void> {
    const buildBody = () => {
      const value = build()
      return value instanceof Promise ? value.then((awaited) => bodyOf(reply, awaited)) : bodyOf(reply, value)
    }
    return this.make(reply, kind, buildBody, ({ body }) => {
      if (!reply.hasHeader('content-type')) reply.header('content-type', 'application/json; charset=utf-8')
      reply.send(typeof body !== 'string' || reply.raw instanceof CallResponse ? body : offHeap(body))
    })
  }

  /**
   * Calls `build` in its turn, and passes the result to `deliver` if there is room for it. The caller must then write
   * the body in the same turn. Rejects with Refusal if the line is full, no room comes in time, or the client has left.
   */
  make<Made extends Built, Result>(
    reply: FastifyReply,
    kind: ReadKind,
    build: () => Made | Promise<Made>,
    deliver: (made: Made) => Result,
  ): Promise<Result> {
    const name = `${reply.request.routeOptions.url} ${kind} ${isOperator(reply)}`
    const line = this.#lines.get(name) ?? { ready: [], withoutRoom: [], building: 0, newWeight: 0, wantingWeight: 0 }
    this.#lines.set(name, line)
    return new Promise((resolve, reject) => {
      if (kind !== 'write' && line.newWeight >= maxWaitingReads) throw lineFull()
      const weight = 1 + Math.floor(Number(reply.request.headers['content-length'] ?? 0) / requestBytes)
      line.newWeight += weight
      const delivered = (built: Built) => resolve(deliver(built as Made))
      line.ready.push({ reply, kind, weight, build, deliver: delivered, reject, wanted: null })
      this.#serve()
    })
  }

  /** Begins builds until this turn's time is over. */
  #serve(): void {
    if (this.#isServing) return
    this.#isServing = true
    for (const [name, line] of this.#lines) {
      if (!canBegin(line)) continue
      if (!this.#hasTime()) break
      do void this.#attempt(line, line.ready.shift() as Read)
      while (canBegin(line) && this.#hasTime())
      this.#lines.delete(name)
      this.#lines.set(name, line)
    }
    this.#isServing = false
  }

  #hasTime(): boolean {
    if (this.#turnEndsMs !== null) return performance.now() < this.#turnEndsMs
    this.#turnEndsMs = performance.now() + turnMs
    setImmediate(() => {
      this.#turnEndsMs = null
      this.unsent.recount()
      this.#serve()
    })
    return true
  }

  /** Builds and delivers the answer, or sets the read aside until there is room. Never rejects. */
  async #attempt(line: Line, read: Read): Promise<void> {
    const { request, raw: response } = read.reply
    line.building++
    try {
      if (response.destroyed || request.socket.destroyed)
        throw new Refusal('invalid-request', 'The client has closed its connection.')
      const knownBytes = read.wanted?.sizeBytes ?? 0
      if (!this.#hasRoom(read, knownBytes)) return this.#setAside(line, read, knownBytes)
      const building = read.build()
      const built = building instanceof Promise ? await building : building
      const sizeBytes = Buffer.byteLength(built.body)
      if (!this.#hasRoom(read, sizeBytes)) return this.#setAside(line, read, sizeBytes)
      if (sizeBytes > smallAnswerBytes)
        this.unsent.add(request.socket, sizeBytes, read.kind === 'write' ? 'write' : 'read')
      read.deliver(built)
      leave(line, read)
    } catch (error) {
      leave(line, read)
      read.reject(error)
    } finally {
      line.building--
      this.#serve()
    }
  }

  #hasRoom({ reply, kind }: Read, sizeBytes: number): boolean {
    if (kind === 'write')
      return sizeBytes <= smallAnswerBytes || this.unsent.sizeBytes < maxBytesWithWrites || this.#closing.aborted
    // The answer to a pipelined request has no socket yet, and would wait where it is not counted.
    if (reply.raw.socket === null) return sizeBytes <= tinyAnswerBytes
    if (reply.raw instanceof CallResponse && reply.raw.isChannelFull) return false
    if (sizeBytes <= smallAnswerBytes) return true
    const isFavoured = kind === 'monitoring' || sizeBytes <= modestAnswerBytes || isOperator(reply)
    const mayUseReserve = isFavoured && kind !== 'stream' && reply.request.socket.writableLength === 0
    return this.unsent.sizeBytes < maxUnsentBytes + (mayUseReserve ? reserveBytes : 0)
  }

  /** Lets the read wait for room. Throws Refusal when its `timeout` is over. */
  #setAside(line: Line, read: Read, sizeBytes: number): void {
    if (this.#closing.aborted) throw new Refusal('shutting-down', 'This node is shutting down.')
    if (read.wanted === null) {
      const isWrite = read.kind === 'write'
      if (!isWrite && line.wantingWeight >= maxWaitingReads) throw lineFull()
      const { request, raw: response } = read.reply
      const timeoutMs = timeoutMsOf((request.query as { readonly timeout?: string }).timeout)
      read.wanted = { sizeBytes, untilMs: isWrite ? Number.POSITIVE_INFINITY : performance.now() + timeoutMs }
      line.newWeight -= read.weight
      line.wantingWeight += read.weight
      if (response.socket === null) response.once('socket', () => setImmediate(() => this.#lookAgain()))
    } else if (performance.now() > read.wanted.untilMs) {
      const detail = 'Cannot send the answer, because clients have not read their earlier answers yet'
      throw new Refusal('too-many-streams', `${detail}: try again later, or ask for less.`)
    }
    read.wanted.sizeBytes = sizeBytes
    line.withoutRoom.push(read)
    this.#timer ??= setTimeout(() => this.#lookAgain(), lookAgainMs)
  }

  /** Puts the reads that wait for room at the front of their lines. A socket does not tell when it has sent a part. */
  #lookAgain(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
    this.unsent.recount()
    for (const line of this.#lines.values()) line.ready = line.withoutRoom.splice(0).concat(line.ready)
    this.#serve()
  }
}

function canBegin({ ready, building }: Line): boolean {
  return ready.length > 0 && building < maxBuilding
}

function leave(line: Line, { wanted, weight }: Read): void {
  if (wanted === null) line.newWeight -= weight
  else line.wantingWeight -= weight
}

function lineFull(): Refusal {
  return new Refusal('too-many-streams', 'Too many reads of this kind wait for their answer: try again later.')
}

function bodyOf(reply: FastifyReply, value: unknown): Built {
  return { body: typeof value === 'string' || Buffer.isBuffer(value) ? value : (reply.serialize(value) as string) }
}

/** Whether the caller has an operator's own token. Applications also call without a token, or with API_TOKEN. */
function isOperator({ request: { caller } }: FastifyReply): boolean {
  return caller?.role === 'operator' && caller.name !== anonymousCaller.name && caller.name !== apiTokenCaller.name
}
