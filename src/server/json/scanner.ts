// The one scanner of JSON (RFC 8259) in the sidecar. It reads bytes. Unlike JSON.parse, it creates no string and no
// value, so it is several times faster, and numbers keep their digits. It does not check that the bytes are UTF-8.
//
// Each `…End` function returns the position after what it has read. A negative result is a stop, which `stopOf`
// explains. A stop is a number so that valid text costs no object.

// Each has its own declaration, so that the build puts its number into the loops.
const quote = 0x22
const plus = 0x2b
const comma = 0x2c
const minus = 0x2d
const dot = 0x2e
const zero = 0x30
const nine = 0x39
const colon = 0x3a
const openBracket = 0x5b
const backslash = 0x5c
const closeBracket = 0x5d
const openBrace = 0x7b
const closeBrace = 0x7d
const space = 0x20
const tab = 0x09
const lineFeed = 0x0a
const carriageReturn = 0x0d
const lowerE = 0x65
const upperE = 0x45
const lowerU = 0x75
const lowerF = 0x66
const lowerT = 0x74
/** The parts of a scalar return this instead of a stop, because a wrong scalar is reported at its start. */
const invalid = -1

const expectations = [
  'a value',
  'a name in double quotes',
  'a colon',
  'a comma or the end of the list',
  'the end of the string',
  'nothing more',
  'fewer levels',
] as const

/** The first byte that the scanner cannot accept, and what it expected there. */
export interface ScanStop {
  readonly at: number
  readonly expected: (typeof expectations)[number]
}

function stop(at: number, expected: ScanStop['expected']): number {
  return -1 - (at * expectations.length + expectations.indexOf(expected))
}

/** Null when `end` is a position. */
export function stopOf(end: number): ScanStop | null {
  if (end >= 0) return null
  const code = -1 - end
  const expected = expectations[code % expectations.length] as ScanStop['expected']
  return { at: Math.floor(code / expectations.length), expected }
}

/** Whether the bytes are one JSON text of at most so many levels. */
export function isJson(bytes: Uint8Array, maxDepth: number): boolean {
  return textEnd(bytes, maxDepth) >= 0
}

/** Whether the bytes begin with two JSON texts, as a file with one on each line does. */
export function hasSeveralValues(bytes: Uint8Array, maxDepth: number): boolean {
  const end = valueEnd(bytes, 0, maxDepth)
  return end >= 0 && valueEnd(bytes, end, maxDepth) >= 0
}

/** Reads all bytes as one JSON text. */
export function textEnd(bytes: Uint8Array, maxDepth: number): number {
  const end = valueEnd(bytes, 0, maxDepth)
  if (end < 0) return end
  const next = spaceEnd(bytes, end)
  return next === bytes.length ? next : stop(next, 'nothing more')
}

/** Reads the white space before the value, too. It does not call itself, so `maxDepth` may be infinite. */
export function valueEnd(bytes: Uint8Array, start: number, maxDepth: number): number {
  /** The bracket that closes the innermost open list, and those of the lists around it. */
  let close = 0
  let outer: number[] | undefined
  let depth = 0
  for (let at = start; ;) {
    if (close === closeBrace) at = nameEnd(bytes, at)
    if (at < 0) return at
    if (byteAt(bytes, at) <= space) at = spaceEnd(bytes, at)
    const first = byteAt(bytes, at)
    if (first === openBrace || first === openBracket) {
      if (depth === maxDepth) return stop(at, 'fewer levels')
      if (depth++ > 0) {
        outer ??= []
        outer.push(close)
      }
      close = first === openBrace ? closeBrace : closeBracket
      at = spaceEnd(bytes, at + 1)
      if (byteAt(bytes, at) !== close) continue
    } else {
      at = first === quote ? stringEnd(bytes, at) : scalarEnd(bytes, at)
      if (at < 0 || depth === 0) return at
      if (byteAt(bytes, at) <= space) at = spaceEnd(bytes, at)
    }
    while (byteAt(bytes, at) === close) {
      if (--depth === 0) return at + 1
      close = outer?.pop() as number
      at = spaceEnd(bytes, at + 1)
    }
    if (byteAt(bytes, at++) !== comma) return stop(at - 1, 'a comma or the end of the list')
  }
}

/**
 * Reads the object or the array that begins at `start`, and lets `read` read each of its values. That function gets the
 * start of the value and of its name, if it has one, and returns the end of the value.
 */
