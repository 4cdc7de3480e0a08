// Checks JSON from outside, which also has a limit on nesting: commands, answers of the application, results of other
// nodes, files. Printing a value that nests too deep overflows the stack. A parser in another language may refuse it,
// and would block delivery permanently.

import { jsonMistake } from './mistake.ts'
import { isJson, stopOf, valueEnd } from './scanner.ts'

/**
 * Levels of arrays and objects that a command or a value may have. The parser of PHP stops at 512 by default and that
 * of Python near 1,000, and a delivery wraps each command in 3 levels.
 */
export const maxJsonDepth = 500

/** An application may answer with a command that it received, wrapped in levels of its own. */
export const maxAnswerDepth = maxJsonDepth + 100

/** Largest text in which a mistake is described. Counting the lines of a larger one would block the event loop. */
const maxDescribedBytes = 1024 * 1024

/**
 * Says what is wrong with this text, and where unless it is very long, as the end of a sentence. Null: the text is
 * valid.
 */
export function jsonProblem(text: Uint8Array, maxDepth = maxJsonDepth): string | null {
  if (isJson(text, maxDepth)) return null
  if (isJson(text, Number.POSITIVE_INFINITY)) return depthProblem(text, maxDepth)
  if (text.length > maxDescribedBytes) return 'is not valid JSON'
  return `is not valid JSON ${jsonMistake(Buffer.from(text.buffer, text.byteOffset, text.length))}`
}

/** As `jsonProblem`, for text that is known to be JSON. */
export function depthProblem(json: Uint8Array, maxDepth = maxJsonDepth): string | null {
  // Each level has two brackets.
  if (json.length <= 2 * maxDepth) return null
  const stop = stopOf(valueEnd(json, 0, maxDepth))
  if (stop?.expected !== 'fewer levels') return null
  return `nests arrays and objects more than ${maxDepth} levels deep, from byte ${stop.at} on: flatten it, or send the inner levels as a string`
}

/** The fields of a parsed value, none of which is checked yet. Without any when the value is not an object. */
export function fieldsOf<T>(value: unknown): { readonly [Name in keyof T]?: unknown } {
  return typeof value === 'object' && value !== null ? value : {}
}

/** Whether a parsed value can be an index, a term or a time: a whole number of at least 0. */
export function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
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
