// The body of POST {APP_URL}/apply, assembled from the bytes in the log. A JSON command arrives byte for byte as it was
// proposed, because a parser could change it (large numbers, repeated keys). Opaque bytes arrive as base64.

import { indexText } from '../json.ts'
import type { Entry } from '../raft/entry.ts'
import { dueOf } from '../store/schedules.ts'

/**
 * No request is larger, unless one command is. The helpers for applications refuse larger ones: see `maxBodyBytes` in
 * client/hooks.ts.
 */
export const maxRequestBytes = 32 * 1024 * 1024

/** Upper bound for the JSON around a payload: numbers, timestamp and field names. */
const frameBytes = 160
/**
 * Upper bound for the JSON around a key or a trace context. Their characters count twice, because each may need a
 * backslash.
 */
const attributeBytes = 20
/** Upper bound for the name and the due time of a schedule. */
const scheduleBytes = 160
const closingBrace = 0x7d

export class ApplyBodyEncoder {
  readonly #head: string
  // Commands that were appended together share their timestamp, and printing one costs more than the rest of the frame.
  #lastTimestampMs = Number.NaN
  #lastTimestamp = ''

  constructor(cluster: string, node: string) {
    this.#head = `{"cluster":${JSON.stringify(cluster)},"node":${JSON.stringify(node)},"after":`
  }

  encode(after: number, commands: readonly Entry[]): Buffer {
    const size = commands.reduce((sum, command) => sum + requestBytesOf(command), 0)
    const body = Buffer.allocUnsafe(Buffer.byteLength(this.#head) + frameBytes + size)
    let offset = body.write(`${this.#head}${after},"commands":[`, 0, 'utf8')
    let separator = ''
    for (const command of commands) {
      const { index, term, timestampMs, kind, key, traceparent, payload } = command
      const due = dueOf(command)
      let frame = `${separator}{"index":${indexText(index)},"term":${term},"timestamp":"${this.#timestamp(timestampMs)}",`
      if (key !== null) frame += `"key":${JSON.stringify(key)},`
      if (traceparent !== null) frame += `"traceparent":${JSON.stringify(traceparent)},`
      if (due !== null) frame += `"schedule":{"name":"${due.name}","due":"${new Date(due.dueMs).toISOString()}"},`
      separator = ','
      if (kind === 'bytes') {
        offset += body.write(`${frame}"bytes":"${base64(payload)}"}`, offset, 'latin1')
      } else {
        offset += body.write(`${frame}"command":`, offset, 'latin1')
        body.set(payload, offset)
        offset += payload.length
        body[offset++] = closingBrace
      }
    }
    offset += body.write(']}', offset, 'latin1')
    return body.subarray(0, offset)
  }

  #timestamp(timestampMs: number): string {
    if (timestampMs !== this.#lastTimestampMs) {
      this.#lastTimestampMs = timestampMs
      this.#lastTimestamp = new Date(timestampMs).toISOString()
    }
    return this.#lastTimestamp
  }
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
