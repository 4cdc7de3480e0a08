// Parses what users type. For invalid input, the error says how to write it.

import { createReadStream } from 'node:fs'
import { InvalidArgumentError } from 'commander'
import { readDurationMs, unitsMs } from '../common/duration.ts'
import { withScheme } from '../js/client/calls/addresses.ts'
import { hasCode, messageOf } from '../server/base/errors.ts'
import { roles } from '../server/config/roles.ts'
import { decodeText } from '../server/config/text.ts'
import { parseHttpUrl } from '../server/config/urls.ts'
import { hasUnexpandedVariable } from '../server/config/written-forms.ts'
import { CliFailure, usageError } from './failure.ts'
import { losslessJson } from './number-text.ts'

/** Largest valid value of MAX_COMMAND_BYTES. */
export const commandLimit = { bytes: 16 * 1024 * 1024, text: '16 MiB, the limit for a command' }
/** Size limit for a file of input lines. All lines stay in memory, so that they can be checked before any is sent. */
const linesLimit = { bytes: 256 * 1024 * 1024, text: '256 MiB: split it' }
const maxTokenBytes = 65_536

/** The JSON value that the text holds; undefined when it is not JSON. */
export function parseInput(text: string): unknown {
  try {
    // JSON.parse is the stricter parser: it throws for text that only resembles a number, such as 10.0.0.1 and 007.
    JSON.parse(text)
    return losslessJson.parse(text)
  } catch {
    return undefined
  }
}

/** Parses the text as JSON. Text that is not JSON is returned as a string. */
export function parseValue(text: string): unknown {
  const value = parseInput(text)
  return value === undefined ? text : value
}

/** Parses JSON, or throws a usage error. `what` names the input in that error, such as "The command". */
export function parseDocument(text: string, what: string, advice = 'quote it for the shell'): unknown {
  try {
    JSON.parse(text)
  } catch (error) {
    throw usageError(`${what} is not JSON (${messageOf(error)}): ${advice}`)
  }
  return losslessJson.parse(text)
}

/**
 * Parses the data of a job as JSON or a plain string. A mistyped object or array throws, because as a string it would
 * fail much later in a worker.
 */
