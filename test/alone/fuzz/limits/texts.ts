// Texts and values of an exact size, from characters that take different room in memory, in UTF-8 and in JSON.

/** JSON escapes the second to two characters, and the third to six. */
export const characters = ['x', '"', '\u0001', 'é', '漢', '😀'] as const

/** `length` counts UTF-16 units, as the limits in characters do. */
export function textOfLength(character: string, length: number, start = ''): string {
  return (start + character.repeat(Math.floor((length - start.length) / character.length))).padEnd(length, 'x')
}

export function textOfBytes(character: string, sizeBytes: number): string {
  const each = Buffer.byteLength(character)
  return character.repeat(Math.floor(sizeBytes / each)) + 'x'.repeat(sizeBytes % each)
}

/** A text that takes this many bytes between the quotes of its JSON. */
export function textOfJsonBytes(character: string, sizeBytes: number): string {
  const each = jsonBytesOf(character) - 2
  return character.repeat(Math.floor(sizeBytes / each)) + 'x'.repeat(sizeBytes % each)
}

export function jsonBytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value))
}

export function nested(levels: number): unknown {
  return JSON.parse('['.repeat(levels) + ']'.repeat(levels))
}

export function times<Item>(count: number, itemAt: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => itemAt(at))
}

/** A short form of a value, for the report of a failure. */
export function brief(value: unknown, depth = 0): string {
  if (typeof value === 'string' && value.length > 40) return `${JSON.stringify(value.slice(0, 10))}…(${value.length})`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value) ?? ''
  if (depth > 5) return '…'
  const isList = Array.isArray(value)
  const all = Object.entries(value).filter(([, item]) => item !== undefined)
  const show = ([name, item]: [string, unknown]) => (isList ? '' : `${brief(name)}:`) + brief(item, depth + 1)
  const isLong = all.length > (isList ? 4 : 7)
  const shown = isLong ? [...all.slice(0, 1).map(show), `…(${all.length})`, ...all.slice(-1).map(show)] : all.map(show)
  return isList ? `[${shown.join()}]` : `{${shown.join()}}`
}
