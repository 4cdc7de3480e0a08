// Turns the bytes of a snapshot's row into text and values, in linear time. Only the engine bounds a row, as it did
// when the row was written. For example, 2,000 waits for 100 names of control characters make a row of 235 MB.

/** The characters of V8's longest string. */
export const maxRowLength = 2 ** 29 - 24
/** A character takes at most three bytes. */
export const maxRowBytes = 3 * maxRowLength
/** Printing or digesting a value of several thousand levels overflows the stack. The API takes far fewer than this. */
export const maxRowDepth = 1000

const pieceBytes = 16 * 1024 * 1024

/** Null when no string can hold the text. */
export function textOfRow(bytes: Buffer): string | null {
  if (bytes.length <= maxRowLength) return bytes.toString()
  // `toString` refuses so many bytes, even if they are fewer characters.
  let text = ''
  for (let start = 0, end = 0; start < bytes.length; start = end) {
    end = characterStart(bytes, start + pieceBytes)
    const piece = bytes.toString('utf8', start, end)
    if (text.length + piece.length > maxRowLength) return null
    text += piece
  }
  return text
}

/** UTF-8 begins a character with one byte, and continues it with up to three bytes of the form 10xxxxxx. */
function characterStart(bytes: Buffer, within: number): number {
  let at = within
  while (at > within - 3 && ((bytes[at] ?? 0) & 0xc0) === 0x80) at--
  return at
}

/** Undefined when the text is not JSON, or nests too deep. Unlike `parseJson`, it neither copies nor scans the text. */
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
