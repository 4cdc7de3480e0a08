// JSON as bytes for the scanner, and as text for those parts that are cut out of it.

import { isAscii } from 'node:buffer'
import { stringEnd } from './scanner.ts'

export class JsonSource {
  readonly bytes: Buffer
  /** It is used only if it has one character for each byte. */
  readonly #text: string

  /** `text` is the same as `bytes`, which are UTF-8. */
  constructor(bytes: Buffer, text = isAscii(bytes) ? bytes.toString('latin1') : '') {
    this.bytes = bytes
    this.#text = text
  }

  /** Text between two positions in the bytes. In ASCII they are also positions in the text, which is faster to cut. */
  slice(start: number, end: number): string {
    return this.#text.length === this.bytes.length
      ? this.#text.slice(start, end)
      : this.bytes.toString('utf8', start, end)
  }

  /** Value of the valid string whose opening quote is at `start`. */
  stringAt(start: number, end = stringEnd(this.bytes, start)): string {
    const inner = this.slice(start + 1, end - 1)
    return inner.includes('\\') ? JSON.parse(`"${inner}"`) : inner
  }
}
