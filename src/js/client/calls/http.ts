// Sends the client's requests over TCP, TLS or a unix socket, in the form of `fetch`. Node's own `fetch` cannot reach
// unix sockets.

import { Agent, type IncomingMessage, type RequestOptions, request } from 'node:http'
import { urlToHttpOptions } from 'node:url'
import { maxIdleMs } from '../channel/channel.ts'
import { isSession, Upgrade } from '../channel/upgrade.ts'
import { withoutPassword } from './addresses.ts'
import { Connections } from './connections.ts'
import type { Send } from './send.ts'
import { ifUnanswered, maxRedials } from './unanswered-connection.ts'

/** `closing` closes all connections. */
export function sendOver(url: string, closing: AbortSignal): Send {
  const target = targetOf(url)
  if (isCloudflareWorker() && target.socketPath === undefined) return sendWithFetch(new URL(url).origin, target)
  // Only a client that needs TLS loads it. Jest refuses `import()`.
  const transport = target.protocol === 'https:' ? process.getBuiltinModule('node:https') : { Agent, request }
  return sendWith(transport, target, closing)
}

function isCloudflareWorker(): boolean {
  return (globalThis as { navigator?: { userAgent?: string } }).navigator?.userAgent === 'Cloudflare-Workers'
}

/** A Worker's node:http only wraps `fetch`, and loses its errors. A call to a dead node would wait for its timeout. */
function sendWithFetch(origin: string, { auth }: RequestOptions): Send {
  const password = auth ? { authorization: `Basic ${Buffer.from(auth).toString('base64')}` } : {}
  return (path, init, { signal }) =>
    fetch(origin + path, { ...init, headers: { ...password, ...init.headers }, signal, redirect: 'manual' })
}

interface Transport {
  readonly Agent: typeof Agent
  readonly request: typeof request
}

function sendWith({ Agent, request }: Transport, target: RequestOptions, closing: AbortSignal): Send {
  const { protocol, hostname, port, auth, socketPath } = target
  const connections = new Connections(
    hostname,
    () => new Agent({ keepAlive: true, timeout: maxIdleMs, maxSockets: 64 }),
  )
  closing.addEventListener('abort', () => connections.close())
  // A password and TLS are for a proxy.
  const upgrade =
    auth || protocol === 'https:' ? null : new Upgrade({ hostname, port, socketPath }, connections, closing)

  function throughNode(given: Parameters<Send>, redials = 0, isRepeated = false): Promise<IncomingMessage> {
    const [path, { method, headers, body }, limited, use] = given
    return new Promise((resolve, reject) => {
      limited.throwIfAborted()
      const route = connections.routeOf(path, use, isRepeated)
      const sent = request({ hostname, port, auth, socketPath, method, path, headers, ...route.options }, resolve)
      sent.on('error', reject)
      // The request's own option `signal` does not reject while the request waits for a connection.
      limited.onAbort = (reason) => {
        reject(reason)
        sent.destroy()
      }
      const replace = (next: Promise<IncomingMessage>) => {
        resolve(next)
        sent.destroy()
      }
      route.watch?.(sent, () => sent.destroyed || replace(throughNode(given, redials, true)))
      if (use === 'stream' && redials < maxRedials) ifUnanswered(sent, () => replace(throughNode(given, redials + 1)))
      sent.end(body)
    })
  }

  async function overHttp(...sent: Parameters<Send>): ReturnType<Send> {
    const response = await throughNode(sent)
    // An error before the first read must not end the process.
    response.on('error', () => {})
    const { statusCode = 0, headers } = response
    if (statusCode < 500 && headers['raft-term'] !== undefined) upgrade?.noteSidecar()
    return {
      status: statusCode,
      headers: { get: (name) => (headers[name] as string | undefined) ?? null },
      text: () => textOf(response),
      body: response,
    }
  }

  const send: Send = (path, init, limited, use) =>
    (connections.staysBehind(path, use) ? null : upgrade?.send(path, init, limited, use)) ??
    overHttp(path, init, limited, use)

  const openSession: Send = async (path, init, limited, use) => {
    await upgrade?.prepare(init.headers.authorization, limited)
    const response = await send(path, init, limited, use)
    if (response.status === 200) connections.noteSession(response.body)
    return response
  }
  return (path, init, limited, use) =>
    (use === 'stream' && isSession(path) ? openSession : send)(path, init, limited, use)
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
  const target = URL.parse(url)
  if (target !== null && /^https?:$/.test(target.protocol) && target.pathname === '/' && !target.host.includes(','))
    return urlToHttpOptions(target)
  const wanted = 'give http://host:port, https://host:port or unix:/path for each node, in `url` or RAFT_SIDECAR_URL'
  throw new TypeError(`Cannot reach a sidecar at ${JSON.stringify(withoutPassword(url))}: ${wanted}`)
}
