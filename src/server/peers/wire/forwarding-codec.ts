// Commands that one node forwards to another, and the answers. Payloads follow the header unchanged. Keys and trace
// contexts come before them, because they do not fit into the header.

import { jsonProblem, maxAnswerDepth } from '../../json/json.ts'
import type {
  ForwardedProposal,
  ForwardedProposals,
  ForwardRefused,
  ForwardRepeated,
  Repeat,
} from '../../node/peer-messages.ts'
import { type Frame, frame, ProtocolError } from './frames.ts'
import { type Fields, maxUint48, packHeader } from './header.ts'
import { type Ends, messageTypes } from './message-types.ts'

/** Each proposal takes at most 19 of the 65,535 bytes that a header may have. */
export const maxProposalsPerFrame = 2048

/** Each repeat takes at most 27 bytes of the header. */
export const maxRepeatsPerFrame = 1000

/** Upper bound of MAX_COMMAND_BYTES on any node. The record of such a command fits into a frame. */
export const maxPayloadBytes = 16 * 1024 * 1024

/** Same limit as in an entry (EntryFields). */
const maxAttributeBytes = 255

const proposalKinds = ['json', 'bytes', 'store'] as const satisfies ForwardedProposal['kind'][]
const refusalReasons = [
  'not-leader',
  'transferring',
  'tail-full',
  'storage-full',
] as const satisfies ForwardRefused['reason'][]

export function encodeForwardedProposals(message: ForwardedProposals): Frame {
  const { term, origin, proposals } = message
  const sequences = proposals.map(({ sequence }) => sequence)
  const kinds = proposals.map(({ kind }) => proposalKinds.indexOf(kind))
  const keySizes = proposals.map(({ key }) => key?.length ?? 0)
  const traceparentSizes = proposals.map(({ traceparent }) => traceparent?.length ?? 0)
  const sizes = proposals.map(({ payload }) => payload.length)
  const attributes = proposals.map(({ key, traceparent }) => (key ?? '') + (traceparent ?? '')).join('')
  const payloads = proposals.map(({ payload }) => payload)
  return frame(
    packHeader([messageTypes.ForwardedProposals, term, origin, sequences, kinds, keySizes, traceparentSizes, sizes]),
    attributes === '' ? payloads : [Buffer.from(attributes, 'latin1'), ...payloads],
  )
}

export function decodeForwardedProposals(fields: Fields, term: number, body: Uint8Array, ends: Ends) {
  const origin = fields.integer('origin')
  const sequences = fields.integers('sequences', maxProposalsPerFrame, maxUint48)
  const kinds = fields.integers('kinds', maxProposalsPerFrame, proposalKinds.length - 1)
  const keySizes = fields.integers('sizes of keys', maxProposalsPerFrame, maxAttributeBytes)
  const traceparentSizes = fields.integers('sizes of trace contexts', maxProposalsPerFrame, maxAttributeBytes)
  const sizes = fields.integers('sizes', maxProposalsPerFrame, maxPayloadBytes)
  if ([kinds, keySizes, traceparentSizes, sizes].some((list) => list.length !== sequences.length))
    throw new ProtocolError('ForwardedProposals has lists of different lengths')
  const announced = sum(keySizes) + sum(traceparentSizes) + sum(sizes)
  if (announced !== body.length)
    throw new ProtocolError(`ForwardedProposals announced a body of ${announced} bytes, has ${body.length}`)
  const attributes = new Attributes(body)
  let end = sum(keySizes) + sum(traceparentSizes)
  const proposals = sequences.map((sequence, i): ForwardedProposal => {
    const kind = proposalKinds[kinds[i] ?? -1]
    if (kind === undefined) throw new ProtocolError('ForwardedProposals has an unknown kind')
    const key = attributes.take(keySizes[i] ?? 0)
    const traceparent = attributes.take(traceparentSizes[i] ?? 0)
    const start = end
    end += sizes[i] ?? 0
    const payload = body.subarray(start, end)
    // Invalid JSON would reach every application. Commands may nest less deeply than answers, so the limit of answers
    // is enough.
    const problem = kind === 'json' ? jsonProblem(payload, maxAnswerDepth) : null
    if (problem !== null) throw new ProtocolError(`ForwardedProposals has a command that ${problem}`)
    return { sequence, kind, key, traceparent, payload }
  })
  return { type: 'ForwardedProposals', from: ends.from, to: ends.to, term, origin, proposals } as const
}

