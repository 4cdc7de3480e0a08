// The connections of the sidecar within a server of the application. The sidecar sends a request at least every second,
// so its connections are never idle for long, and a state may take longer to arrive than the server allows.

import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

interface Served {
  /** Answers to requests that are not for the hooks. They may depend on results that the sidecar still has to bring. */
  readonly unanswered: Set<ServerResponse>
  uploads: number
  /** The server's own limit while `uploads` is not 0. */
  requestTimeoutMs: number
}

const servers = new WeakMap<Server, Served>()

/**
 * Lets a server close as soon as it has answered all other requests. Node's `close` first closes idle connections. That
 * would cut off the sidecar, and later requests of the sidecar would keep the server open.
 */
export function closeLast({ socket }: IncomingMessage, response: ServerResponse): void {
  const server = serverOf(socket)
  if (server === null) return
  const { unanswered } = servedBy(server)
  unanswered.delete(response)
  // The sidecar cannot connect again to a server that closes.
  if (!server.listening) response.shouldKeepAlive = true
  response.once('close', () => closeIdle(server))
}

/**
 * Allows a request to take any time. Node has this limit only for the whole server, so it returns as soon as the
 * request has arrived.
 */
export function liftTimeLimit(request: IncomingMessage): void {
  const server = serverOf(request.socket)
  if (server === null) return
  const served = servedBy(server)
  if (served.uploads++ === 0) {
    served.requestTimeoutMs = server.requestTimeout
    server.requestTimeout = 0
  }
  request.once('close', () => {
    if (--served.uploads === 0) server.requestTimeout = served.requestTimeoutMs
  })
}

function servedBy(server: Server): Served {
  const known = servers.get(server)
  if (known !== undefined) return known
  const unanswered = new Set<ServerResponse>()
  const served = { unanswered, uploads: 0, requestTimeoutMs: 0 }
  servers.set(server, served)
  server.prependListener('request', (_, response) => {
    unanswered.add(response)
    // Otherwise clients that keep their connections would send requests indefinitely.
    if (!server.listening) response.shouldKeepAlive = false
    response.once('close', () => {
      unanswered.delete(response)
      closeIdle(server)
    })
  })
  const close = server.closeIdleConnections
  server.closeIdleConnections = () => {
    if (unanswered.size === 0) close.call(server)
  }
  return served
}

function closeIdle(server: Server): void {
  if (!server.listening) server.closeIdleConnections()
}

/** Null for requests that did not come through a server of node:http, such as those of a test. */
function serverOf(socket: Socket): Server | null {
  const server = socket.server as Server | null
  return typeof server?.closeIdleConnections === 'function' ? server : null
}
