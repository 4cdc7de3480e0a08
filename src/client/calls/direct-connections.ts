// Sends transactions and gathered writes directly over sockets. With node:http, they would take a third of the CPU time
// of a client. This file reads only answers in the form that the sidecar gives. Node reads all others.

import { type IncomingMessage, request } from 'node:http'
import { connect, type NetConnectOpts, type Socket } from 'node:net'
import { Duplex, Writable } from 'node:stream'
import { nowMs } from '../clock.ts'
import type { LimitedSignal } from './limited-signal.ts'

/** The text of an answer with the status 200, or any answer as Node has read it. */
type DirectAnswer = string | IncomingMessage

const maxConnections = 4
/** The sidecar closes an idle connection after 75 s, and a request must not meet that close. */
export const maxIdleMs = 60_000
const usualHead =
  /^HTTP\/1\.1 200 OK\r\ncontent-type: .+\r\ncontent-length: (\d{1,9})\r\n(?:(?:raft-\w+|Date|Keep-Alive): .+\r\n|Connection: keep-alive\r\n)*\r\n/
const maxHeadBytes = 1024

export class DirectConnections {
  readonly #target: NetConnectOpts
  readonly #host: string
  #count = 0
  readonly #idle: { readonly socket: Socket; readonly sinceMs: number }[] = []
  /** After an unusual success, a proxy seems to be in between. Each request would then need a new connection. */
  #isProxied = false

  /** `closing` closes the idle connections. The others end with the signals of their requests. */
  constructor(target: NetConnectOpts, host: string, closing: AbortSignal) {
    this.#target = target
    this.#host = host
    closing.addEventListener('abort', () => {
      for (const { socket } of this.#idle) socket.destroy()
    })
  }

  /** Null when the request must go through node:http, which also refuses an invalid header. */
  post(
    path: string,
    headers: Readonly<Record<string, string>>,
    body: string,
    limited: LimitedSignal,
  ): Promise<DirectAnswer> | null {
    limited.throwIfAborted()
    let head = `POST ${path} HTTP/1.1\r\nhost: ${this.#host}\r\ncontent-length: ${Buffer.byteLength(body)}\r\n`
    for (const [name, value] of Object.entries(headers)) {
      if (/[^ -~]/.test(value)) return null
      head += `${name}: ${value}\r\n`
    }
    const socket = this.#isProxied || isIntercepted() ? null : this.#take()
    if (socket === null) return null
    socket.write(`${head}\r\n${body}`)
    return this.#read(socket, limited)
  }

  #take(): Socket | null {
    for (let idle = this.#idle.pop(); idle !== undefined; idle = this.#idle.pop()) {
      const { socket, sinceMs } = idle
      // Bytes on an idle connection belong to no request.
      const isUsable = socket.writable && socket.readableLength === 0 && nowMs() - sinceMs < maxIdleMs
      if (isUsable) return socket.ref()
      socket.destroy()
    }
    if (this.#count >= maxConnections) return null
    const socket = connect(this.#target).setNoDelay()
    this.#count++
    // A request learns of an error when the connection closes.
    return socket.on('error', () => {}).on('close', () => this.#count--)
  }

  #read(socket: Socket, limited: LimitedSignal): Promise<DirectAnswer> {
    return new Promise((resolve, reject) => {
      const parts: Buffer[] = []
      let sizeBytes = 0
      let head: RegExpExecArray | null = null
      const closed = () => reject(socket.errored ?? new Error('The answer broke off'))
      const received = (part: Buffer) => {
        head ??= usualHead.exec(part.toString('latin1', 0, maxHeadBytes))
        parts.push(part)
        sizeBytes += part.length
        const wholeBytes = head === null ? 0 : head[0].length + Number(head[1])
        if (sizeBytes < wholeBytes) return
        const bytes = parts.length === 1 ? part : Buffer.concat(parts)
        socket.pause().off('data', received).off('close', closed)
        if (head === null || sizeBytes > wholeBytes) return resolve(this.#readWithNode(socket, bytes, limited))
        limited.onAbort = () => {}
        this.#idle.push({ socket: socket.unref(), sinceMs: nowMs() })
        resolve(bytes.toString('utf8', head[0].length))
      }
      limited.onAbort = (reason) => socket.destroy(reason as Error)
      socket.on('data', received).on('close', closed).resume()
    })
  }

  /** Node reads an answer only after a request of its own, so that request goes nowhere. */
  #readWithNode(socket: Socket, received: Buffer, limited: LimitedSignal): Promise<IncomingMessage> {
    socket.unshift(received)
    const nowhere = new Writable({ write: (_bytes, _encoding, done) => done() })
    const replay = Duplex.from({ readable: socket, writable: nowhere })
    return new Promise((resolve, reject) => {
      const sent = request({ method: 'POST', createConnection: () => replay }, (response) => {
        this.#isProxied ||= response.statusCode === 200 && response.headers.connection !== 'close'
        // Otherwise the abort could look like the end of an answer that has no length.
        limited.onAbort = (reason) => response.destroy(reason as Error)
        resolve(response.on('close', () => socket.destroy()))
      })
      sent.on('error', (error) => {
        socket.destroy()
        reject(error)
      })
      sent.end()
    })
  }
}

/** Tools that trace or mock requests replace this function of Node. They must see every request. */
function isIntercepted(): boolean {
  return !Function.prototype.toString.call(request).includes('new ClientRequest(')
}
