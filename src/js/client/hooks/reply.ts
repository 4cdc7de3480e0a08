// The answers of the hooks, as the contract defines them, and the refusals.

import type { ServerResponse } from 'node:http'

export interface Reply {
  readonly status: number
  /** JSON text, or null for an empty body. */
  readonly body: string | null
  readonly headers?: Readonly<Record<string, string>>
}

/**
 * The request is not valid. Any other error comes from the application, and gives 500: the sidecar shows its message
 * and sends the request again.
 */
export class Refusal extends Error {
  readonly status: number

  constructor(status: number, message: string) {
    super(message)
    this.status = status
  }
}

export function problem(status: number, error: string): Reply {
  return jsonReply(status, { error })
}

export function jsonReply(status: number, body: object): Reply {
  return { status, body: JSON.stringify(body) }
}

export function sendReply(response: ServerResponse, { status, body, headers = {} }: Reply): void {
  if (response.headersSent || response.destroyed) {
    response.destroy()
    return
  }
  if (body === null) {
    response.writeHead(status, headers).end()
    return
  }
  // Node adds the length only to headers that it writes itself.
  const about = { 'content-type': 'application/json; charset=utf-8', 'content-length': Buffer.byteLength(body) }
  // `no-transform` keeps a middleware or a proxy from compressing the answer, which the sidecar could not read.
  response.writeHead(status, { ...about, 'cache-control': 'no-transform', ...headers }).end(body)
}
