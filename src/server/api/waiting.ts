// The API of a node that has no cluster yet. It says that the process runs, and what the node waits for.

import { createServer, type Server } from 'node:http'
import { outlastBody } from './bodies/unread-body.ts'
import { boundConnections, NotedResponse, requestTimeoutMs, statusConnections } from './http/connections.ts'
import { opening, wantsEvents } from './http/event-stream.ts'
import { listenOnAll } from './http/listen.ts'
import { outcomeFieldOf, problemText, rowOf } from './http/problem.ts'
import type { ApiOptions } from './options.ts'
import type { Api } from './server.ts'

/** `why` is a sentence that says what the node waits for. */
export function createWaitingApi(
  options: Pick<ApiOptions, 'listen' | 'statusListen' | 'openFileLimit'>,
  why: () => string,
): Pick<Api, 'listen' | 'close'> {
  const open = (): Server => {
    const server = createServer(
      { ServerResponse: NotedResponse, requestTimeout: requestTimeoutMs },
      (request, response) => {
        outlastBody(request)
        // Nothing is read from the body, so the connection cannot be used again.
        response.setHeader('connection', 'close')
        response.setHeader('cache-control', 'no-store')
        if (request.url?.split('?')[0] === '/livez') {
          response.writeHead(200, { 'content-type': 'text/plain; charset=utf-8' })
          response.end('ok\n')
          return
        }
        // An EventSource gives up permanently after an error. After an empty stream, it connects again in a second.
        if (request.method === 'GET' && wantsEvents(request.headers)) {
          response.writeHead(200, { 'content-type': 'text/event-stream; charset=utf-8' })
          response.end(opening)
          return
        }
        const [status, , retryAfterS] = rowOf('not-founded')
        response.writeHead(status, { 'content-type': 'application/problem+json', 'retry-after': `${retryAfterS}` })
        response.end(
          problemText({ code: 'not-founded', detail: why(), ...outcomeFieldOf(request.method ?? '', 'not_applied') }),
        )
      },
    )
    boundConnections(server, statusConnections, options.openFileLimit)
    return server
  }
  const api = open()
  const status = options.statusListen === null ? null : open()
  return {
    listen: () => listenOnAll(api, status, options),
    async close() {
      await Promise.all(
        [api, status].map((server) => {
          if (server === null || !server.listening) return Promise.resolve()
          const closed = new Promise((resolve) => server.close(resolve))
          server.closeAllConnections()
          return closed
        }),
      )
    },
  }
}
