// Reads a request whose JSON holds values of the user. They stay text, because a parser would round their numbers.

import { isUtf8 } from 'node:buffer'
import type { Static, TObject } from 'typebox'
import { depthProblem, jsonProblem, maxJsonDepth } from '../../json.ts'
import { validatorOf } from '../../schema.ts'
import { Refusal } from '../http/problem.ts'

/**
 * Returns the parsed body, in which each field with one of these names holds a number: the position of its JSON text in
 * `texts`. Throws Refusal, with `what` as the subject.
 */
export function parseExact(
  body: Buffer,
  what: string,
  names: readonly string[],
): { readonly parsed: unknown; readonly texts: readonly string[] } {
  if (!isUtf8(body)) throw new Refusal('invalid-command', `${what} is not valid UTF-8, so it is not JSON.`)
  const { outline, texts } = takeTexts(body.toString(), names)
  let parsed: unknown
  try {
    parsed = JSON.parse(outline)
    for (const text of texts) JSON.parse(text)
  } catch {
    throw new Refusal('invalid-command', `${what} ${jsonProblem(body) ?? 'is not valid JSON'}.`)
  }
  for (const text of [outline, ...texts]) {
    const problem = text.length > 2 * maxJsonDepth ? depthProblem(Buffer.from(text)) : null
    if (problem !== null) throw new Refusal('invalid-command', `${what} has a value that ${problem}.`)
  }
  return { parsed, texts: texts.map(onOneLine) }
}

/** Valid JSON has line breaks only between tokens, where a space means the same. */
export function onOneLine(json: string): string {
  return (json.includes('\n') || json.includes('\r') ? json.replace(/\r\n?|\n/g, ' ') : json).trim()
}

const [quote, comma, colon, backslash, openBracket, closeBracket, openBrace, closeBrace] = Buffer.from('",:\\[]{}')

/** The text need not be valid. It is valid if the outline and all texts are. */
function takeTexts(json: string, names: readonly string[]) {
  const texts: string[] = []
  let outline = ''
  let copied = 0
  let name = ''
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at)
    if (code === quote) {
      const start = at + 1
      at = endOfString(json, at)
      name = json.slice(start, at)
    } else if (code === colon) {
      if (names.includes(name.includes('\\') ? unescaped(name) : name)) {
        outline += json.slice(copied, at + 1) + texts.length
        copied = endOfValue(json, at + 1)
        texts.push(json.slice(at + 1, copied))
        at = copied
      }
      name = ''
    }
  }
  return { outline: outline + json.slice(copied), texts }
}

function unescaped(name: string): string {
  return name.replace(/\\u([0-9a-f]{4})/gi, (_, digits) => String.fromCharCode(Number.parseInt(digits, 16)))
}

function endOfString(json: string, start: number): number {
  for (let end = json.indexOf('"', start + 1); end !== -1; end = json.indexOf('"', end + 1)) {
    let first = end
    while (json.charCodeAt(first - 1) === backslash) first--
    if ((end - first) % 2 === 0) return end
  }
  return json.length
}

/** Position of the comma or the brace after the value. */
function endOfValue(json: string, start: number): number {
  let depth = 0
  for (let at = start; at < json.length; at++) {
    const code = json.charCodeAt(at)
    if (code === quote) at = endOfString(json, at)
    else if (code === openBracket || code === openBrace) depth++
    else if (code === closeBracket || code === closeBrace ? depth-- === 0 : code === comma && depth === 0) return at
  }
  return json.length
}

/**
 * Returns the value if it fits the schema. Otherwise throws a Refusal that names the field, with `what` as the subject.
 */
export function checked<Schema extends TObject>(schema: Schema, value: unknown, what: string): Static<Schema> {
  if (validatorOf(schema).Check(value)) return value as Static<Schema>
  throw new Refusal('invalid-command', `${what} ${mistakeOf(schema, value)}.`)
}

function mistakeOf({ properties, required }: TObject, value: unknown): string {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return 'is not a JSON object'
  for (const [name, field] of Object.entries(value)) {
    const schema = Object.hasOwn(properties, name) ? properties[name] : undefined
    if (schema === undefined)
      return `has the unknown field ${quoted(name)}: it takes ${Object.keys(properties).join(', ')}`
    if (validatorOf(schema).Check(field)) continue
    const [{ instancePath = '', message = '', params = {} } = {}] = validatorOf(schema).Errors(field)
    const rule = 'allowedValues' in params ? `must be one of ${JSON.stringify(params.allowedValues)}` : message
    const example = 'examples' in schema ? `, such as ${JSON.stringify((schema.examples as unknown[])[0])}` : ''
    return `has a wrong \`${name}${instancePath.slice(0, 60)}\`: it ${rule}${example}`
  }
  return `lacks the field \`${required?.find((name) => !(name in value))}\``
}

/** A text of the user, for a message. */
export function quoted(text: string): string {
  return JSON.stringify(text.length > 100 ? `${text.slice(0, 100)}…` : text)
}
