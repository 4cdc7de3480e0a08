// Parses a JSON request that contains the user's values. Those values stay text, because parsing would round numbers.

import { isUtf8 } from 'node:buffer'
import type { Static, TObject } from 'typebox'
import { validatorOf } from '../../base/schema.ts'
import { depthProblem, jsonProblem, maxJsonDepth } from '../../json/json.ts'
import { spaceEnd, stringEnd, valueEnd } from '../../json/scanner.ts'
import { JsonSource } from '../../json/source.ts'
import { type ProblemDetails, Refusal } from '../http/problem.ts'

/**
 * Returns the parsed body, in which each field with one of these names holds a number: the position of its JSON text in
 * `texts`. Throws Refusal, with `what` as the subject.
 */
export function parseExact(
  body: Buffer,
  what: string,
  names: readonly string[] | 'all',
): { readonly parsed: unknown; readonly texts: readonly string[] } {
  if (!isUtf8(body)) throw new Refusal('invalid-command', `${what} is not valid UTF-8, so it is not JSON.`)
  const { outline, texts, tooDeep } = takeTexts(new JsonSource(body), names)
  let parsed: unknown
  try {
    parsed = JSON.parse(outline)
  } catch {
    throw new Refusal('invalid-command', `${what} ${jsonProblem(body) ?? 'is not valid JSON'}.`)
  }
  const problem = (outline.length > 2 * maxJsonDepth ? depthProblem(Buffer.from(outline)) : null) ?? tooDeep
  if (problem !== null) throw new Refusal('invalid-command', `${what} has a value that ${problem}.`)
  return { parsed, texts }
}

/** Replaces the line breaks in JSON with spaces. That is safe, because valid JSON has them only between tokens. */
export function onOneLine(json: string): string {
  return (json.includes('\n') || json.includes('\r') ? json.replace(/\r\n?|\n/g, ' ') : json).trim()
}

const [quote, comma, colon, closeBrace] = Buffer.from('",:}')

/**
 * Moves the values of the named fields into `texts`, and returns the rest as `outline`, with their indexes in their
 * place. An invalid value and all that follows stay in the outline, so a valid outline means a valid body. `tooDeep`
 * describes the first value that nests too deep.
 */
function takeTexts(source: JsonSource, names: readonly string[] | 'all') {
  const { bytes } = source
  const texts: string[] = []
  let tooDeep: string | null = null
  let outline = ''
  let copied = 0
  for (let at = 0; at < bytes.length && names.length > 0; at++) {
    if (bytes[at] !== quote) continue
    const nameStart = at
    const nameEnd = stringEnd(bytes, at)
    if (nameEnd < 0) break
    at = spaceEnd(bytes, nameEnd)
    if (bytes[at] !== colon || (names !== 'all' && !names.includes(source.stringAt(nameStart, nameEnd)))) continue
    const start = at + 1
    let end = valueEnd(bytes, start, maxJsonDepth)
    if (end < 0) {
      tooDeep ??= depthProblem(bytes.subarray(start))
      end = valueEnd(bytes, start, Number.POSITIVE_INFINITY)
    }
    if (end < 0) break
    at = spaceEnd(bytes, end)
    // Stop unless a comma or a brace follows the value. A digit, for example, would merge with the number that replaces
    // the value, and make invalid JSON valid.
    if (bytes[at] !== comma && bytes[at] !== closeBrace) break
    outline += source.slice(copied, start) + texts.length
    texts.push(onOneLine(source.slice(start, end)))
    copied = at
  }
  return { outline: outline + source.slice(copied, bytes.length), texts, tooDeep }
}

/**
 * Returns the value if it fits the schema. Otherwise throws a Refusal that names the field, with `what` as the subject.
 */
export function checked<Schema extends TObject>(schema: Schema, value: unknown, what: string): Static<Schema> {
  if (validatorOf(schema).Check(value)) return value as Static<Schema>
  const { words, ...more } = describeSchemaMismatch(schema, value)
  throw new Refusal('invalid-command', `${what} ${words}.`, more)
}

interface Mistake extends Pick<ProblemDetails, 'reason' | 'field'> {
  readonly words: string
}

/** Returns what is wrong with a value that does not fit the schema, naming the first wrong or missing field. */
function describeSchemaMismatch({ properties, required }: TObject, value: unknown): Mistake {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return { words: 'is not a JSON object' }
  for (const [name, field] of Object.entries(value)) {
    const schema = Object.hasOwn(properties, name) ? properties[name] : undefined
    if (schema === undefined) {
      const words = `has the unknown field ${quoted(name)}: it takes ${Object.keys(properties).join(', ')}`
      return { words, reason: 'unknown-field', field: name.slice(0, maxQuotedLength) }
    }
    if (validatorOf(schema).Check(field)) continue
    // Shorten a list that is far too long, because the slow search for errors would visit every item.
    const start = Array.isArray(field) && 'maxItems' in schema ? field.slice(0, Number(schema.maxItems) + 1) : field
    const [{ keyword = '', instancePath = '', message = '', params = {} } = {}] = validatorOf(schema).Errors(start)
    const rule = 'allowedValues' in params ? `must be one of ${JSON.stringify(params.allowedValues)}` : message
    const example = 'examples' in schema ? `, such as ${JSON.stringify((schema.examples as unknown[])[0])}` : ''
    const path = name + instancePath.slice(0, 60)
    // The validator reports an unknown field of a nested object with the keyword `boolean`, as its schema is `false`.
    const reason = keyword === 'boolean' ? 'unknown-field' : 'wrong-value'
    return { words: `has a wrong \`${path}\`: it ${rule}${example}`, reason, field: path }
  }
  return { words: `lacks the field \`${required?.find((name) => !(name in value))}\`` }
}

const maxQuotedLength = 100

/** Quotes a text from the user for an error message. */
export function quoted(text: string): string {
  return JSON.stringify(text.length > maxQuotedLength ? `${text.slice(0, maxQuotedLength)}…` : text)
}
