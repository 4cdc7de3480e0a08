// Text for a terminal.

/** Pads every column but the last one to its widest cell. */
export function columns(rows: readonly (readonly string[])[]): string[] {
  const widths: number[] = []
  for (const row of rows) for (const [at, cell] of row.entries()) widths[at] = Math.max(widths[at] ?? 0, cell.length)
  return rows.map((row) =>
    row.map((cell, column) => (column === row.length - 1 ? cell : cell.padEnd(widths[column] ?? 0))).join('  '),
  )
}

/**
 * Replaces control characters, except line breaks. Otherwise, text from the network could control the terminal.
 * Characters that change the direction of text get the escapes of JSON, so a printed value keeps its meaning.
 */
export function printable(text: string): string {
  return text.replace(/[^\P{Cc}\n]/gu, '\u{fffd}').replace(/\p{Bidi_Control}/gu, escaped)
}

/**
 * Escapes control characters, so that a user's text cannot imitate another row of a table. A text beyond `maxLength`
 * loses its middle.
 */
export function oneLine(text: string, maxLength = Number.POSITIVE_INFINITY): string {
  const short = text.length > maxLength ? `${text.slice(0, maxLength / 2)}…${text.slice(-maxLength / 2)}` : text
  return short.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (character) =>
    character < ' ' ? JSON.stringify(character).slice(1, -1) : escaped(character),
  )
}

/**
 * Returns the same JSON value on one line, without control characters. Valid JSON may hold them: U+007F and above in
 * strings, and tabs and line ends between tokens.
 */
export function printableJson(json: string): string {
  return json.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (character) => (character < ' ' ? ' ' : escaped(character)))
}

/** Returns the character as a JSON escape of the form \uXXXX. */
function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
