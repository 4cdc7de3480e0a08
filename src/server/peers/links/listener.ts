// Listens for connections from other nodes, and limits them until their first frame. Only a few may wait, and only for
// a short time. With TLS, only connections of members pass.

import { createServer, type Server, type Socket } from 'node:net'
import { exitCodes, FatalError } from '../../base/errors.ts'
import { formatAddress } from '../../config/address.ts'
import { describeError } from '../handshake/security.ts'
import type { PeerSettings } from '../settings.ts'
import { PendingConnections } from './pending-connections.ts'

/** Call `greeted` when the connection has proved to be a member's. It then no longer counts towards the limit. */
type OnOpen = (socket: Socket, greeted: () => void) => void

/**
 * Connections before TLS is established. Each holds a file descriptor and, during its handshake, up to 200 KiB. The API
 * takes at most five eighths of 1,024 descriptors, which leaves enough for the log.
 */
const maxStrangers = 128
/** Connections with TLS that have not sent a greeting. */
const maxCallers = 64

export class PeerServer {
  readonly #settings: PeerSettings
  readonly #onOpen: OnOpen
  readonly #server: Server
  readonly #strangers = new PendingConnections(maxStrangers)
  readonly #callers = new PendingConnections(maxCallers)

  /** `onOpen` receives each connection that may send frames. */
  constructor(settings: PeerSettings, onOpen: OnOpen) {
    this.#settings = settings
    this.#onOpen = onOpen
    this.#server = createServer({ noDelay: true }, (socket) => this.#take(socket))
  }

  /** Port in use. The system chose it if the settings asked for port 0. */
  get port(): number {
    const address = this.#server.address()
    if (address === null || typeof address === 'string') throw new Error('Cannot read the peer port: it is not open')
    return address.port
  }

  listen(): Promise<void> {
    return new Promise((resolve, reject) => {
      const failed = (error: NodeJS.ErrnoException) => reject(cannotListen(this.#settings.listen, error))
      this.#server.once('error', failed)
      this.#server.once('close', resolve)
      this.#server.listen(this.#settings.listen, () => {
        this.#server.off('error', failed)
        this.#server.on('error', (error: NodeJS.ErrnoException) => {
          this.#settings.journal.warn(
            'server',
            error.code ?? '',
            {},
            `Cannot take a connection from a peer: ${error.message}`,
          )
        })
        resolve()
      })
    })
  }

  close(): void {
    this.#server.close()
    this.#strangers.dropAll()
    this.#callers.dropAll()
  }

  #take(socket: Socket): void {
    const remote = socket.remoteAddress ?? 'an unknown address'
    const leave = this.#strangers.enter(remote, () => socket.destroy())
    socket.once('close', leave)
    if (this.#settings.security.isOn) this.#awaitFirstByte(socket, remote, leave)
    else this.#onOpen(socket, leave)
  }

  /** TLS starts only after the first byte, because a handshake costs far more than a silent connection. */
  #awaitFirstByte(socket: Socket, remote: string, leave: () => void): void {
    const { security, rpcTimeoutMs, track } = this.#settings
    track(socket)
    const timer = setTimeout(() => {
      this.#log(remote, 'late', `TLS was not established within ${rpcTimeoutMs} ms`)
      socket.destroy()
    }, rpcTimeoutMs).unref()
    socket.once('close', () => clearTimeout(timer))
    socket.on('error', () => {})
    socket.once('readable', () => {
      const first: Buffer | null = socket.read(1)
      const [byte] = first ?? []
      if (first === null || byte === undefined) {
        socket.destroy()
        return
      }
      socket.unshift(first)
      if (security.allows(byte)) {
        clearTimeout(timer)
        this.#onOpen(socket, leave)
        return
      }
      security.secure(socket, (result) => {
        clearTimeout(timer)
        leave()
        if (result instanceof Error) {
          this.#log(remote, 'insecure', describeError(result))
          socket.destroy()
        } else {
          const greeted = this.#callers.enter(remote, () => result.destroy())
          result.once('close', greeted)
          this.#onOpen(result, greeted)
        }
      })
    })
  }

  #log(remote: string, reason: string, problem: string): void {
    const sentence = `Closed a connection from ${remote}: ${problem}; only raft-sidecar nodes may dial this port`
    this.#settings.journal.warnHourly(remote, reason, { remote }, sentence)
  }
}

function cannotListen(
  listen: { readonly host: string; readonly port: number },
  error: NodeJS.ErrnoException,
): FatalError {
  const where = `${formatAddress(listen)} (PEER_LISTEN)`
  return new FatalError(exitCodes.unavailable, `Cannot listen on ${where}: ${listenReason(error)}`, { cause: error })
}

function listenReason(error: NodeJS.ErrnoException): string {
  switch (error.code) {
    case 'EADDRINUSE':
      return 'address already in use; stop the process that uses it, or choose another port'
    case 'EADDRNOTAVAIL':
      return 'this machine does not have that address; use one of its own, or 0.0.0.0 for all'
    case 'EACCES':
      return 'permission denied; choose a port of at least 1024, or grant CAP_NET_BIND_SERVICE'
    default:
      return error.message
  }
}