/** Reads keys and trace contexts, which follow each other without separators. */
class Attributes {
  readonly #bytes: Buffer
  #at = 0

  constructor(body: Uint8Array) {
    this.#bytes = Buffer.from(body.buffer, body.byteOffset, body.byteLength)
  }

  take(sizeBytes: number): string | null {
    if (sizeBytes === 0) return null
    const text = this.#bytes.toString('latin1', this.#at, this.#at + sizeBytes)
    if (!/^[\x21-\x7e]+$/.test(text))
      throw new ProtocolError('ForwardedProposals has a key or a trace context that is not visible ASCII')
    this.#at += sizeBytes
    return text
  }
}

export function splitForwardedProposals(
  message: ForwardedProposals,
  maxBodyBytes: number,
): readonly ForwardedProposals[] {
  const parts: ForwardedProposals[] = []
  let start = 0
  let bytes = 0
  for (const [i, { key, traceparent, payload }] of message.proposals.entries()) {
    const size = (key?.length ?? 0) + (traceparent?.length ?? 0) + payload.length
    if (i > start && (i - start === maxProposalsPerFrame || bytes + size > maxBodyBytes)) {
      parts.push({ ...message, proposals: message.proposals.slice(start, i) })
      start = i
      bytes = 0
    }
    bytes += size
  }
  if (start === 0) return [message]
  parts.push({ ...message, proposals: message.proposals.slice(start) })
  return parts
}

export function encodeForwardRefused({ term, origin, sequences, reason }: ForwardRefused): Frame {
  return frame(packHeader([messageTypes.ForwardRefused, term, origin, sequences, refusalReasons.indexOf(reason)]))
}

export function decodeForwardRefused(fields: Fields, term: number, ends: Ends): ForwardRefused {
  const origin = fields.integer('origin')
  const sequences = fields.integers('sequences', maxProposalsPerFrame, maxUint48)
  const reason = refusalReasons[fields.integer('reason')]
  if (reason === undefined) throw new ProtocolError('ForwardRefused has an unknown reason')
  return { type: 'ForwardRefused', from: ends.from, to: ends.to, term, origin, sequences, reason }
}

/** Term 0 and index 0 mean that the key was used before with another command. No entry has index 0. */
export function encodeForwardRepeated({ term, origin, repeats }: ForwardRepeated): Frame {
  const sequences = repeats.map(({ sequence }) => sequence)
  const terms = repeats.map(({ first }) => first?.term ?? 0)
  const indexes = repeats.map(({ first }) => first?.index ?? 0)
  return frame(packHeader([messageTypes.ForwardRepeated, term, origin, sequences, terms, indexes]))
}

export function decodeForwardRepeated(fields: Fields, term: number, ends: Ends): ForwardRepeated {
  const origin = fields.integer('origin')
  const sequences = fields.integers('sequences', maxRepeatsPerFrame, maxUint48)
  const terms = fields.integers('terms', maxRepeatsPerFrame, maxUint48)
  const indexes = fields.integers('indexes', maxRepeatsPerFrame, maxUint48)
  if (terms.length !== sequences.length || indexes.length !== sequences.length)
    throw new ProtocolError('ForwardRepeated has lists of different lengths')
  const repeats = sequences.map((sequence, i): Repeat => {
    const first = { term: terms[i] ?? 0, index: indexes[i] ?? 0 }
    if (first.index === 0 && first.term === 0) return { sequence, first: null }
    if (first.index === 0 || first.term === 0)
      throw new ProtocolError(`ForwardRepeated names the entry ${first.term}/${first.index} (term/index)`)
    return { sequence, first }
  })
  return { type: 'ForwardRepeated', from: ends.from, to: ends.to, term, origin, repeats }
}

function sum(sizes: readonly number[]): number {
  let total = 0
  for (const size of sizes) total += size
  return total
}