export function parseData(text: string, what: string): unknown {
  if (!/^\s*[[{]/.test(text)) return parseValue(text)
  return parseDocument(text, what, 'correct it, or write it as a JSON string if it is text')
}

/** Parses the data of a job from an argument, or from standard input if the argument is `-`. */
export async function readData(argument: string, stdin: AsyncIterable<Uint8Array>, what: string): Promise<unknown> {
  const text = argument === '-' ? (await readText(argument, stdin)).replace(/\r?\n$/, '') : argument
  if (/^'[[{].*[\]}]'\s*$/s.test(text))
    throw usageError(
      `${what} is in single quotes, which cmd.exe keeps: use double quotes and \\" inside them, or write it as a JSON string if it is text`,
    )
  return parseData(text, what)
}

/** Returns the options without those that are undefined. */
export function given<Options extends object>(options: Options) {
  const entries = Object.entries(options).filter(([, value]) => value !== undefined)
  return Object.fromEntries(entries) as { [Name in keyof Options]?: Exclude<Options[Name], undefined> }
}

export function parseCommand(text: string): unknown {
  const value = parseInput(text)
  if (value === undefined)
    throw usageError(`Not JSON: ${text.slice(0, 80)}; quote it for the shell, or send bytes with --bytes-file`)
  return value
}

/** Reads a file of at most `limit` bytes. The path `-` means standard input. */
export async function readBytes(
  path: string,
  stdin: AsyncIterable<Uint8Array>,
  limit = commandLimit,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let sizeBytes = 0
  try {
    for await (const chunk of path === '-' ? stdin : createReadStream(path)) {
      sizeBytes += chunk.length
      if (sizeBytes > limit.bytes) throw usageError(`${nameOf(path)} is larger than ${limit.text}`)
      chunks.push(chunk)
    }
  } catch (error) {
    if (hasCode(error, 'EISDIR')) throw usageError(`${path} is a directory: give a file`)
    throw error instanceof CliFailure ? error : unreadable(path, error)
  }
  return Buffer.concat(chunks)
}

/** Returns the argument itself, or standard input for `-`. */
export async function readText(argument: string, stdin: AsyncIterable<Uint8Array>): Promise<string> {
  if (argument !== '-') return argument
  return textOf(await readBytes('-', stdin), '-', ', or send a command with `propose --bytes-file -`')
}

/** Reads the lines of a UTF-8 file. The path `-` means standard input. */
export async function readInputLines(path: string, stdin: AsyncIterable<Uint8Array>): Promise<readonly string[]> {
  // Files that were joined have a byte order mark each.
  return textOf(await readBytes(path, stdin, linesLimit), path).split(/(?:\r\n?|\n)\uFEFF?/)
}

/** Reads one API token from a file. The path `-` means standard input. */
export async function readToken(path: string, stdin: AsyncIterable<Uint8Array>): Promise<string> {
  const text = textOf(await readBytes(path, stdin), path).trim()
  // `raft-sidecar token` prints a name and a role before the token.
  const [, role = '', named = ''] = /^\S+[ \t]+(\S+)[ \t]+(\S+)$/.exec(text) ?? []
  const token = roles.some((each) => each === role.toLowerCase()) ? named : text
  if (hasUnexpandedVariable(token))
    throw usageError(`${nameOf(path)} has a variable, which only a shell replaces: write the token itself`)
  if (!/^[\x21-\x7e]+$/.test(token) || token.length > maxTokenBytes)
    throw usageError(
      `${nameOf(path)} does not hold one token: give a file with only the token, or with one line NAME ROLE TOKEN`,
    )
  return token
}

/** Parses a request timeout, with the same limits as the API. */
export const parseTimeoutMs = duration(100, 60_000, 'Give 100ms to 60s, such as 500ms or 5s.')
/** Parses how long to wait for a node. It allows an hour, because the node may have to load a snapshot. */
export const parseWaitMs = duration(0, 3_600_000, 'Give at most 60m, such as 30s or 5m.')
/** Parses a duration of at most 24 days, which is as long as a Node.js timer lasts. */
export const parseDurationMs = duration(
  0,
  24 * unitsMs.d,
  'Give a number with ms, s, m, h or d, such as 30s; at most 24d.',
)
export const parseSnoozeMs = duration(
  0,
  365 * unitsMs.d,
  'Give a number with ms, s, m, h or d, such as 10m; at most 365d.',
)
export const parseIndex = wholeNumber(1, 'Give the index of an entry, from 1 on.')
/** Parses the log index after which a command's output begins. 0 means from the first entry. */
export const parseAfter = wholeNumber(0, 'Give the index of an entry, or 0.')
export const parseCount = wholeNumber(1, 'Give a number from 1 on.')
export const parseSlots = wholeNumber(1, 'Give a number from 1 to 10000.', 10_000)
export const parsePriority = wholeNumber(Number.MIN_SAFE_INTEGER, 'Give a whole number.')

/** Parses --max-age, the age after which the newest backup is overdue: a duration, or `none`. */
export function parseMaxAge(text: string): string {
  const parse = duration(1000, 366 * 86_400_000, 'Give 1s to 366d, such as 3h, or none.')
  return text === 'none' ? text : `${parse(text)}ms`
}

/** Parses log indexes that are separated by commas. A repeated option adds to the `earlier` indexes. */
export function parseIndexes(text: string, earlier: readonly number[] = []): readonly number[] {
  return [...earlier, ...text.split(',').map((each) => parseIndex(each.trim()))]
}

/** Parses the value of a queue's limit: a whole number from 1 on, or `none`. */
export function parseLimit(text: string): number | 'none' {
  return text === 'none' ? text : wholeNumber(1, 'Give a number from 1 on, or none.')(text)
}

/** Parses a number of voters. Any whole number passes here, because the sidecar checks it. */
export function parseVoters(text: string): number {
  return wholeNumber(0, 'Give 3, 5, 7 or 9.')(text)
}

export function parseNodes(text: string): number {
  if (!/^[1-9]$/.test(text)) throw new InvalidArgumentError('Give 1 to 9.')
  return Number(text)
}

export function parsePort(text: string): number {
  if (!/^\d+$/.test(text) || Number(text) > 65_535) throw new InvalidArgumentError('Give 0 to 65535.')
  return Number(text)
}

/** Parses `dev --kill`, the interval at which the leader is killed. */
export function parseKillMs(text: string): number {
  return duration(1000, 86_400_000, 'Give 1s to 1d, such as 30s, and put -- before a program.')(text)
}

export function parseHooksPath(text: string): string {
  if (!/^\/[^\s?#]*$/.test(text))
    throw new InvalidArgumentError('Give a path such as /raft, with its first slash. Give the port as --app-port.')
  return text
}

/** Returns a path with its first slash, or a whole URL. */
export function parseWebhookTarget(text: string): string {
  const target = /^\/[^\s#]*$/.test(text) ? text : parseHttpUrl(text)
  if (target === null)
    throw new InvalidArgumentError(
      'Give a path such as /commands, with its first slash, or a URL such as http://127.0.0.1:8080/commands. Leave out spaces, passwords and #.',
    )
  return target
}

/** Accepts any name or id that is not empty. An empty one usually comes from an unset shell variable. */
export function parseName(text: string): string {
  if (text === '') throw new InvalidArgumentError('It is empty: check the variables of your script.')
  return text
}

export function parseUrl(text: string): URL {
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return new URL(text)
  throw new InvalidArgumentError('Give a URL that begins with http:// or https://.')
}

/** Returns a commander parser for a duration within these limits. Its error gives `advice`. */
function duration(minimumMs: number, maximumMs: number, advice: string) {
  return (text: string): number => {
    const durationMs = Math.round(readDurationMs(text))
    if (durationMs >= minimumMs && durationMs <= maximumMs) return durationMs
    throw new InvalidArgumentError(advice)
  }
}

/** Returns a commander parser for a whole number within these limits. Its error gives `advice`. */
function wholeNumber(minimum: number, advice: string, maximum = Number.MAX_SAFE_INTEGER) {
  return (text: string): number => {
    if (/^-?[0-9]{1,15}$/.test(text) && Number(text) >= minimum && Number(text) <= maximum) return Number(text)
    throw new InvalidArgumentError(advice)
  }
}

/** Checks an idempotency key. For commander. */
export function parseKey(text: string): string {
  if (!/^[!-~]{1,255}$/.test(text)) throw new InvalidArgumentError('Give 1 to 255 visible ASCII characters.')
  return text
}

/** Parses http://host:port or unix:/path. For commander. */
export function parseApi(text: string): string {
  if (/^unix:\/./.test(text)) return text
  const address = withScheme(text)
  const url = URL.parse(address)
  if (url?.protocol === 'https:')
    throw new InvalidArgumentError(
      'The API has no TLS: give http://host:port. Only the client libraries reach a node through a proxy with TLS.',
    )
  const plain = url?.protocol === 'http:' && url.href === `${url.origin}/`
  if (!plain) throw new InvalidArgumentError('Give http://host:port or unix:/path.')
  return url.origin
}

/** Decodes an input file, or throws a usage error that ends with `advice`. */
function textOf(bytes: Uint8Array, path: string, advice = ''): string {
  try {
    return decodeText(bytes, nameOf(path))
  } catch (error) {
    throw usageError(`${messageOf(error)}${advice}`)
  }
}

/** Names an input file in an error message. The path `-` is standard input. */
function nameOf(path: string): string {
  return path === '-' ? 'Standard input' : path
}

/** Builds the usage error for an input file that cannot be read. */
function unreadable(path: string, error: unknown): CliFailure {
  return usageError(`Cannot read ${path}: ${messageOf(error)}`)
}
