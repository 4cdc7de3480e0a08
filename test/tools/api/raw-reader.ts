// An HTTP client whose reading a test controls. It counts the bytes of an answer, and keeps only its beginning.

import { connect, type Socket } from 'node:net'

const headBytes = 2000

export interface RawRequest {
  /** `METHOD /path` */
  readonly target: string
  readonly body?: string
  readonly headers?: Readonly<Record<string, string>>
}

export function requestText({ target, body = '', headers = {} }: RawRequest): string {
  const all = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body), ...headers }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  return `${target} HTTP/1.1\r\nhost: localhost\r\n${lines.join('')}\r\n${body}`
}

export class RawReader {
  readonly socket: Socket
  /** The beginning of the answer. */
  head = ''
  receivedBytes = 0
  #end = ''
  #allowedBytes = headBytes

  /** The reader takes the beginning of the answer, and then only what `read` allows. */
  constructor(port: number, ...requests: readonly RawRequest[]) {
    this.socket = connect(port, '127.0.0.1').on('error', () => {})
    this.socket.on('data', (chunk: Buffer) => {
      if (this.head.length < headBytes) this.head += chunk.toString('latin1', 0, headBytes)
      this.#end = (this.#end + chunk.toString('latin1', Math.max(0, chunk.length - 7))).slice(-7)
      this.receivedBytes += chunk.length
      if (this.receivedBytes > this.#allowedBytes) this.socket.pause()
    })
    for (const request of requests) this.socket.write(requestText(request))
  }

  /** 0 until the answer begins. */
  get status(): number {
    return Number(this.head.slice(9, 12))
  }

  /** Whether the first answer has arrived to its end. */
  get isComplete(): boolean {
    const length = /content-length: (\d+)/.exec(this.head)?.[1]
    if (length === undefined) return this.#end === '\r\n0\r\n\r\n'
    return this.receivedBytes >= this.head.indexOf('\r\n\r\n') + 4 + Number(length)
  }

  /** Takes this many more bytes, or all. */
  read(bytes = Number.POSITIVE_INFINITY): this {
    this.#allowedBytes += bytes
    if (this.receivedBytes <= this.#allowedBytes) this.socket.resume()
    return this
  }
}
