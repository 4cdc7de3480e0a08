// The format of a channel, which the client and the sidecar share. A message is two netstrings: a head in JSON, and a
// body. For example: `8:{"id":7},2:{},`. A body is passed on as it arrives, so the reader holds at most one head.

export const channelPath = '/v1/channel'
/** The value of the header `Upgrade`. */
export const channelProtocol = 'raft-channel'
/** The same as for the headers of HTTP. */
export const maxHeadBytes = 16 * 1024

/** From the sidecar. Only the first message of an answer has `status` and `headers`. */
export interface AnswerHead {
  readonly id: number
  readonly status?: number
  readonly headers?: Headers
  /** Further messages continue the body. */
  readonly more?: true
  /** The answer breaks off. */
  readonly cancel?: true
}

type Headers = Readonly<Record<string, string>>

const carried =
  /^(?:POST \/v1\/(?:(?:transactions|commands)(?:\/batch)?|reads|sessions)(?:\?|$)|GET \/v1\/barrier(?:\?|$)|(?:GET|PUT|DELETE) \/v1\/kv\/[^?])/

/** Other streams and downloads need their own connection, because a slow reader would hold up the whole channel. */
export function isCarried(method: string, url: string): boolean {
  return carried.test(`${method} ${url}`)
}

/** `head` is JSON. */
export function messageText(head: string, body: string, bodyBytes = Buffer.byteLength(body)): string {
  return `${Buffer.byteLength(head)}:${head},${bodyBytes}:${body},`
}

/** The bytes are not messages, so the connection is useless from here on. */
export class FramingError extends Error {
  override readonly name = 'FramingError'
}

export interface MessageListener {
  /** Only `id` is checked. */
  begin(head: { readonly id: number }, bodyBytes: number): void
  /** The part shares its memory with the chunk that was read. */
  part(bytes: Buffer): void
  end(): void
}

const zero = 0x30
const colon = 0x3a
const comma = 0x2c
const maxDigits = 9

export class MessageReader {
  readonly #listener: MessageListener
  #expects: 'length' | 'content' | 'comma' = 'length'
  #digits = 0
  #leftBytes = 0
  #headParts: Buffer[] = []
  /** Null while the head is being read. */
  #head: { readonly id: number } | null = null

  constructor(listener: MessageListener) {
    this.#listener = listener
  }

  /** Throws FramingError. Do not call it again after that. */
  read(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      if (this.#expects === 'length') this.#readLength(chunk[at++] as number)
      else if (this.#expects === 'comma') this.#readComma(chunk[at++] as number)
      else {
        const part = chunk.subarray(at, at + this.#leftBytes)
        at += part.length
        this.#leftBytes -= part.length
        if (this.#leftBytes === 0) this.#expects = 'comma'
        if (this.#head === null) this.#headParts.push(part)
        else this.#listener.part(part)
      }
    }
  }

  #readLength(byte: number): void {
    if (byte === colon && this.#digits > 0) {
      this.#digits = 0
      this.#expects = this.#leftBytes === 0 ? 'comma' : 'content'
      if (this.#head !== null) this.#listener.begin(this.#head, this.#leftBytes)
      else if (this.#leftBytes > maxHeadBytes) throw new FramingError(`A head has more than ${maxHeadBytes} bytes`)
      return
    }
    const hasLeadingZero = this.#digits > 0 && this.#leftBytes === 0
    if (byte < zero || byte > zero + 9 || hasLeadingZero || ++this.#digits > maxDigits)
      throw new FramingError('A netstring does not begin with its length and a colon')
    this.#leftBytes = this.#leftBytes * 10 + byte - zero
  }

  #readComma(byte: number): void {
    if (byte !== comma) throw new FramingError('A netstring does not end with a comma')
    this.#expects = 'length'
    if (this.#head === null) {
      const parts = this.#headParts
      this.#headParts = []
      this.#head = headOf(parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts))
    } else {
      this.#head = null
      this.#listener.end()
    }
  }
}

function headOf(bytes: Buffer): { readonly id: number } {
  try {
    const head = JSON.parse(bytes.toString())
    if (Number.isSafeInteger(head.id)) return head
  } catch {}
  throw new FramingError('A head is not a JSON object with an integer as `id`')
}
