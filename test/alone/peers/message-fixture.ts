// Messages as a release sends them, one line of JSON for each: the header and the body in base64, and what they mean.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import { decodeMessage } from '../../../src/server/peers/wire/codec.ts'
import { unpackHeader } from '../../../src/server/peers/wire/header.ts'
import { decodeRecords } from '../../../src/server/storage/log/record.ts'

export interface MessageFixture {
  readonly header: string
  readonly body: string
  readonly message: unknown
}

export function decodeFixture({ header, body }: Pick<MessageFixture, 'header' | 'body'>): unknown {
  const [head, content] = [Buffer.from(header, 'base64'), Buffer.from(body, 'base64')]
  return plain(decodeMessage(unpackHeader(head), content, { from: 'a', to: 'b', decodeRecords }))
}

/** Bytes in base64, so that the result is JSON. */
export function plain(message: PeerMessage): unknown {
  const replace = (_key: string, value: unknown) =>
    value instanceof Uint8Array ? Buffer.from(value).toString('base64') : value
  // Buffer.toJSON runs before the replacer, so every Buffer becomes a plain Uint8Array first.
  return JSON.parse(JSON.stringify(withoutBuffers(message), replace))
}

function withoutBuffers(value: unknown): unknown {
  if (value instanceof Uint8Array) return Uint8Array.from(value)
  if (Array.isArray(value)) return value.map(withoutBuffers)
  if (typeof value !== 'object' || value === null) return value
  // Entries have getters on their class.
  const entry = 'record' in value ? { record: value.record } : value
  return Object.fromEntries(Object.entries(entry).map(([name, each]) => [name, withoutBuffers(each)]))
}
