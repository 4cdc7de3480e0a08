// One connection that carries many requests and their answers. A request that is given up never closes it, because
// that would end the session on it. It keeps no process alive: the time-outs of its requests do.

import type { Socket } from 'node:net'
import { type AnswerHead, MessageReader, messageText } from '../../../common/channel-messages.ts'
import type { LimitedSignal } from '../calls/limited-signal.ts'
import type { Send } from '../calls/send.ts'
import { nowMs } from '../clock.ts'

/** The sidecar closes an idle connection after 75 s, and a request must not meet that close. */
export const maxIdleMs = 60_000
/** Further requests wait in line for a connection of node:http. */
const maxExchanges = 64

type Response = Awaited<ReturnType<Send>>

export class Channel {
  readonly #socket: Socket
  readonly #exchanges = new Map<number, Exchange>()
  #lastId = 0
  #readMs = nowMs()
  #isRetired = false

  /** `received` arrived together with the answer 101. */
  constructor(socket: Socket, received: Buffer) {
    this.#socket = socket
    let head: AnswerHead = { id: 0 }
    const reader = new MessageReader({
      begin: (next) => {
        head = next
      },
      part: (bytes) => this.#exchanges.get(head.id)?.add(bytes),
      end: () => this.#take(head),
    })
    const read = (chunk: Buffer) => {
      this.#readMs = nowMs()
      try {
        reader.read(chunk)
      } catch (error) {
        socket.destroy(error as Error)
      }
    }
    socket.setNoDelay().setTimeout(0).unref()
    socket.on('data', read).on('error', () => {})
    socket.on('end', () => socket.destroy())
    socket.on('close', () => {
      for (const exchange of this.#exchanges.values()) exchange.fail(socket.errored ?? brokeOff())
      this.#exchanges.clear()
    })
    read(received)
  }

  /** Whether it takes new requests. */
  isOpen(): boolean {
    if (this.#exchanges.size === 0 && nowMs() - this.#readMs >= maxIdleMs) this.retire()
    return !this.#isRetired && this.#socket.writable
  }

  get isFull(): boolean {
    return this.#exchanges.size >= maxExchanges
  }

  /** Takes no new requests, and closes after the last answer. */
  retire(): void {
    this.#isRetired = true
    if (this.#exchanges.size === 0) this.#socket.destroy()
  }

  /** `fields` is the JSON of the head without its id and its opening brace. */
  send(fields: string, body: string, limited: LimitedSignal, isStream: boolean): Promise<Response> {
    return new Promise((resolve, reject) => {
      limited.throwIfAborted()
      const id = ++this.#lastId
      const sentMs = nowMs()
      const exchange = new Exchange(this.#socket, isStream, resolve, reject)
      this.#exchanges.set(id, exchange)
      limited.onAbort = (reason) => {
        if (!this.#exchanges.delete(id)) return
        exchange.fail(reason)
        this.#socket.write(messageText(`{"id":${id},"cancel":true}`, ''))
        // The connection may be dead without a sign, so the next attempt gets a new one.
        if (this.#isRetired || isStream || (limited.hasTimedOut && this.#readMs <= sentMs)) this.retire()
      }
      this.#socket.write(messageText(`{"id":${id},${fields}`, body))
    })
  }

  #take(head: AnswerHead): void {
    const exchange = this.#exchanges.get(head.id)
    if (exchange === undefined) return
    if (head.cancel) exchange.fail(brokeOff())
    else exchange.take(head)
    if (head.more) return
    this.#exchanges.delete(head.id)
    // A sidecar that stops ends its streams, and says `close` in its other answers.
    if (this.#isRetired || head.status === undefined || head.headers?.connection === 'close') this.retire()
  }
}

function brokeOff(): Error {
  return new Error('The answer broke off')
}

/** A request and its answer. It is also the body of that answer, in parts. */
class Exchange {
  /** A session compares its port with the one that the sidecar sees. */
  readonly socket: Socket
  readonly #isStream: boolean
  readonly #resolve: (response: Response) => void
  readonly #reject: (error: unknown) => void
  /** The reader of a session takes them in the turn in which they arrive, so they do not pile up. */
  #parts: Buffer[] = []
  #first: AnswerHead | undefined
  #end: 'complete' | { readonly error: unknown } | null = null
  #wake = () => {}

  constructor(
    socket: Socket,
    isStream: boolean,
    resolve: (response: Response) => void,
    reject: (error: unknown) => void,
  ) {
    this.socket = socket
    this.#isStream = isStream
    this.#resolve = resolve
    this.#reject = reject
  }

  add(part: Buffer): void {
    this.#parts.push(part)
    this.#wake()
  }

  /** Call it at the end of each message. */
  take(head: AnswerHead): void {
    const isDue = this.#isStream ? this.#first === undefined : !head.more
    this.#first ??= head
    if (!head.more) this.#end = 'complete'
    this.#wake()
    if (!isDue) return
    const { status = 0, headers } = this.#first
    this.#resolve({ status, headers: { get: (name) => headers?.[name] ?? null }, text: () => this.#text(), body: this })
  }

  fail(error: unknown): void {
    this.#end = { error }
    this.#reject(error)
    this.#wake()
  }

  async #text(): Promise<string> {
    while (this.#end === null) await this.#change()
    if (this.#end !== 'complete') throw this.#end.error
    return this.#takeParts().toString()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Buffer, void, undefined> {
    for (;;) {
      if (this.#parts.length > 0) yield this.#takeParts()
      else if (this.#end === null) await this.#change()
      else if (this.#end === 'complete') return
      else throw this.#end.error
    }
  }

  #takeParts(): Buffer {
    const parts = this.#parts
    this.#parts = []
    return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts)
  }

  #change(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }
}