export function listEnd(bytes: Uint8Array, start: number, read: (start: number, nameStart: number) => number): number {
  const close = byteAt(bytes, start) === openBrace ? closeBrace : closeBracket
  let at = spaceEnd(bytes, start + 1)
  if (byteAt(bytes, at) === close) return at + 1
  for (; ; at = spaceEnd(bytes, at + 1)) {
    const value = close === closeBrace ? nameEnd(bytes, at) : at
    const end = value < 0 ? value : read(spaceEnd(bytes, value), at)
    if (end < 0) return end
    at = spaceEnd(bytes, end)
    if (byteAt(bytes, at) === close) return at + 1
    if (byteAt(bytes, at) !== comma) return stop(at, 'a comma or the end of the list')
  }
}

/** Reads the colon after the name, too. */
function nameEnd(bytes: Uint8Array, start: number): number {
  const at = byteAt(bytes, start) === quote ? start : spaceEnd(bytes, start)
  const end = byteAt(bytes, at) === quote ? stringEnd(bytes, at) : stop(at, 'a name in double quotes')
  if (end < 0) return end
  if (byteAt(bytes, end) === colon) return end + 1
  const next = spaceEnd(bytes, end)
  return byteAt(bytes, next) === colon ? next + 1 : stop(next, 'a colon')
}

/** `start` is the position of the opening quote. */
export function stringEnd(bytes: Uint8Array, start: number): number {
  const { length } = bytes
  for (let at = start + 1; at < length; at++) {
    const byte = bytes[at] as number
    if (byte > quote && byte !== backslash) continue
    if (byte === quote) return at + 1
    if (byte >= space && byte !== backslash) continue
    if (byte < space || !isEscape(bytes, at)) return stop(at, 'the end of the string')
    at++
  }
  return stop(length, 'the end of the string')
}

function isEscape(bytes: Uint8Array, start: number): boolean {
  const escaped = byteAt(bytes, start + 1)
  if (escaped !== lowerU) return escaped === quote || isAmong('\\/bfnrt', escaped)
  for (let at = start + 2; at < start + 6; at++) if (!isAmong('0123456789abcdefABCDEF', byteAt(bytes, at))) return false
  return true
}

/** A number, `true`, `false` or `null`. */
function scalarEnd(bytes: Uint8Array, start: number): number {
  const first = byteAt(bytes, start)
  const end = first === minus || isDigit(first) ? numberEnd(bytes, start) : wordEnd(bytes, start)
  return end < 0 ? stop(start, 'a value') : end
}

function numberEnd(bytes: Uint8Array, start: number): number {
  let at = byteAt(bytes, start) === minus ? start + 1 : start
  at = byteAt(bytes, at) === zero ? at + 1 : digitsEnd(bytes, at)
  if (at !== invalid && byteAt(bytes, at) === dot) at = digitsEnd(bytes, at + 1)
  if (at === invalid || (byteAt(bytes, at) !== lowerE && byteAt(bytes, at) !== upperE)) return at
  const sign = byteAt(bytes, at + 1)
  return digitsEnd(bytes, sign === plus || sign === minus ? at + 2 : at + 1)
}

/** At least one digit. */
function digitsEnd(bytes: Uint8Array, start: number): number {
  let at = start
  while (isDigit(byteAt(bytes, at))) at++
  return at === start ? invalid : at
}

function wordEnd(bytes: Uint8Array, start: number): number {
  const first = byteAt(bytes, start)
  const word = first === lowerT ? 'true' : first === lowerF ? 'false' : 'null'
  for (let at = 0; at < word.length; at++) if (byteAt(bytes, start + at) !== word.charCodeAt(at)) return invalid
  return start + word.length
}

export function spaceEnd(bytes: Uint8Array, start: number): number {
  for (let at = start; ; at++) {
    const byte = byteAt(bytes, at)
    if (byte > space || (byte !== space && byte !== lineFeed && byte !== carriageReturn && byte !== tab)) return at
  }
}

function isDigit(byte: number): boolean {
  return byte >= zero && byte <= nine
}

function isAmong(characters: string, byte: number): boolean {
  return characters.includes(String.fromCharCode(byte))
}

/** Past the end, it is 0, which JSON allows nowhere. */
function byteAt(bytes: Uint8Array, at: number): number {
  return at < bytes.length ? (bytes[at] as number) : 0
}
