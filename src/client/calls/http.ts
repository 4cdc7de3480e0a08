// Sends the client's requests over TCP or a unix socket, in the form of `fetch`. Node's own `fetch` cannot reach unix
// sockets.

import { Agent, type IncomingMessage, type RequestOptions, request } from 'node:http'
import { urlToHttpOptions } from 'node:url'
import { withoutPassword } from './addresses.ts'
import { DirectConnections, maxIdleMs } from './direct-connections.ts'
import type { LimitedSignal } from './limited-signal.ts'

/** Uint8Array<ArrayBuffer>, written so that TypeScript before 5.7 also reads the types of the package. */
export type Bytes = ReturnType<typeof Uint8Array.of>

/** The part of `fetch` that the client needs. The global one fits. */
export type Fetch = (
  url: string,
  init: {
    method: string
    headers: Record<string, string>
    body?: string | Bytes
    signal: AbortSignal
  },
) => Promise<{
  readonly status: number
  readonly headers: { get(name: string): string | null }
  text(): Promise<string>
  /** Only streams and backups need it: a web stream, or another async iterable of bytes. */
  readonly body?: unknown
}>

/** Direct requests and streams have their own connections, so they do not count towards the limit for other calls. */
export type Use = 'call' | 'direct' | 'stream'

export type Send = (
  path: string,
  init: Omit<Parameters<Fetch>[1], 'signal'>,
  limited: LimitedSignal,
  use: Use,
) => ReturnType<Fetch>

/** The way to one node. */
export interface Node {
  /** The URL without a password, for messages. */
  readonly address: string
  readonly authorization: Readonly<Record<string, string>>
  readonly send: Send
}

/** `closing` closes all connections. */
export function sendOver(url: string, closing: AbortSignal): Send {
  const { hostname, port, auth, socketPath } = targetOf(url)
  const agent = new Agent({ keepAlive: true, timeout: maxIdleMs, maxSockets: 64 })
  closing.addEventListener('abort', () => agent.destroy())
  const direct = socketPath
    ? new DirectConnections({ path: socketPath }, 'localhost', closing)
    : new DirectConnections({ host: hostname as string, port: Number(port ?? 80) }, new URL(url).host, closing)

  function throughNode(...[path, { method, headers, body }, limited, use]: Parameters<Send>): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      limited.throwIfAborted()
      const options = { hostname, port, auth, socketPath, method, path, headers, agent: use !== 'stream' && agent }
      const sent = request(options, resolve)
      sent.on('error', reject)
      // The request's own option `signal` does not reject while the request waits for a connection.
      limited.onAbort = (reason) => {
        reject(reason)
        sent.destroy()
      }
      sent.end(body)
    })
  }

  return async (path, init, limited, use) => {
    const posted = use === 'direct' && !auth ? direct.post(path, init.headers, init.body as string, limited) : null
    const response = await (posted ?? throughNode(path, init, limited, use))
    if (typeof response === 'string') return { status: 200, headers: { get: () => null }, text: async () => response }
    // An error before the first read must not end the process.
    response.on('error', () => {})
    const { statusCode = 0, headers } = response
    return {
      status: statusCode,
      headers: { get: (name) => (headers[name] as string | undefined) ?? null },
      text: () => textOf(response),
      body: response,
    }
  }
}

/** `text` of node:stream/consumers takes several times as long. */
function textOf(response: IncomingMessage): Promise<string> {
  return new Promise((resolve, reject) => {
    const parts: Buffer[] = []
    const brokeOff = () => {
      if (!response.readableEnded) reject(response.errored ?? new Error('The answer broke off'))
    }
    if (response.destroyed) brokeOff()
    response.on('data', (part: Buffer) => parts.push(part))
    response.on('end', () => resolve((parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts)).toString()))
    response.on('close', brokeOff)
  })
}

function targetOf(url: string): RequestOptions {
  if (url.startsWith('unix:')) return { socketPath: url.slice('unix:'.length) }
  const target = URL.canParse(url) ? new URL(url) : null
  if (target?.protocol === 'http:' && target.pathname === '/' && !target.host.includes(','))
    return urlToHttpOptions(target)
  const wanted = 'give http://host:port or unix:/path for each node, in `url` or RAFT_SIDECAR_URL'
  throw new TypeError(`Cannot reach a sidecar at ${JSON.stringify(withoutPassword(url))}: ${wanted}`)
}
