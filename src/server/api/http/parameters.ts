// Parameters that several routes share. A header or value that has no meaning for a route is refused, because the
// client may rely on it.

import type { IncomingHttpHeaders } from 'node:http'
import { readDurationMs } from '../../../common/duration.ts'
import { Refusal, wrongValue } from './problem.ts'

const defaultTimeoutMs = 5_000
const minTimeoutMs = 100
export const maxTimeoutMs = 60_000

/** Parses the parameter `timeout`: 100 ms to 60 s, and 5 s by default. */
export function timeoutMsOf(timeout: string | undefined): number {
  return timeout === undefined ? defaultTimeoutMs : durationMsOf('timeout', timeout, minTimeoutMs)
}

/** How long a long poll waits while there is nothing to read. */
export function waitMsOf(wait: string | undefined): number {
  return wait === undefined ? 0 : durationMsOf('wait', wait, 0)
}

/** Returns the index in the header `raft-min-index`, or null without that header. */
export function minIndexOf(headers: IncomingHttpHeaders): number | null {
  const value = headers['raft-min-index']
  if (value === undefined) return null
  const index = typeof value === 'string' ? wholeNumber(value) : Number.NaN
  if (Number.isSafeInteger(index)) return index
  throw new Refusal(
    'invalid-parameter',
    `The header raft-min-index is ${JSON.stringify(value)}: give the raft-index of an earlier answer.`,
  )
}

/** Parses a log index from the parameter or header `name`. Throws Refusal if it is not valid. */
export function indexOf(name: string, value: string, minimum = 0): number {
  const index = wholeNumber(value)
  if (Number.isSafeInteger(index) && index >= minimum) return index
  throw invalid(name, value, 'give an index of the log')
}

/**
 * Returns the index after which a client resumes a stream, or null if it gives none. The index is in the header
 * Last-Event-ID, or in the query for a client that cannot set headers. It overrides parameters such as `after`, because
 * a browser reconnects with its original URL.
 */
export function lastEventIdOf(
  { 'last-event-id': header }: IncomingHttpHeaders,
  { lastEventId }: { readonly lastEventId?: string } = {},
): number | null {
  if (header !== undefined) return indexOf('Last-Event-ID', String(header))
  return lastEventId === undefined ? null : indexOf('lastEventId', lastEventId)
}

const defaultLimit = 100
export const maxLimit = 1_000

/** Parses the page size in the parameter `limit`: 1 to 1,000, and 100 by default. */
export function limitOf(limit: string | undefined): number {
  if (limit === undefined) return defaultLimit
  const count = wholeNumber(limit)
  if (count >= 1 && count <= maxLimit) return count
  throw invalid('limit', limit, `give a whole number from 1 to ${maxLimit}`)
}

/** Refuses conditional headers, which only the routes of keys support. */
export function refuseConditions(headers: IncomingHttpHeaders): void {
  if (headers['if-match'] !== undefined) throw meaningless('If-Match')
  if (headers['if-none-match'] !== undefined) throw meaningless('If-None-Match')
}

/** Refuses the header `Idempotency-Key`, for routes that would ignore it. */
export function refuseKey(headers: IncomingHttpHeaders): void {
  if (headers['idempotency-key'] !== undefined) throw meaningless('Idempotency-Key')
}

/** Returns the refusal of a header that this route does not support. */
export function meaningless(header: string): Refusal {
  return new Refusal('invalid-parameter', `The header ${header} has no meaning here: send the request without it.`)
}

/** Parses a duration from `minimumMs` to 60 s. Throws Refusal for any other text. */
function durationMsOf(name: string, text: string, minimumMs: number): number {
  const durationMs = readDurationMs(text)
  if (durationMs >= minimumMs && durationMs <= maxTimeoutMs) return Math.round(durationMs)
  throw invalid(name, text, `give ${minimumMs}ms to 60s, with the unit`)
}

/** Parses a whole number without a sign. Returns NaN for any other text. */
function wholeNumber(text: string): number {
  return /^[0-9]{1,16}$/.test(text) ? Number(text) : Number.NaN
}

/** Returns the refusal of a parameter's value. `wanted` tells the client what to give instead. */
function invalid(name: string, value: string, wanted: string): Refusal {
  return wrongValue(name, `The parameter \`${name}\` is ${JSON.stringify(value)}: ${wanted}.`)
}
