// The user's state as JSON with tags, such as {"seats":{"$map":[["A1",{"since":{"$date":0}}]]}}. A key of the user that
// begins with $ gets a second one. What is read behaves like what was written, or else writing fails with the path.
// Equal states give equal texts on every release of Node, so the text also serves for digests.

import { flawOfProperties, flaws, maxDepth, type PathStep, pathText, StateError } from '../flaws.ts'
import { isObject, kindOf } from '../values.ts'
import { hole, Tape } from './tape.ts'

/** Writing this many characters takes about a millisecond. */
export const portionLength = 32 * 1024

/**
 * The text of the state at the time of this call, in portions. The state may change between them. Taking a portion
 * throws StateError, whose message begins with `cannot`. `seen` collects the objects of the state, and one that is in
 * it already fails.
 */
export function writeState(state: object, cannot: string, seen = new Set<object>()): Generator<string> {
  return writeTape(new Tape(state, 'text').finish(), cannot, seen)
}

export function* writeTape(tape: Tape, cannot: string, seen = new Set<object>()): Generator<string> {
  const writer = new Writer(tape, cannot, seen)
  try {
    yield* writer.writeAll()
  } catch (error) {
    if (writer.repeated === null) throw error
    const first = yield* firstPathOf(writer.repeated, tape)
    throw pathText(first) === pathText(writer.path) ? error : new StateError(cannot, first, flaws.sameAs(writer.path))
  }
}

/** It yields empty portions, so that its caller can pause. */
function* firstPathOf(object: object, tape: Tape): Generator<string, readonly PathStep[]> {
  const writer = new Writer(tape, '', new Set([object]))
  try {
    for (const _ of writer.writeAll()) yield ''
  } catch {
    // The writer has stopped at the object.
  }
  return writer.path
}

class Writer {
  readonly path: PathStep[] = []
  /** The object at `path`, if the writer has failed because it has met that object before. */
  repeated: object | null = null
  readonly #tape: Tape
  readonly #cannot: string
  readonly #seen: Set<object>
  #position = 0
  #text = ''

  constructor(tape: Tape, cannot: string, seen: Set<object>) {
    this.#tape = tape
    this.#cannot = cannot
    this.#seen = seen
  }

  *writeAll(): Generator<string> {
    yield* this.#write(this.#next<object>())
    yield this.#text
  }

  #next<Note = unknown>(): Note {
    return this.#tape.at(this.#position++) as Note
  }

  /** Only the checks look at the object itself. So a getter that a later command adds already fails this snapshot. */
  #write(value: object): Iterable<string> {
    if (this.#seen.size === this.#seen.add(value).size) {
      this.repeated = value
      this.#fail(flaws.elsewhere)
    }
    if (this.path.length > maxDepth) this.#fail(flaws.tooDeep)
    const kind = kindOf(value) ?? this.#fail(flaws.unfit(value))
    const flaw = flawOfProperties(value, kind)
    if (flaw !== null) this.#fail(flaw)
    if (kind === 'Object') return this.#fields('{', '}')
    if (kind === 'bare') return this.#fields('{"$bare":{', '}}')
    if (kind === 'Array') return this.#items('[', ']')
    if (kind === 'Set') return this.#items('{"$set":[', ']}')
    if (kind === 'Map') return this.#entries()
    if (kind === 'Date') this.#text += `{"$date":${JSON.stringify(this.#next<Date>().getTime())}}`
    else this.#text += `{"${kind === 'Buffer' ? '$buffer' : '$bytes'}":"${base64Of(this.#next<Uint8Array>())}"}`
    return []
  }

  *#fields(open: string, close: string): Generator<string> {
    let separator = ''
    this.#text += open
    for (const key of this.#next<readonly string[]>()) {
      this.#text += `${separator}${JSON.stringify(key.startsWith('$') ? `$${key}` : key)}:`
      separator = ','
      const value = this.#next()
      if (!this.#tryScalar(value)) yield* this.#child(key, value)
    }
    this.#text += close
  }

  *#items(open: string, close: string): Generator<string> {
    this.#text += open
    for (let at = 0, size = this.#next<number>(); at < size; at++) {
      const item = this.#next()
      if (item === hole) this.#fail(flaws.hole(at))
      if (at > 0) this.#text += ','
      if (!this.#tryScalar(item)) yield* this.#child(at, item)
    }
    this.#text += close
  }

  *#entries(): Generator<string> {
    this.#text += '{"$map":['
    for (let at = 0, size = this.#next<number>(); at < size; at++) {
      this.#text += at === 0 ? '[' : ',['
      const key = this.#next()
      if (!this.#tryScalar(key)) yield* this.#child('(a key)', key)
      this.#text += ','
      const value = this.#next()
      if (!this.#tryScalar(value)) yield* this.#child({ key }, value)
      this.#text += ']'
    }
    this.#text += ']}'
  }

  /** A generator for each number would be slow. False: the value needs `#child`, or the portion is full. */
  #tryScalar(value: unknown): boolean {
    const text = this.#text.length < portionLength ? scalarOf(value) : null
    if (text !== null) this.#text += text
    return text !== null
  }

  *#child(step: PathStep, value: unknown): Generator<string> {
    if (this.#text.length >= portionLength) {
      yield this.#text
      this.#text = ''
    }
    this.path.push(step)
    if (isObject(value)) yield* this.#write(value)
    else if (!this.#tryScalar(value)) this.#fail(flaws.unfit(value))
    this.path.pop()
  }

  #fail(flaw: string): never {
    throw new StateError(this.#cannot, this.path, flaw)
  }
}

/** Null for an object, a function or a symbol. */
function scalarOf(value: unknown): string | null {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return JSON.stringify(value)
  if (typeof value === 'bigint') return `{"$bigint":"${value}"}`
  if (value === undefined) return '{"$undefined":true}'
  if (typeof value !== 'number') return null
  if (Object.is(value, -0)) return '{"$number":"-0"}'
  return Number.isFinite(value) ? String(value) : `{"$number":"${value}"}`
}

function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64')
}
