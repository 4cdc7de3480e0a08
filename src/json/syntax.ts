// Recognises JSON (RFC 8259) in bytes. Unlike JSON.parse, it creates no string and no value, so it is several times
// faster. Each `…End` function returns the position after what it has read, or `invalid`.

const invalid = -1
const [quote, plus, comma, minus, dot, zero, nine, colon] = [0x22, 0x2b, 0x2c, 0x2d, 0x2e, 0x30, 0x39, 0x3a]
const [openBracket, backslash, closeBracket, openBrace, closeBrace] = [0x5b, 0x5c, 0x5d, 0x7b, 0x7d]
const [space, tab, lineFeed, carriageReturn] = [0x20, 0x09, 0x0a, 0x0d]
const [lowerE, upperE, lowerU] = [0x65, 0x45, 0x75]
const words = ['true', 'false', 'null']

/** Whether the bytes are one JSON text of at most so many levels. It does not check that they are UTF-8. */
export function isJson(bytes: Uint8Array, maxDepth: number): boolean {
  return valueEnd(bytes, 0, maxDepth) === bytes.length
}

/** Whether the bytes begin with two JSON texts, as a file with one on each line does. */
export function hasSeveralValues(bytes: Uint8Array, maxDepth: number): boolean {
  const end = valueEnd(bytes, 0, maxDepth)
  return end !== invalid && valueEnd(bytes, end, maxDepth) !== invalid
}

/** Reads the white space around the value, too. */
function valueEnd(bytes: Uint8Array, start: number, levels: number): number {
  const at = spaceEnd(bytes, start)
  const first = byteAt(bytes, at)
  let end: number
  if (first === quote) end = stringEnd(bytes, at)
  else if (first === openBrace) end = listEnd(bytes, at, closeBrace, levels)
  else if (first === openBracket) end = listEnd(bytes, at, closeBracket, levels)
  else if (first === minus || isDigit(first)) end = numberEnd(bytes, at)
  else end = wordEnd(bytes, at)
  return end === invalid ? invalid : spaceEnd(bytes, end)
}

/** An object or an array. */
function listEnd(bytes: Uint8Array, start: number, close: number, levels: number): number {
  if (levels === 0) return invalid
  let at = spaceEnd(bytes, start + 1)
  if (byteAt(bytes, at) === close) return at + 1
  for (; ; at++) {
    if (close === closeBrace) at = nameEnd(bytes, at)
    if (at !== invalid) at = valueEnd(bytes, at, levels - 1)
    if (at === invalid) return invalid
    if (byteAt(bytes, at) !== comma) return byteAt(bytes, at) === close ? at + 1 : invalid
  }
}

/** Reads the colon after the name, too. */
function nameEnd(bytes: Uint8Array, start: number): number {
  const at = spaceEnd(bytes, start)
  const end = byteAt(bytes, at) === quote ? stringEnd(bytes, at) : invalid
  if (end === invalid) return invalid
  const next = spaceEnd(bytes, end)
  return byteAt(bytes, next) === colon ? next + 1 : invalid
}

function stringEnd(bytes: Uint8Array, start: number): number {
  const { length } = bytes
  for (let at = start + 1; at < length; at++) {
    const byte = bytes[at] as number
    if (byte > backslash) continue
    if (byte === quote) return at + 1
    if (byte < space) return invalid
    if (byte !== backslash) continue
    const escaped = byteAt(bytes, ++at)
    if (escaped !== lowerU && !isAmong('"\\/bfnrt', escaped)) return invalid
    for (let digits = escaped === lowerU ? 4 : 0; digits > 0; digits--) {
      if (!isAmong('0123456789abcdefABCDEF', byteAt(bytes, ++at))) return invalid
    }
  }
  return invalid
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
  for (const word of words) {
    let length = 0
    while (length < word.length && byteAt(bytes, start + length) === word.charCodeAt(length)) length++
    if (length === word.length) return start + length
  }
  return invalid
}

function spaceEnd(bytes: Uint8Array, start: number): number {
  for (let at = start; ; at++) {
    const byte = byteAt(bytes, at)
    if (byte !== space && byte !== lineFeed && byte !== carriageReturn && byte !== tab) return at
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
