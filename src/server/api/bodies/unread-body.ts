// Many clients send a whole body before they read the answer. If a refusal closed their connection at once, they would
// get a broken pipe instead of the refusal, and would retry. Node.js does that after `Connection: close` and HTTP/1.0.

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Socket } from 'node:net'

export function hasBody(headers: IncomingHttpHeaders): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0
}

/**
 * Call this before an answer that leaves the body unread. The connection then stays open until the rest of the body has
 * been dropped. The server's time limit for a request still ends it.
 */
export function outlastBody(request: IncomingMessage): void {
  // A call over a channel has no `complete`, and no connection of its own.
  if (request.complete !== false || !hasBody(request.headers)) return
  const { socket } = request
  const close = () => Socket.prototype.destroySoon.call(socket)
  // Node.js calls this method after the last answer of a connection.
  socket.destroySoon = () => {
    if (request.complete) return close()
    socket.end()
    request.once('end', close).resume()
  }
}
