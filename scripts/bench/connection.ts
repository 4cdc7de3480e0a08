// A small HTTP client for one request at a time. A complete client would use more CPU time, and slow down the systems
// that are measured.

import { connect, type Socket } from 'node:net'

/** Text of a request to a node on this machine. */
export function http(method: string, path: string, body = '', type = 'application/json'): string {
  const head = `${method} ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\n`
  return body === '' ? `${head}\r\n` : `${head}content-type: ${type}\r\ncontent-length: ${body.length}\r\n\r\n${body}`
}

/** Sends one request on a new connection. */
export async function ask(port: number, request: string, timeoutMs = 10_000): Promise<string> {
  const connection = new Connection(port, timeoutMs)
  try {
    return await connection.send(request)
  } finally {
    connection.close()
  }
}

/** Whether a process listens on the port. */
export function connects(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1')
      .on('connect', () => resolve(true))
      .on('error', () => resolve(false))
    socket.on('connect', () => socket.destroy())
  })
}

/** Whether the node answers with 200. */
export async function accepts(port: number, request: string, timeoutMs?: number): Promise<boolean> {
  try {
    await ask(port, request, timeoutMs)
    return true
  } catch (error) {
    if (error instanceof Interrupted) return false
    throw error
  }
}

/** The measurement was disturbed, for example by an election on a busy machine, so it says nothing about speed. */
export class Interrupted extends Error {}

export class Connection {
  readonly #socket: Socket
  #received = ''
  #resolve: (response: string) => void = () => {}
  #reject: (error: Error) => void = () => {}

  constructor(port: number, timeoutMs = 10_000) {
    this.#socket = connect(port, '127.0.0.1')
      .setNoDelay(true)
      .setEncoding('latin1')
      .setTimeout(timeoutMs, () =>
        this.#socket.destroy(new Interrupted(`Port ${port} did not answer within ${timeoutMs} ms`)),
      )
      .on('error', (error) => this.#reject(new Interrupted(`Port ${port}: ${error.message}`)))
      .on('close', () => this.#reject(new Interrupted(`Port ${port} closed the connection`)))
      .on('data', (text: string) => {
        this.#received += text
        if (!isComplete(this.#received)) return
        const response = this.#received
        this.#received = ''
        if (response.startsWith('HTTP/1.1 200')) this.#resolve(response)
        else this.#reject(new Interrupted(`Port ${port} answered ${response.replace(/\r\n.*\r\n\r\n/s, ' ')}`))
      })
  }

  /** Returns the whole response. Rejects when its status is not 200. */
  send(request: string): Promise<string> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
      this.#socket.write(request, (error) => {
        if (error) reject(new Interrupted(`Port closed: ${error.message}`))
      })
    })
  }

  close(): void {
    this.#socket.destroy()
  }
}

/**
 * Whether the text holds a whole response. Only etcd's long answers and errors come without a length. Errors end with
 * trailers.
 */
export function isComplete(response: string): boolean {
  const bodyAt = response.indexOf('\r\n\r\n') + 4
  if (bodyAt < 4) return false
  const [, length] = /\r\ncontent-length: (\d+)/i.exec(response) ?? []
  return length === undefined
    ? /\r\n0\r\n(?:[^\r\n]+\r\n)*\r\n$/.test(response)
    : response.length >= bodyAt + Number(length)
}
