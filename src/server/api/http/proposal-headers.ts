// The headers that a command keeps: Idempotency-Key and traceparent. Also what every route that proposes declares.

import type { IncomingHttpHeaders } from 'node:http'
import type { Code } from './problem.ts'
import { Refusal } from './problem.ts'

export interface ProposalHeaders {
  /** Null without the header. */
  readonly key: string | null
  readonly traceparent: string | null
}

/** Throws Refusal when the idempotency key is not valid. */
export function proposalHeadersOf(headers: IncomingHttpHeaders, maxKeyLength?: number): ProposalHeaders {
  const key = headers['idempotency-key']
  return {
    key: key === undefined ? null : parseIdempotencyKey(String(key), 'The header Idempotency-Key', maxKeyLength),
    traceparent: traceparentOf(headers),
  }
}

/**
 * The key has 1 to 255 visible ASCII characters. They may be a quoted string, as in the draft of the IETF. Both forms
 * name the same key. `what` names the text in the refusal.
 */
export function parseIdempotencyKey(text: string, what: string, maxLength = 255): string {
  const key = text.startsWith('"') ? unquote(text) : text
  if (key !== null && key.length <= maxLength && /^[\x21-\x7e]+$/.test(key)) return key
  throw new Refusal('invalid-parameter', `${what} is not 1 to ${maxLength} visible ASCII characters without spaces.`)
}

/**
 * RFC 9651, section 3.3.3: within quotes, a backslash can escape only a quote or a backslash. Null: not a quoted
 * string.
 */
function unquote(value: string): string | null {
  const inner = /^"((?:[^"\\]|\\["\\])*)"$/.exec(value)?.[1]
  return inner === undefined ? null : inner.replace(/\\(.)/g, '$1')
}

const form = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/
const sampledFlag = 1

/**
 * The trace context of a request (W3C Trace Context, section 3.2), in the form of version 00. If the header has a later
 * version, only its first four fields are used. Null when the header is missing or invalid, so a new trace begins.
 */
export function traceparentOf(headers: IncomingHttpHeaders): string | null {
  const value = headers.traceparent
  if (typeof value !== 'string') return null
  const [, version, traceId = '', parentId = '', flags = '', more] = form.exec(value) ?? []
  if (version === undefined || version === 'ff' || /^0+$/.test(traceId) || /^0+$/.test(parentId)) return null
  if (version === '00') return more === undefined ? value : null
  // This is the only flag that every version has.
  const sampled = Number.parseInt(flags, 16) & sampledFlag
  return `00-${traceId}-${parentId}-0${sampled}`
}

export const proposalHeaders = ['Idempotency-Key', 'traceparent', 'raft-min-index'] as const

/** Errors that every proposal can get. */
export const proposalProblems: readonly Code[] = [
  'invalid-command',
  'command-too-large',
  'idempotency-key-reused',
  'too-many-proposals',
  'too-many-keys',
  'no-leader',
  'not-a-member',
  'leadership-lost',
  'commit-timeout',
  'result-unknown',
  'storage-full',
  'upgrade-pending',
  'unsupported-media-type',
]
