// Serves one function both as a handler of the Fetch API and as one of node:http. Every error becomes an answer.

import { withBigintAdvice } from '../client/exact-json.ts'

/** The parts of Node's IncomingMessage that are used, so that the types need no @types/node. */
interface NodeRequest extends AsyncIterable<Uint8Array> {
  readonly method?: string | undefined
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>
  readonly readableEnded: boolean
}

interface NodeResponse {
  readonly headersSent: boolean
  writeHead(status: number, headers: Record<string, string>): unknown
  end(body: string): unknown
}

/**
 * Answers the node's requests under any path, and never rejects. What your functions throw is printed, and answered
 * with 500. In Express, mount the handler before any body parser.
 */
export interface ListenerHandler {
  (request: NodeRequest, response: NodeResponse): Promise<void>
  // Frameworks that infer the parameters of a route see only the last signature.
  (request: Request): Promise<Response>
}

export interface SidecarRequest {
  readonly method: string | undefined
  header(name: string): string | undefined
  readBody(): Promise<Uint8Array>
}

export interface ListenerAnswer {
  readonly status: number
  readonly body?: object
}

/** The request is at fault, so nothing is printed. */
export class Refused extends Error {
  readonly status: number

  constructor(status: number, detail: string) {
    super(detail)
    this.status = status
  }
}

/** No request of a node is larger, whatever its settings: see `maxRequestBytes` in delivery/http/apply-request.ts. */
const maxBodyBytes = 32 * 1024 * 1024

export function handlerFor(answer: (request: SidecarRequest) => Promise<ListenerAnswer>): ListenerHandler {
  return (async (request: NodeRequest | Request, response: NodeResponse) => {
    // The second argument does not tell them apart, because many Fetch runtimes pass a context there.
    const isNode = 'readableEnded' in request
    const { status, body } = await answer(isNode ? fromNode(request) : fromFetch(request)).catch(answerToError)
    const headers = {
      // Tells the node that it may ask for the position with an empty batch.
      'raft-probe': 'true',
      ...(body && { 'content-type': 'application/json' }),
      ...(status === 405 && { allow: 'POST' }),
    }
    const text = body ? JSON.stringify(body) : null
    if (!isNode) {
      // After the refusal of an unread request, workerd would drop the connection, and the next request with it.
      if (!request.bodyUsed) await readParts(request.body ?? [], false).catch(() => {})
      return new Response(text, { status, headers })
    }
    // A middleware for timeouts may have answered meanwhile.
    if (response.headersSent) return undefined
    response.writeHead(status, headers)
    response.end(text ?? '')
    return undefined
  }) as ListenerHandler
}

function answerToError(error: unknown): ListenerAnswer {
  if (error instanceof Refused) return { status: error.status, body: { detail: error.message } }
  console.error('raft-sidecar/listener:', error)
  // The node quotes the answer in `status`. A failed connection of Node.js can have a code and no message.
  const { message, code } = Object(error)
  const detail = [message, code, error].find((text) => typeof text === 'string' && text !== '')
  return { status: 500, body: { detail: withBigintAdvice(detail ?? 'The listener has failed. See its log') } }
}

function fromFetch(request: Request): SidecarRequest {
  return {
    method: request.method,
    header: (name) => request.headers.get(name) ?? undefined,
    readBody: () => readParts(request.body ?? [], request.bodyUsed),
  }
}

function fromNode(request: NodeRequest): SidecarRequest {
  // Some platforms parse every body before the application runs, and keep its bytes in one of these fields.
  const { rawBody, body } = request as { readonly rawBody?: unknown; readonly body?: unknown }
  const kept = [rawBody, body].find((each) => ArrayBuffer.isView(each)) as Uint8Array | undefined
  return {
    method: request.method,
    header: (name) => request.headers[name]?.toString(),
    readBody: () => (kept ? readParts([kept], false) : readParts(request, request.readableEnded)),
  }
}

async function readParts(source: AsyncIterable<Uint8Array> | Uint8Array[], isUsed: boolean): Promise<Uint8Array> {
  if (isUsed)
    throw new Error('The body of the request has already been read. Mount the listener before any body parser')
  const parts: Uint8Array[] = []
  let sizeBytes = 0
  try {
    for await (const part of source) {
      sizeBytes += part.length
      if (sizeBytes > maxBodyBytes) break
      parts.push(part)
    }
  } catch {
    throw new Refused(400, 'The request was aborted before the end of its body')
  }
  if (sizeBytes > maxBodyBytes) throw new Refused(413, 'The body is larger than 32 MiB')
  return joinBytes(parts)
}

export function joinBytes(parts: readonly Uint8Array[]) {
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0))
  let offset = 0
  for (const part of parts) {
    joined.set(part, offset)
    offset += part.length
  }
  return joined
}
