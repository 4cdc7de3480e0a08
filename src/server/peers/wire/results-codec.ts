// Results of commands. A node requests them from another node that may have them. They are JSON texts that follow the
// header.

import { maxAnswerDepth, parseJson } from '../../json/json.ts'
import type { ResultsRequest, ResultsResponse } from '../../node/peer-messages.ts'
import type { KeptResult } from '../../node/ports.ts'
import { type Frame, frame, ProtocolError } from './frames.ts'
import { type Fields, maxUint48, packHeader } from './header.ts'
import { type Ends, messageTypes } from './message-types.ts'

export const maxResultsPerFrame = 200

export const maxWireResultBytes = 4096

export function encodeResultsRequest({ term, indexes }: ResultsRequest): Frame {
  return frame(packHeader([messageTypes.ResultsRequest, term, indexes]))
}

export function decodeResultsRequest(fields: Fields, term: number, ends: Ends): ResultsRequest {
  return { type: 'ResultsRequest', from: ends.from, to: ends.to, term, indexes: decodeIndexes(fields) }
}

/** Throws at a result above 4 KiB, because no node keeps one. */
export function encodeResultsResponse({ term, results }: ResultsResponse): Frame {
  const texts = results.map(({ resultJson }) => Buffer.from(resultJson))
  const indexes = results.map(({ index }) => index)
  const sizes = texts.map(({ length }) => length)
  for (const [i, size] of sizes.entries()) {
    if (size === 0 || size > maxWireResultBytes)
      throw new Error(
        `Cannot send the result of command ${indexes[i]}: it has ${size} bytes, not 1 to ${maxWireResultBytes}`,
      )
  }
  return frame(packHeader([messageTypes.ResultsResponse, term, indexes, sizes]), texts)
}

export function decodeResultsResponse(fields: Fields, term: number, body: Uint8Array, ends: Ends): ResultsResponse {
  const indexes = decodeIndexes(fields)
  const sizes = fields.integers('sizes', maxResultsPerFrame, maxWireResultBytes)
  if (sizes.length !== indexes.length) throw new ProtocolError('ResultsResponse has lists of different lengths')
  let end = 0
  const results = indexes.map((index, i): KeptResult => {
    const start = end
    end += sizes[i] ?? 0
    return { index, resultJson: decodeJson(body.subarray(start, end)) }
  })
  if (end !== body.length)
    throw new ProtocolError(`ResultsResponse announced ${end} bytes of results, has ${body.length}`)
  return { type: 'ResultsResponse', from: ends.from, to: ends.to, term, results }
}

function decodeIndexes(fields: Fields): readonly number[] {
  const indexes = fields.integers('indexes', maxResultsPerFrame, maxUint48)
  if (indexes.includes(0)) throw new ProtocolError('a header names the command at index 0, which is unused')
  return indexes
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Clients get the result as a JSON value, so it must be valid JSON. */
function decodeJson(bytes: Uint8Array): string {
  const text = decodeText(bytes)
  if (text !== null && parseJson(text, maxAnswerDepth) !== undefined) return text
  throw new ProtocolError('ResultsResponse has a result that is not JSON, or nests too deep')
}

function decodeText(bytes: Uint8Array): string | null {
  try {
    return utf8.decode(bytes)
  } catch {
    return null
  }
}
