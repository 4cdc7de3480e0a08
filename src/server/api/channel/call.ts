// A call on a channel, in the form of Node's request and response. So it passes the same router, hooks and handlers as
// a request of HTTP. Both classes have only what Fastify and the routes of a channel use.

import { EventEmitter } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import { messageText } from '../../../common/channel-messages.ts'

/** What a call needs from its channel. */
export interface Carrier {
  readonly socket: Socket
  /** Queues the text for the channel's socket, and calls `written` when the text has left the process. */
  send(text: string, written?: () => void): void
  /** Whether the channel has so much unsent text that a large answer should wait. */
  readonly isFull: boolean
  /** Tells the channel that the handler wants more of the body. */
  readMore(): void
  /** Tells the channel that the answer to this call has ended or broken off. */
  forget(id: number): void
}

/** The request of one API call on a channel (a shared connection), in the form of Node's IncomingMessage. */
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

/** The answer to one API call on a channel (a shared connection), in the form of Node's ServerResponse. */
export class CallResponse extends EventEmitter {
  readonly socket: Socket
  statusCode = 200
  headersSent = false
  writableEnded = false
  destroyed = false
  /**
   * The unsent bytes of this answer alone, not of the channel. A stream that waits for room is woken only by its own
   * writes.
   */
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
    // The header content-length is dropped, because the netstring that frames the message has the length.
    if (name !== 'content-length') this.#headers[name.toLowerCase()] = String(value)
  }

  removeHeader(name: string): void {
    delete this.#headers[name.toLowerCase()]
  }

  /** Sets the status and headers. In an array of headers, names and values alternate. */
  writeHead(status: number, headers: Readonly<Record<string, HeaderValue>> | HeaderValue[] = []): void {
    const list = Array.isArray(headers) ? headers : Object.entries(headers).flat()
    for (let at = 0; at < list.length; at += 2) this.setHeader(list[at] as string, list[at + 1] as HeaderValue)
    this.statusCode = status
    this.headersSent = true
  }

  /** Does nothing, because the channel already gathers the writes of one turn of the event loop. */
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

  /** Sends the last part of the answer. A Buffer is decoded, because all answers on a channel are text. */
  end(body?: string | Buffer | null): void {
    if (this.#isOver) return
    this.writableEnded = true
    this.#carrier.send(messageText(`${this.#headFields()}}`, body?.toString() ?? ''))
    this.#close()
  }

  /** Whether the client has so much to read on this channel that the answer to a read should wait. */
  get isChannelFull(): boolean {
    return this.#carrier.isFull
  }

  /** Breaks off this answer alone. */
  destroy(): void {
    if (this.#isOver) return
    this.destroyed = true
    this.#carrier.send(messageText(`{"id":${this.#id},"cancel":true}`, ''))
    this.#close()
  }

  /** Whether the answer has ended or was broken off. */
  get #isOver(): boolean {
    return this.writableEnded || this.destroyed
  }

  /** Returns the next message's JSON head without its closing brace. Only the first has the status and headers. */
  #headFields(): string {
    if (this.#hasBegun) return `{"id":${this.#id}`
    this.#hasBegun = true
    return `{"id":${this.#id},"status":${this.statusCode},"headers":${JSON.stringify(this.#headers)}`
  }

  /** Removes the call from its channel, and emits `close` in the next tick. */
  #close(): void {
    this.#carrier.forget(this.#id)
    // As in Node, the listeners never run in the middle of the code that ends the answer.
    process.nextTick(() => {
      this.destroyed = true
      this.emit('close')
    })
  }
}
