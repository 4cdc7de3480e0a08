// The messages with which members compare the results of their applications: hashes, and the text of one result.

import { fieldsOf, parseJson } from '../../json/json.ts'
import type { HashesRequest, HashesResponse, QuoteRequest, QuoteResponse } from '../../node/peer-messages.ts'
import type { Quote } from '../../node/shared/application-views.ts'
import { type Frame, frame, ProtocolError } from './frames.ts'
import { type Fields, packHeader } from './header.ts'
import { type Ends, messageTypes } from './message-types.ts'

type ComparisonMessage = HashesRequest | HashesResponse | QuoteRequest | QuoteResponse

/** More than a node sends. */
const maxHashesBytes = 256 * 1024
const maxQuoteBytes = 32 * 1024

export function encodeComparison(message: ComparisonMessage): Frame {
  const place = 'index' in message ? [message.index] : [message.after, message.through]
  const header = packHeader([messageTypes[message.type], message.term, ...place])
  if (message.type === 'QuoteResponse') return frame(header, [Buffer.from(JSON.stringify(message.quote))])
  return message.type === 'HashesResponse' && message.bytes.length > 0 ? frame(header, [message.bytes]) : frame(header)
}

export function decodeComparison(
  envelope: Ends & { readonly type: ComparisonMessage['type']; readonly term: number },
  fields: Fields,
  body: Uint8Array,
): ComparisonMessage {
  const { type, from, to, term } = envelope
  if (type === 'QuoteRequest') return { type, from, to, term, index: fields.integer('index') }
  if (type === 'QuoteResponse') return { type, from, to, term, index: fields.integer('index'), quote: quoteOf(body) }
  const range = { after: fields.integer('after'), through: fields.integer('through') }
  if (type === 'HashesRequest') return { type, from, to, term, ...range }
  if (body.length > maxHashesBytes)
    throw new ProtocolError(`HashesResponse has ${body.length} bytes, past the limit of ${maxHashesBytes}`)
  return { type, from, to, term, ...range, bytes: body }
}

function quoteOf(body: Uint8Array): Quote {
  const value = body.length > maxQuoteBytes ? undefined : parseJson(Buffer.from(body).toString())
  const { result, before } = fieldsOf<Record<keyof Quote, unknown>>(value)
  const isText = (text: unknown) => text === null || typeof text === 'string'
  if (isText(result) && isText(before)) return { result, before }
  throw new ProtocolError('QuoteResponse does not hold the text of a result')
}
