// The body of POST {APP_URL}/apply, assembled from the bytes in the log. A JSON command arrives byte for byte as it was
// proposed, because a parser could change it (large numbers, repeated keys). Opaque bytes arrive as base64.

import type { Entry } from '../../raft/entry.ts'
import { dueOf } from '../../store/schedules.ts'

/**
 * No request is larger, unless one command is. The helpers for applications refuse larger ones: see `maxBodyBytes` in
 * client/hooks.ts.
 */
export const maxRequestBytes = 32 * 1024 * 1024

/** Upper bound for the JSON around a payload: numbers, timestamp and field names. */
const frameBytes = 184
/**
 * Upper bound for the JSON around a key or a trace context. Their characters count twice, because each may need a
 * backslash.
 */
const attributeBytes = 20
/** Upper bound for the name and the due time of a schedule. */
const scheduleBytes = 160
const space = 0x20
const quote = 0x22
const backslash = 0x5c

export class ApplyBodyEncoder {
  readonly #head: string
  // Commands that were appended together share these fields, and printing them costs more than the rest of the frame.
  #shared = { term: 0, timestampMs: Number.NaN, version: 0, bytes: Buffer.alloc(0) }

  /** `isMissed`: the bodies tell a listener that it has missed commands. */
  constructor(cluster: string, node: string, isMissed = false) {
    const missed = isMissed ? '"missed":true,' : ''
    this.#head = `{"cluster":${JSON.stringify(cluster)},"node":${JSON.stringify(node)},${missed}"after":`
  }

  /** Without `versionAt`, the commands have no version. */
  encode(after: number, commands: readonly Entry[], versionAt?: (index: number) => number): Buffer {
    const size = commands.reduce((sum, command) => sum + requestBytesOf(command), 0)
    const body = Buffer.allocUnsafe(Buffer.byteLength(this.#head) + frameBytes + size)
    let offset = body.write(`${this.#head}${after},"commands":[`, 0, 'utf8')
    // Versions only rise, so a batch nearly always has one.
    const [first = 0, last = 0] = [commands[0], commands.at(-1)].map((command) => versionAt?.(command?.index ?? 0))
    for (const command of commands) {
      if (command !== commands[0]) offset = putText(body, offset, ',')
      offset = this.#put(body, offset, command, first === last ? first : (versionAt?.(command.index) ?? 0))
    }
    return body.subarray(0, putText(body, offset, ']}'))
  }

  /** Returns the offset after the command. */
  #put(body: Buffer, start: number, command: Entry, version: number): number {
    const { index, kind, key, traceparent, payload } = command
    const due = dueOf(command)
    let offset = putText(body, start, '{"index":')
    offset = putText(body, offset, String(index))
    offset = putBytes(body, offset, this.#sharedFields(command, version))
    if (key !== null) offset = putString(body, putText(body, offset, ',"key":'), key)
    if (traceparent !== null) offset = putString(body, putText(body, offset, ',"traceparent":'), traceparent)
    if (due !== null)
      offset = putText(body, offset, `,"schedule":{"name":"${due.name}","due":"${new Date(due.dueMs).toISOString()}"}`)
    if (kind === 'bytes') offset += body.write(`,"bytes":"${base64(payload)}"`, offset, 'latin1')
    else offset = putBytes(body, putText(body, offset, ',"command":'), payload)
    return putText(body, offset, '}')
  }

  /** Version 0 is left out. */
  #sharedFields({ term, timestampMs }: Entry, version: number): Buffer {
    if (term !== this.#shared.term || timestampMs !== this.#shared.timestampMs || version !== this.#shared.version) {
      const versioned = version === 0 ? '' : `,"version":${version}`
      const bytes = Buffer.from(`,"term":${term},"timestamp":"${new Date(timestampMs).toISOString()}"${versioned}`)
      this.#shared = { term, timestampMs, version, bytes }
    }
    return this.#shared.bytes
  }
}

// These return the offset after what they have written. For short ASCII texts, a loop is faster than `write`.

function putText(body: Buffer, offset: number, text: string): number {
  for (let at = 0; at < text.length; at++) body[offset + at] = text.charCodeAt(at)
  return offset + text.length
}

/** As a JSON string. */
function putString(body: Buffer, offset: number, text: string): number {
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code < space || code === quote || code === backslash) return putText(body, offset, JSON.stringify(text))
    body[offset + 1 + at] = code
  }
  body[offset] = quote
  body[offset + 1 + text.length] = quote
  return offset + text.length + 2
}

function putBytes(body: Buffer, offset: number, bytes: Uint8Array): number {
  body.set(bytes, offset)
  return offset + bytes.length
}

/** Upper bound for the part of a request that a command takes. */
export function requestBytesOf({ kind, record, origin, key, traceparent }: Entry): number {
  // The record is a little longer than the payload, and its length is known without creating the payload.
  let size = frameBytes + (kind === 'bytes' ? 4 * Math.ceil(record.length / 3) : record.length)
  if (key !== null) size += attributeBytes + 2 * key.length
  if (traceparent !== null) size += attributeBytes + 2 * traceparent.length
  if (origin === 0 && key !== null) size += scheduleBytes
  return size
}

/** Trace context that all commands share, or null when they differ. */
export function sharedTraceparent(commands: readonly Entry[]): string | null {
  const traceparent = commands[0]?.traceparent ?? null
  if (traceparent === null) return null
  return commands.every((command) => command.traceparent === traceparent) ? traceparent : null
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64')
}
