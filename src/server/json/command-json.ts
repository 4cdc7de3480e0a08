// A committed command as JSON, for webhooks and for GET /v1/commands. A JSON command stays byte for byte as it was
// proposed, because a parser could change it (large numbers, repeated keys). Opaque bytes become base64.

/** Its key and its trace context are ASCII. */
interface Command {
  readonly index: number
  readonly term: number
  readonly timestampMs: number
  readonly kind: string
  readonly key: string | null
  readonly traceparent: string | null
  readonly payload: Uint8Array
}

interface DescribedCommand {
  readonly command: Command
  /** The application's version at this command. 0 is left out. */
  readonly version: number
  /** The schedule that has proposed the command, with its due time. */
  readonly due: { readonly name: string; readonly dueMs: number } | null
  readonly isSkipped: boolean
}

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

/** Upper bound for a command's JSON, and a comma after it. */
export function maxJsonBytesOf(
  { kind, key, traceparent }: Command,
  payloadBytes: number,
  isScheduled: boolean,
): number {
  let size = frameBytes + (kind === 'bytes' ? 4 * Math.ceil(payloadBytes / 3) : payloadBytes)
  if (key !== null) size += attributeBytes + 2 * key.length
  if (traceparent !== null) size += attributeBytes + 2 * traceparent.length
  return isScheduled ? size + scheduleBytes : size
}

export class CommandJsonWriter {
  // Commands that were appended together share these fields, and printing them costs more than the rest of the frame.
  #shared = { term: 0, timestampMs: Number.NaN, version: 0, bytes: Buffer.alloc(0) }

  /** `body` needs room for `maxJsonBytesOf` from `start` on. Returns the offset after the command. */
  put(body: Buffer, start: number, { command, version, due, isSkipped }: DescribedCommand): number {
    const { index, kind, key, traceparent, payload } = command
    let offset = putText(body, start, '{"index":')
    offset = putText(body, offset, String(index))
    offset = putBytes(body, offset, this.#sharedFields(command, version))
    if (key !== null) offset = putString(body, putText(body, offset, ',"key":'), key)
    if (traceparent !== null) offset = putString(body, putText(body, offset, ',"traceparent":'), traceparent)
    if (due !== null)
      offset = putText(body, offset, `,"schedule":{"name":"${due.name}","due":"${new Date(due.dueMs).toISOString()}"}`)
    if (kind === 'bytes') offset += body.write(`,"bytes":"${base64(payload)}"`, offset, 'latin1')
    else offset = putBytes(body, putText(body, offset, ',"command":'), payload)
    return putText(body, offset, isSkipped ? ',"skipped":true}' : '}')
  }

  #sharedFields({ term, timestampMs }: Command, version: number): Buffer {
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

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64')
}
