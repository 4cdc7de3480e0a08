// Checks JSON from outside, which also has a limit on nesting: commands, answers of the application, results of other
// nodes, files. Printing a value that nests too deep overflows the stack. A parser in another language may refuse it,
// and would block delivery permanently.

import { jsonMistake } from './json/mistake.ts'
import { isJson } from './json/syntax.ts'

/**
 * Levels of arrays and objects that a command or a value may have. The parser of PHP stops at 512 by default and that
 * of Python near 1,000, and a delivery wraps each command in 3 levels.
 */
export const maxJsonDepth = 500

/** An application may answer with a command that it received, wrapped in levels of its own. */
export const maxAnswerDepth = maxJsonDepth + 100

const quote = 0x22
const backslash = 0x5c
const openBracket = 0x5b
const closeBracket = 0x5d
const openBrace = 0x7b
const closeBrace = 0x7d

/**
 * Largest text in which a mistake is searched. In a text of 16 MiB, the search takes seconds, and a leader would lose
 * its followers meanwhile.
 */
const maxSearchedBytes = 1024 * 1024

/**
 * Says what is wrong with this text, and where unless it is very long, as the end of a sentence. Null: the text is
 * valid.
 */
export function jsonProblem(text: Uint8Array, maxDepth = maxJsonDepth): string | null {
  if (isJson(text, maxDepth)) return null
  const json = (Buffer.isBuffer(text) ? text : Buffer.from(text.buffer, text.byteOffset, text.length)).toString()
  try {
    JSON.parse(json)
  } catch {
    return text.length > maxSearchedBytes ? 'is not valid JSON' : `is not valid JSON ${jsonMistake(json)}`
  }
  return depthProblem(text, maxDepth)
}

/** As `jsonProblem`, for text that is known to be JSON. */
export function depthProblem(json: Uint8Array, maxDepth = maxJsonDepth): string | null {
  // Each level has two brackets.
  if (json.length <= 2 * maxDepth) return null
  let depth = 0
  let isString = false
  for (let i = 0; i < json.length; i++) {
    const byte = json[i]
    if (isString) {
      if (byte === backslash) i++
      else if (byte === quote) isString = false
    } else if (byte === quote) isString = true
    else if (byte === openBracket || byte === openBrace) {
      if (++depth <= maxDepth) continue
      return `nests arrays and objects more than ${maxDepth} levels deep, from byte ${i} on: flatten it, or send the inner levels as a string`
    } else if (byte === closeBracket || byte === closeBrace) depth--
  }
  return null
}

/** The fields of a parsed value, none of which is checked yet. Without any when the value is not an object. */
export function fieldsOf<T>(value: unknown): { readonly [Name in keyof T]?: unknown } {
  return typeof value === 'object' && value !== null ? value : {}
}

/** Whether a parsed value can be an index, a term or a time: a whole number of at least 0. */
export function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

/** Whether the text has no unpaired surrogate. Node has this method since version 20, but ES2023 lacks its type. */
export function isWellFormed(text: string): boolean {
  return (text as string & { isWellFormed(): boolean }).isWellFormed()
}

/** Undefined when the text is not JSON, or nests too deep. */
export function parseJson(text: string, maxDepth = maxJsonDepth): unknown {
  try {
    const value: unknown = JSON.parse(text)
    return text.length > 2 * maxDepth && depthProblem(Buffer.from(text), maxDepth) !== null ? undefined : value
  } catch {
    return undefined
  }
}

/** Like JSON.stringify, and several times faster for the usual ids and names. */
export function stringJson(text: string): string {
  return /^[\w ./:@-]*$/.test(text) ? `"${text}"` : JSON.stringify(text)
}

let lastMillions = { count: 0, text: '' }

/** The digits of an index. The engine prints such a large number slowly, so the digits of its millions are kept. */
export function indexText(index: number): string {
  const count = Math.floor(index / 1e6)
  if (count === 0) return String(index)
  if (count !== lastMillions.count) lastMillions = { count, text: String(count) }
  return lastMillions.text + String((index - count * 1e6) | 0).padStart(6, '0')
}
