// Puts texts that databases refuse into the fields of the application's own commands. An unknown command would not
// reach the database.

import { createHash } from 'node:crypto'

/** As they are written in JSON. */
const oddTexts = {
  // PostgreSQL refuses it in text and in jsonb.
  '\\u0000': '\\u0000',
  'the first half of an emoji (\\ud83d)': '\\ud83d',
  'the second half of an emoji (\\ude00)': '\\ude00',
  // MySQL's utf8 has only three bytes per character.
  'an emoji': '\u{1f600}',
  'quotes, a backslash and a line break': String.raw`'\"\\\n`,
  // Too long for a varchar, and for an index of PostgreSQL even after compression.
  '10,000 characters': createHash('shake256', { outputLength: 5000 }).update('text').digest('hex'),
}

/** A string, with its colon if it is a key. Parsing the sample instead would round its large numbers. */
const jsonString = /"(?:[^"\\]|\\.)*"(\s*:)?/g

/** Changes one field at a time, because an application ignores a command whose type has changed too. */
export function* withOddTexts(sample: string): Iterable<{ readonly what: string; readonly template: string }> {
  for (const { 0: text, 1: colon, index } of sample.matchAll(jsonString)) {
    if (colon !== undefined) continue
    const end = index + text.length - 1
    for (const [name, odd] of Object.entries(oddTexts))
      yield { what: `a text with ${name}`, template: `${sample.slice(0, end)}${odd}${sample.slice(end)}` }
  }
}
