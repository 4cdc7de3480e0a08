// Turns the bytes of a snapshot's row into text and values, in linear time. A row's only limit is V8's longest string,
// as when the row was written. For example, 2,000 waits for 100 names of control characters make a row of 235 MB.

/** The most characters in a snapshot row: the length of V8's longest string. */
export const maxRowLength = 2 ** 29 - 24
/** The most bytes in a snapshot row. A UTF-16 character takes at most three bytes in UTF-8. */
export const maxRowBytes = 3 * maxRowLength
/**
 * The deepest nesting of JSON in a snapshot row. The API allows far less. Printing or hashing a value with several
 * thousand levels would overflow the stack.
 */
export const maxRowDepth = 1000

const pieceBytes = 16 * 1024 * 1024

/** Decodes a snapshot row from UTF-8. Returns null if the text is longer than V8's longest string. */
export function textOfRow(bytes: Buffer): string | null {
  if (bytes.length <= maxRowLength) return bytes.toString()
  // Decode in pieces, because `toString` refuses this many bytes even if the characters would fit into a string.
  let text = ''
  for (let start = 0, end = 0; start < bytes.length; start = end) {
    end = characterStart(bytes, start + pieceBytes)
    const piece = bytes.toString('utf8', start, end)
    if (text.length + piece.length > maxRowLength) return null
    text += piece
  }
  return text
}

/** Returns the offset at which the UTF-8 character at `within` begins. Continuation bytes have the form 10xxxxxx. */
function characterStart(bytes: Buffer, within: number): number {
  let at = within
  while (at > within - 3 && ((bytes[at] ?? 0) & 0xc0) === 0x80) at--
  return at
}

/**
 * Parses a snapshot row. Returns undefined if the text is not JSON, or nests too deep. Unlike `parseJson`, this
 * function neither copies nor scans the text first.
 */
export function parseRow(text: string): unknown {
  try {
    const value: unknown = JSON.parse(text)
    return text.length > 2 * maxRowDepth && isDeeperThan(maxRowDepth, value) ? undefined : value
  } catch {
    return undefined
  }
}

function isDeeperThan(levels: number, value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false
  if (levels === 0) return true
  for (const part of Array.isArray(value) ? value : Object.values(value))
    if (isDeeperThan(levels - 1, part)) return true
  return false
}
