// A call on a channel, in the form of Node's request and response. So it passes the same router, hooks and handlers as
// a request of HTTP. Both classes have only what Fastify and the routes of a channel use.

import { EventEmitter } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import type { FastifyReply } from 'fastify'
import { messageText } from '../../../common/channel-messages.ts'

/** What a call needs from its channel. */
export interface Carrier {
  readonly socket: Socket
  /** Calls `written` when the text has left the process. */
  send(text: string, written?: () => void): void
  /** Whether so much waits to be sent that a large answer should wait too. */
  readonly isFull: boolean
  /** Calls `answer`, which must not throw, in a later turn. It never does if the call ends before. */
  whenRoom(id: number, answer: () => void): void
  /** The handler wants more of the body. */
  readMore(): void
  /** The answer has ended or broken off. */
  forget(id: number): void
}

export class CallRequest extends Readable {
  readonly method: string
  readonly url: string
  readonly headers: IncomingHttpHeaders
  readonly socket: Socket
  readonly #carrier: Carrier

  constructor(carrier: Carrier, method: string, url: string, headers: IncomingHttpHeaders) {
    super()
    this.method = method
    this.url = url
    this.headers = headers
    this.socket = carrier.socket
    this.#carrier = carrier
  }

  override _read(): void {
    this.#carrier.readMore()
  }
}

type HeaderValue = string | number

export class CallResponse extends EventEmitter {
  readonly socket: Socket
  statusCode = 200
  headersSent = false
  writableEnded = false
  destroyed = false
  /** Counts only its own bytes, because a stream that waits for room is woken only by its own writes. */
  writableLength = 0
  readonly #carrier: Carrier
  readonly #id: number
  readonly #headers: Record<string, string> = {}
  #hasBegun = false

  constructor(carrier: Carrier, id: number) {
    super()
    this.socket = carrier.socket
    this.#carrier = carrier
    this.#id = id
  }

  getHeaders(): Record<string, string> {
    return { ...this.#headers }
  }

  getHeader(name: string): string | undefined {
    return this.#headers[name.toLowerCase()]
  }

  hasHeader(name: string): boolean {
    return this.getHeader(name) !== undefined
  }

  setHeader(name: string, value: HeaderValue): void {
    // The netstring has the length.
    if (name !== 'content-length') this.#headers[name.toLowerCase()] = String(value)
  }

  removeHeader(name: string): void {
    delete this.#headers[name.toLowerCase()]
  }

  /** A list has names and values in turn. */
  writeHead(status: number, headers: Readonly<Record<string, HeaderValue>> | HeaderValue[] = []): void {
    const list = Array.isArray(headers) ? headers : Object.entries(headers).flat()
    for (let at = 0; at < list.length; at += 2) this.setHeader(list[at] as string, list[at + 1] as HeaderValue)
    this.statusCode = status
    this.headersSent = true
  }

  /** The channel gathers the writes of a turn anyway. */
  cork(): void {}
  uncork(): void {}

  write(text: string, written?: () => void): void {
    if (this.#isOver) return
    const sizeBytes = Buffer.byteLength(text)
    this.writableLength += sizeBytes
    this.#carrier.send(messageText(`${this.#headFields()},"more":true}`, text, sizeBytes), () => {
      this.writableLength -= sizeBytes
      written?.()
    })
  }

  /** All answers on a channel are text. */
  end(body?: string | Buffer | null): void {
    if (this.#isOver) return
    this.writableEnded = true
    this.#carrier.send(messageText(`${this.#headFields()}}`, body?.toString() ?? ''))
    this.#close()
  }

  /**
   * Calls `answer` when the channel has room. Hundreds of reads may get their turn together, and each could otherwise
   * copy megabytes that the client does not take yet.
   */
  withRoom<Result>(answer: () => Result): Result | Promise<Result> {
    if (!this.#carrier.isFull && !this.#isOver) return answer()
    return new Promise((resolve, reject) => {
      if (this.#isOver) return
      this.#carrier.whenRoom(this.#id, () => {
        try {
          resolve(answer())
        } catch (error) {
          reject(error)
        }
      })
    })
  }

  /** Breaks off this answer alone. */
  destroy(): void {
    if (this.#isOver) return
    this.destroyed = true
    this.#carrier.send(messageText(`{"id":${this.#id},"cancel":true}`, ''))
    this.#close()
  }

  get #isOver(): boolean {
    return this.writableEnded || this.destroyed
  }

  #headFields(): string {
    if (this.#hasBegun) return `{"id":${this.#id}`
    this.#hasBegun = true
    return `{"id":${this.#id},"status":${this.statusCode},"headers":${JSON.stringify(this.#headers)}`
  }

  #close(): void {
    this.#carrier.forget(this.#id)
    // As in Node, the listeners never run in the middle of the code that ends the answer.
    process.nextTick(() => {
      this.destroyed = true
      this.emit('close')
    })
  }
}

/** `answer` reads the store, and sends a text that may be large. A connection of HTTP has only one such answer. */
export function answerWithRoom(reply: FastifyReply, answer: () => FastifyReply): FastifyReply | Promise<FastifyReply> {
  const response: unknown = reply.raw
  return response instanceof CallResponse ? response.withRoom(answer) : answer()
}
