// Answers a request that is not valid HTTP, and closes its connection.

import { STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { responseOf } from './connections.ts'
import { type ProblemDetails, problemText, rowOf } from './problem.ts'

export function refuseGarbage(error: NodeJS.ErrnoException, socket: Socket, raftIndex: number): void {
  if (error.code === 'ECONNRESET' || !socket.writable || !mayAnswer(socket)) {
    socket.destroy()
    return
  }
  const problem = problemFor(error.code)
  const [status] = rowOf(problem.code)
  const text = problemText(problem)
  const head = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
    'content-type: application/problem+json',
    `content-length: ${Buffer.byteLength(text)}`,
    `raft-index: ${raftIndex}`,
    'connection: close',
  ]
  socket.end(`${head.join('\r\n')}\r\n\r\n${text}`, () => socket.destroy())
}

/**
 * False while an earlier request on this connection waits for its answer. Otherwise the client would take this error
 * for that answer.
 */
function mayAnswer(socket: Socket): boolean {
  const response = responseOf(socket)
  return response === null || (!response.req.complete && !response.headersSent)
}

function problemFor(code: string | undefined): ProblemDetails {
  const outcome = 'not_applied'
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      return { outcome, code: 'headers-too-large', detail: 'The headers are larger than 16 KiB.' }
    case 'ERR_HTTP_REQUEST_TIMEOUT':
      return { outcome, code: 'request-timeout', detail: 'The request did not arrive completely within 30 s.' }
    case 'HPE_INVALID_URL':
    // After a space in the URL, the parser expects the version of HTTP.
    case 'HPE_INVALID_CONSTANT': {
      const advice = 'percent-encode spaces and letters beyond ASCII in its URL, as in M%C3%BCller'
      return { outcome, code: 'invalid-request', detail: `This is not a valid HTTP request: ${advice}.` }
    }
    default:
      return { outcome, code: 'invalid-request', detail: 'This is not a valid HTTP request.' }
  }
}
