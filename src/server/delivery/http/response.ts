// Turns an HTTP response of the application into a HookAnswer, for the node and for `check-hooks` alike.

import { brotliDecompressSync, unzipSync } from 'node:zlib'
import { hasCode } from '../../base/errors.ts'
import type { AppHeaders, HookAnswer, Redirect } from '../hooks.ts'

export type ResponseHeaders = Readonly<Record<string, string | readonly string[] | undefined>>

export interface Response {
  readonly status: number
  readonly headers: ResponseHeaders
  /** Null when the body was too long to read. */
  readonly bytes: Buffer | null
}

interface Reading extends Pick<HookAnswer, 'censor'> {
  /** URL of the request. */
  readonly url: string
  /** Limit for the body after it is unpacked. */
  readonly maxBytes: number
}

/**
 * The headers of every request. Without Accept-Encoding, HTTP allows a server to choose any encoding. Without
 * User-Agent, common firewalls answer 403.
 */
export function baseHeaders(added: AppHeaders = {}): Record<string, string> {
  return { 'user-agent': 'raft-sidecar', ...added, 'accept-encoding': 'identity' }
}

/** The response's Content-Encoding, such as gzip. Undefined when it is not encoded. */
export function encodingOf(headers: ResponseHeaders): string | undefined {
  const given = headers['content-encoding']
  if (given === undefined) return undefined
  // The name goes into sentences, and from there into a header of the API.
  const encoding = String(given)
    .toLowerCase()
    .replaceAll(/[^\w,-]/g, '')
    .slice(0, 40)
  return encoding === '' || encoding === 'identity' ? undefined : encoding
}

export function answerOf({ status, headers, bytes }: Response, { url, maxBytes, censor }: Reading): HookAnswer {
  const { 'retry-after': retryAfter, location } = headers
  const encoding = encodingOf(headers)
  const plain = encoding === undefined || !bytes?.length ? bytes : unpack(bytes, encoding, maxBytes)
  const text = plain?.toString() ?? null
  const answer: { -readonly [Field in keyof HookAnswer]: HookAnswer[Field] } = {
    status,
    retryAfter: typeof retryAfter === 'string' ? retryAfter : null,
    body: text?.startsWith('\ufeff') ? text.slice(1) : text,
  }
  if (headers['raft-probe'] === 'true') answer.takesProbes = true
  if (censor !== undefined) answer.censor = censor
  if (plain === undefined && encoding !== undefined) answer.unreadEncoding = encoding
  if (status >= 300 && status < 400 && typeof location === 'string' && URL.canParse(location, url))
    answer.redirect = redirectOf(new URL(location, url), new URL(url))
  return answer
}

/**
 * Some middleware compresses whatever the request says. The results in such an answer would be lost, because the
 * commands are applied already. Returns null when the body is too long, and undefined when it cannot be unpacked.
 */
function unpack(bytes: Buffer, encoding: string, maxOutputLength: number): Buffer | null | undefined {
  try {
    return (encoding === 'br' ? brotliDecompressSync : unzipSync)(bytes, { maxOutputLength })
  } catch (error) {
    if (hasCode(error, 'ERR_BUFFER_TOO_LARGE')) return null
    // PHP applications often name a character set in that header, which changes nothing.
    return /^(utf-?8|none|binary)$/.test(encoding) ? bytes : undefined
  }
}

/** The target has no query and no password, because they may hold a token. */
function redirectOf(to: URL, from: URL): Redirect {
  const target = `${to.protocol}//${to.host}${to.pathname}`
  if (to.protocol === 'https:' && from.protocol === 'http:') return { target, kind: 'https' }
  const isSlash = to.pathname === `${from.pathname}/` || `${to.pathname}/` === from.pathname
  return { target, kind: isSlash ? 'slash' : 'other' }
}
