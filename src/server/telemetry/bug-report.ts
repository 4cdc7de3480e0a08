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

/** `isTrusted`: the caller knows that the message holds no data. */
export function describeBug(error: unknown, isTrusted = false): BugReport {
  if (!(error instanceof Error)) return { summary: `A thrown ${typeof error}`, stack: '' }
  const { name, message, stack = '' } = error
  // A line of the message may look like a frame.
  const frames = stack
    .replace(message, '')
    .split('\n')
    .filter((line) => frame.test(line))
  // The errors of system calls name only paths and addresses.
  const isSafe = isTrusted || 'syscall' in error || isOwnText(message, frames)
  const summary = `${name}: ${isSafe ? message : '(the message is left out, because it may quote data)'}`
  return { summary, stack: [summary, ...frames].join('\n') }
}

function isOwnText(message: string, frames: readonly string[]): boolean {
  const match = engineMessages.map((pattern) => pattern.exec(message)).find((found) => found !== null)
  const text = match ? (match[1] ?? '') : message
  // Search the source for `.name`, because a user's short key could also match a word in a comment.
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

/** Returns a function that logs the failures of each part once a minute, with their number. It never throws. */
export function brokenPartLog(logger: Logger, monotonicMs: () => number) {
  const repetitions = new Map<WatchingPart, { loggedMs: number; count: number }>()
  return (part: WatchingPart, error: unknown): void => {
    const repetition = repetitions.get(part) ?? { loggedMs: Number.NEGATIVE_INFINITY, count: 0 }
    repetitions.set(part, repetition)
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
      // The logger itself may be what is broken. The status still names the part.
    }
  }
}
