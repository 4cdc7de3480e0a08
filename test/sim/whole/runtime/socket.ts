// One end of a simulated TCP connection, on which node:http and undici run. It has no limit on its buffers.

import { type Server, Socket } from 'node:net'
import type { World } from '../../world/world.ts'
import type { Process } from './processes.ts'
import { Timer } from './timers.ts'

/** Carries what one end sends to the other. */
export interface Wire {
  write(bytes: Buffer): void
  /** This end sends nothing more. */
  end(): void
  closed(): void
}

export interface SocketOptions {
  readonly process: Process
  readonly localPort: number
  readonly remotePort: number
  readonly remoteAddress: string
  /** False at the end that has opened the connection. */
  readonly isAccepted: boolean
}

/** The fields with which a server of Node.js waits for its last connection. */
interface CountingServer {
  _connections: number
  _emitCloseIfDrained(): void
}

export class SimSocket extends Socket {
  readonly process: Process
  readonly #world: World
  readonly #wire: Wire
  #server: CountingServer | null = null
  #idle: Timer | null = null
  readonly #counts = { read: 0, written: 0 }

  constructor(world: World, { process, isAccepted, ...addresses }: SocketOptions, wire: Wire) {
    super({ allowHalfOpen: isAccepted })
    this.process = process
    this.#world = world
    this.#wire = wire
    Object.defineProperties(this, {
      localPort: { value: addresses.localPort },
      remotePort: { value: addresses.remotePort },
      remoteAddress: { value: addresses.remoteAddress },
      pending: { value: false },
      bytesRead: { get: () => this.#counts.read },
      bytesWritten: { get: () => this.#counts.written },
    })
  }

  acceptedBy(server: Server): void {
    this.#server = server as unknown as CountingServer
    this.#server._connections++
    server.emit('connection', this)
  }

  receive(bytes: Buffer): void {
    this.#counts.read += bytes.length
    this.#idle?.refresh()
    this.push(bytes)
  }

  fail(code: 'ECONNRESET' | 'ECONNREFUSED'): void {
    const syscall = code === 'ECONNRESET' ? 'read' : 'connect'
    this.destroy(Object.assign(new Error(`${syscall} ${code}`), { code, syscall }))
  }

  override ref(): this {
    return this
  }

  override unref(): this {
    return this
  }

  override setTimeout(timeoutMs: number, listener?: () => void): this {
    Object.assign(this, { timeout: timeoutMs })
    if (listener !== undefined) this[timeoutMs > 0 ? 'once' : 'off']('timeout', listener)
    this.#idle?.cancel()
    const isOn = timeoutMs > 0 && !this.destroyed
    this.#idle = isOn ? new Timer(this.#world, this.process, timeoutMs, () => this.emit('timeout')) : null
    return this
  }

  override _read(): void {}

  override _write(chunk: Buffer | string, encoding: BufferEncoding, done: () => void): void {
    this._writev([{ chunk, encoding }], done)
  }

  override _writev(parts: { chunk: Buffer | string; encoding: BufferEncoding }[], done: () => void): void {
    const bytes = Buffer.concat(
      parts.map(({ chunk, encoding }) => (typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk)),
    )
    this.#counts.written += bytes.length
    this.#idle?.refresh()
    if (bytes.length > 0) this.#wire.write(bytes)
    done()
  }

  override _final(done: () => void): void {
    this.#wire.end()
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.setTimeout(0)
    this.#wire.closed()
    done(error)
    process.nextTick(() => this.emit('close', error !== null))
    if (this.#server === null) return
    this.#server._connections--
    this.#server._emitCloseIfDrained()
  }
}
