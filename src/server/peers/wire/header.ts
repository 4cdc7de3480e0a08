// The header of a frame: a msgpack array with a type number, then fields by position. Each field is read only as the
// kind of value that it must be. General decoding is not used, because msgpack allows nested and repeated values that
// expand without limit.

// Unlike 'msgpackr', this import never loads the optional native module.
import { Packr } from 'msgpackr/pack'
import { ProtocolError } from './frames.ts'

/** Types below 10 control the connection. Types from 10 on are messages (message-types.ts). */
export const controlTypes = { hello: 0, refused: 1, ping: 2, pong: 3, introduction: 4, answer: 5 } as const

export const maxUint32 = 2 ** 32 - 1
export const maxUint48 = 2 ** 48 - 1

type Field = number | boolean | string | null | readonly number[]

const packr = new Packr({ useRecords: false })

export function packHeader(fields: readonly Field[]): Uint8Array {
  return packr.pack(fields)
}

/** The bytes must not change until the last field has been read. */
export function unpackHeader(header: Uint8Array): Fields {
  return new Fields(header)
}

/** Result for anything that is not a whole number of at least 0. */
const notWhole = -1

/** Reads fields in order. Throws a ProtocolError for anything unexpected. */
export class Fields {
  readonly type: number
  readonly #bytes: Buffer
  readonly #length: number
  #at = 0
  #taken = 0

  constructor(header: Uint8Array) {
    this.#bytes = Buffer.isBuffer(header) ? header : Buffer.from(header.buffer, header.byteOffset, header.byteLength)
    this.#length = this.#listLength()
    if (this.#length === notWhole) throw new ProtocolError('a header is not an array')
    this.type = this.#whole()
    this.#taken = 1
    if (this.type === notWhole) throw new ProtocolError('a header does not begin with a type')
  }

  /** Terms, indexes and sizes have 48 bits on disk. */
  integer(name: string, max = maxUint48): number {
    this.#taken++
    const value = this.#whole()
    if (value === notWhole || value > max) throw this.#unexpected(name)
    return value
  }

  integerOrNull(name: string): number | null {
    return this.#takeNull() ? null : this.integer(name)
  }

  boolean(name: string): boolean {
    this.#taken++
    const code = this.#bytes[this.#at++]
    if (code !== 0xc2 && code !== 0xc3) throw this.#unexpected(name)
    return code === 0xc3
  }

  text(name: string, maxLength: number): string {
    this.#taken++
    const size = this.#textSize()
    const end = this.#at + size
    // A UTF-16 code unit takes at most three bytes in UTF-8.
    if (size < 1 || size > 3 * maxLength || end > this.#bytes.length) throw this.#unexpected(name)
    const value = this.#bytes.toString('utf8', this.#at, end)
    if (value.length > maxLength) throw this.#unexpected(name)
    this.#at = end
    return value
  }

  textOrNull(name: string, maxLength: number): string | null {
    return this.#takeNull() ? null : this.text(name, maxLength)
  }

  integers(name: string, maxLength: number, max: number): readonly number[] {
    this.#taken++
    const length = this.#listLength()
    if (length === notWhole || length > maxLength) throw this.#unexpected(name)
    const values = new Array<number>(length)
    for (let i = 0; i < length; i++) {
      const value = this.#whole()
      if (value === notWhole || value > max) throw this.#unexpected(name)
      values[i] = value
    }
    return values
  }

  /** Whether fields follow. A later version may have appended them. */
  get hasMore(): boolean {
    return this.#taken < this.#length
  }

  get isBooleanNext(): boolean {
    return this.#bytes[this.#at] === 0xc2 || this.#bytes[this.#at] === 0xc3
  }

  end(): void {
    if (this.#taken !== this.#length)
      throw new ProtocolError(`a header of type ${this.type} has ${this.#length} fields instead of ${this.#taken}`)
    if (this.#at !== this.#bytes.length)
      throw new ProtocolError(`a header of type ${this.type} has bytes after its end`)
  }

  #takeNull(): boolean {
    if (this.#bytes[this.#at] !== 0xc0) return false
    this.#at++
    this.#taken++
    return true
  }

  /** A byte past the end of the header is undefined, and every comparison with it is false. */
  #whole(): number {
    const code = this.#bytes[this.#at++] as number
    if (code < 0x80) return code
    if (code === 0xcc) return this.#unsigned(1)
    if (code === 0xcd) return this.#unsigned(2)
    if (code === 0xce) return this.#unsigned(4)
    if (code !== 0xcb || this.#at + 8 > this.#bytes.length) return notWhole
    // The encoder writes whole numbers above 32 bits as floating point.
    const value = this.#bytes.readDoubleBE(this.#at)
    this.#at += 8
    return Number.isSafeInteger(value) && value > maxUint32 ? value : notWhole
  }

  #listLength(): number {
    const code = this.#bytes[this.#at++] as number
    if (code >= 0x90 && code <= 0x9f) return code & 0x0f
    return code === 0xdc ? this.#unsigned(2) : notWhole
  }

  #textSize(): number {
    const code = this.#bytes[this.#at++] as number
    if (code >= 0xa0 && code <= 0xbf) return code & 0x1f
    if (code === 0xd9) return this.#unsigned(1)
    return code === 0xda ? this.#unsigned(2) : notWhole
  }

  #unsigned(size: number): number {
    const bytes = this.#bytes
    const end = this.#at + size
    if (end > bytes.length) return notWhole
    let value = 0
    for (let at = this.#at; at < end; at++) value = value * 256 + (bytes[at] as number)
    this.#at = end
    return value
  }

  #unexpected(name: string): ProtocolError {
    return new ProtocolError(`a header of type ${this.type} has no valid ${name}`)
  }
}
