// Reads a large state from bytes, which lie outside the heap. Parsing the whole text at once would need several times
// the memory of the state. So this reader walks into the large containers itself, and parses runs of small items.

import { type Props, setField } from '../values.ts'
import { revive } from './state-reader.ts'

const [quote, backslash, comma, colon] = [0x22, 0x5c, 0x2c, 0x3a]
const [openList, closeList, openRecord, closeRecord] = [0x5b, 0x5d, 0x7b, 0x7d]

/** Throws if `writeState` has not written these bytes. */
export function readStateInPieces(bytes: Buffer, pieceBytes = 32 * 1024): object {
  return new PieceReader(bytes, pieceBytes).readAll()
}

class PieceReader {
  readonly #bytes: Buffer
  readonly #pieceBytes: number
  #at = 0

  constructor(bytes: Buffer, pieceBytes: number) {
    this.#bytes = bytes
    this.#pieceBytes = pieceBytes
  }

  readAll(): object {
    // The deepest object may hold a value such as undefined, whose tag takes one more level.
    const state = this.#value(-1)
    if (typeof state !== 'object' || state === null || this.#at !== this.#bytes.length) throw this.#damage()
    return state
  }

  #value(depth: number): unknown {
    if (this.#take('[')) return this.#list(depth)
    if (this.#take('{"$set":[')) return this.#before('}', new Set(this.#list(depth)))
    if (this.#take('{"$map":[')) return this.#before('}', this.#map(depth))
    if (this.#take('{"$bare":{')) return this.#before('}', Object.setPrototypeOf(this.#record(depth), null))
    const isTag = this.#isNext('{"$') && !this.#isNext('{"$$')
    if (!isTag && this.#take('{')) return this.#record(depth)
    return revive(JSON.parse(this.#textTo(this.#endOfItems(this.#bytes.length, 'one'))), depth)
  }

  #list(depth: number): unknown[] {
    const list: unknown[] = []
    for (const piece of this.#piecesBefore(']')) {
      if (piece === null) list.push(this.#value(depth + 1))
      else for (const item of JSON.parse(`[${piece}]`)) list.push(revive(item, depth + 1))
    }
    return list
  }

  #map(depth: number): Map<unknown, unknown> {
    const map = new Map<unknown, unknown>()
    for (const piece of this.#piecesBefore(']')) {
      if (piece === null) {
        this.#expect('[')
        map.set(this.#before(',', this.#value(depth + 1)), this.#before(']', this.#value(depth + 1)))
      } else
        for (const [key, item] of JSON.parse(`[${piece}]`)) map.set(revive(key, depth + 1), revive(item, depth + 1))
    }
    return map
  }

  #record(depth: number): Props {
    const record: Props = {}
    const set = (key: string, value: unknown) => setField(record, key.startsWith('$') ? key.slice(1) : key, value)
    for (const piece of this.#piecesBefore('}')) {
      if (piece === null) set(this.#before(':', String(this.#value(depth))), this.#value(depth + 1))
      else for (const [key, field] of Object.entries(JSON.parse(`{${piece}}`))) set(key, revive(field, depth + 1))
    }
    return record
  }

  /** Yields the texts of whole items. Null: the next item is larger than a piece, and the caller must read it. */
  *#piecesBefore(close: string): Generator<string | null> {
    if (this.#take(close)) return
    do {
      const end = this.#endOfItems(Math.min(this.#at + this.#pieceBytes, this.#bytes.length), 'many')
      yield end === this.#at ? null : this.#textTo(end)
    } while (this.#take(','))
    this.#expect(close)
  }

  /** The end of the next value, or of the last item that ends before the limit. The current place if there is none. */
  #endOfItems(limit: number, count: 'one' | 'many'): number {
    const bytes = this.#bytes
    let end = this.#at
    for (let at = end, level = 0; at < limit; at++) {
      const byte = bytes[at]
      if (byte === quote) {
        for (at++; at < limit && bytes[at] !== quote; at++) if (bytes[at] === backslash) at++
      } else if (byte === openList || byte === openRecord) level++
      else if (byte === closeList || byte === closeRecord) {
        if (--level < 0) return at
      } else if (level === 0 && count === 'one' && (byte === comma || byte === colon)) return at
      else if (level === 0 && byte === comma) end = at
    }
    return count === 'one' ? limit : end
  }

  #textTo(end: number): string {
    const text = this.#bytes.toString('utf8', this.#at, end)
    this.#at = end
    return text
  }

  #isNext(text: string): boolean {
    return this.#bytes.toString('latin1', this.#at, this.#at + text.length) === text
  }

  #take(text: string): boolean {
    const isNext = this.#isNext(text)
    if (isNext) this.#at += text.length
    return isNext
  }

  #expect(text: string): void {
    if (!this.#take(text)) throw this.#damage()
  }

  /** Returns a value that was just read, and takes the text that must follow it. */
  #before<Value>(text: string, value: Value): Value {
    this.#expect(text)
    return value
  }

  #damage(): TypeError {
    return new TypeError(`Cannot restore the snapshot: its state is damaged at byte ${this.#at}.`)
  }
}
