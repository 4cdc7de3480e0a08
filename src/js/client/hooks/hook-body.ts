// The body of a request to the hooks, or what an earlier body parser has left of it.

import type { IncomingMessage } from 'node:http'
import { fieldOf, isConsumed, keptBody } from './kept-body.ts'
import { Refusal } from './reply.ts'

/** `value`: another parser has consumed the bytes. */
export type HookBody = { readonly bytes: Buffer } | { readonly value: unknown }

export async function readHookBody(request: IncomingMessage, limitBytes: number): Promise<HookBody> {
  if (isConsumed(request)) {
    const kept = keptBody(request)
    if (kept !== undefined) return { bytes: Buffer.from(kept as Uint8Array) }
    const body = fieldOf(request, 'body')
    if (body === undefined) throw bodyConsumed('the body of the request is gone')
    return { value: body }
  }
  const chunks: Uint8Array[] = []
  let sizeBytes = 0
  for await (const chunk of request.iterator({ destroyOnReturn: false })) {
    sizeBytes += chunk.length
    // The rest is read and dropped, so that the sender can read the answer.
    if (sizeBytes <= limitBytes) chunks.push(chunk)
  }
  if (sizeBytes > limitBytes) throw new Refusal(413, `The body is larger than maxBodyBytes, which is ${limitBytes}`)
  return { bytes: chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks) }
}

/**
 * Yields the parts as they arrive. The caller may stop early. Throws when the request ends early. Null if a body parser
 * has consumed the bytes.
 */
export function openHookBody(request: IncomingMessage): AsyncIterable<Uint8Array> | null {
  if (!isConsumed(request)) return request.iterator({ destroyOnReturn: false })
  const bytes = keptBody(request)
  if (typeof bytes !== 'object') return null
  return (async function* () {
    yield bytes
  })()
}

export function bodyConsumed(effect: string): Error {
  const advice = 'mount the hooks before it, or let it keep the bytes as req.rawBody'
  return new Error(`A body parser ran before the hooks, and ${effect}: ${advice}`)
}
