// Describes a bug for the log, without users' data. A message can quote a key or a value, as those of JSON.parse do. So
// a message is shown only if its words come from this program or from the engine.

import { readFileSync } from 'node:fs'
import { type WatchingPart, watchingParts } from '../node/shared/broken-parts.ts'
import type { Logger } from './logger.ts'

/**
 * Error messages of V8. The captured group is a property or variable name, which may be user data if it was computed.
 */
const engineMessages = [
  /^(?:Maximum call stack size exceeded|Invalid (?:string length|array length|time value)|(?:Map|Set) maximum size exceeded)$/,
  /^Cannot (?:read|set) properties of (?:undefined|null) \((?:reading|setting) '([\w$#]+)'\)$/,
  /^([\w$#.]+) is not (?:a function|iterable|defined)$/,
]
const frame = /^ {4}at .*(?::\d+:\d+\)?|\(<anonymous>\)|\(index \d+\))$/
const fileOfFrame = /(?:file:\/\/)?(\/[^()]*):\d+:\d+\)?$/
const quietMs = 60_000

export interface BugReport {
  /** The class of the error, and its message if that is safe. */
  readonly summary: string
  readonly stack: string
}

/** Summarises an error without users' data. `isTrusted` means that the caller knows that the message holds no data. */
export function describeBug(error: unknown, isTrusted = false): BugReport {
  if (!(error instanceof Error)) return { summary: `A thrown ${typeof error}`, stack: '' }
  const { name, message, stack = '' } = error
  // Remove the message first, because one of its lines may look like a stack frame.
  const frames = stack
    .replace(message, '')
    .split('\n')
    .filter((line) => frame.test(line))
  // The errors of system calls name only paths and addresses.
  const isSafe = isTrusted || 'syscall' in error || isMessageFromSourceCode(message, frames)
  const summary = `${name}: ${isSafe ? message : '(the message is left out, because it may quote data)'}`
  return { summary, stack: [summary, ...frames].join('\n') }
}

function isMessageFromSourceCode(message: string, frames: readonly string[]): boolean {
  const match = engineMessages.map((pattern) => pattern.exec(message)).find((found) => found !== null)
  const text = match ? (match[1] ?? '') : message
  // A name is safe to log if the source contains it. Include a property's dot, so that no word in a comment matches.
  const wanted = match && message.startsWith('Cannot') ? `.${text}` : text
  const files = new Set(frames.flatMap((line) => fileOfFrame.exec(line)?.[1] ?? []))
  return text === '' || [...files].some((file) => sourceOf(file).includes(wanted))
}

function sourceOf(file: string): string {
  try {
    return readFileSync(decodeURIComponent(file), 'utf8')
  } catch {
    // An upgrade may have removed the source file.
    return ''
  }
}

/**
 * Returns a function that logs a bug in the status, metrics or logging. It logs at most once a minute for each such
 * part, with the number of failures, and never throws.
 */
export function brokenPartLog(logger: Logger, monotonicMs: () => number) {
  const repetitions = new Map<WatchingPart, { loggedMs: number; count: number }>()
  return (part: WatchingPart, error: unknown): void => {
    const repetition = repetitions.getOrInsert(part, { loggedMs: Number.NEGATIVE_INFINITY, count: 0 })
    const count = ++repetition.count
    if (monotonicMs() - repetition.loggedMs < quietMs) return
    repetitions.set(part, { loggedMs: monotonicMs(), count: 0 })
    try {
      const { summary, stack } = describeBug(error)
      logger.error(
        { event: 'part-broken', part, count, stack },
        `The node continues, but a bug breaks ${watchingParts[part]}: ${summary}`,
      )
    } catch {
      // Ignore the error: the logger itself may be broken. The node's status still reports the bug.
    }
  }
}
