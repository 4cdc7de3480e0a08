// Reads a file of settings: `.env`, or the one that systemd reads for a service. No setting is lost silently: a line
// that concerns a setting takes effect, or the start fails with the number of the line.

import { readFileSync } from 'node:fs'
import { exitCodes, FatalError } from '../base/errors.ts'
import { knownNames, secretNames } from './settings.ts'
import { decodeText } from './text.ts'

/**
 * What differs between the two kinds of files. `.env` is read as by Node's `--env-file`, except that a value keeps a #
 * without a space before it. The settings of a service must have the values that systemd passes on, and to systemd, a
 * comment after a value is a part of the value.
 */
const dialects = {
  dotenv: {
    plain: (text: string) => text.replace(/(?:^|\s)#.*/, ''),
    quoted: (text: string) => text.replaceAll('\\"', '"').replaceAll('\\n', '\n'),
    afterQuotes: /^\s*(?:#.*)?$/,
  },
  systemd: {
    plain: (text: string) => text.replace(/\\(.)/g, '$1'),
    quoted: (text: string) => text.replace(/\\(["\\`$])/g, '$1'),
    afterQuotes: /^\s*$/,
  },
}

export interface SettingsFile {
  readonly path: string
  /** Includes the variables of other programs. */
  readonly variables: Readonly<Record<string, string>>
  /** Where each variable is set. */
  readonly lines: ReadonlyMap<string, number>
  /** Every assignment with the numbers of its first and last line, also those that a later one overrides. */
  readonly assignments: readonly { readonly name: string; readonly first: number; readonly last: number }[]
  /** Numbers of the lines that set nothing, such as headings. */
  readonly ignoredLines: readonly number[]
}

/** What may be a comment. If it is a part of a setting after all, `checkMeaning` refuses its U+FFFD. */
const comment = /[#;].*/
const assignment = /^\s*(?:(?:export|set)\s+)?([\w.-]+)\s*([=:])\s*(.*)$/i
/** The content in one of three kinds of quotes, and the rest of its last line. */
const quotedValue = /^(?:"((?:[^"\\]|\\[\s\S])*)"|'([^']*)'|`([^`]*)`)(.*)/

/**
 * Throws the error of the system when the file cannot be read, and FatalError for a line that is not UTF-8, or may
 * mean something else than it says.
 */
export function readSettingsFile(path: string, kind: keyof typeof dialects): SettingsFile {
  const text = decodeText(readFileSync(path), path, comment)
  const variables: Record<string, string> = {}
  const lines = new Map<string, number>()
  const assignments: SettingsFile['assignments'][number][] = []
  const ignoredLines: number[] = []
  const contents = text.split(/\r\n?|\n/)
  for (let line = 1; line <= contents.length; line++) {
    const refuse = (problem: string): never => {
      throw new FatalError(exitCodes.configuration, `Cannot read the settings: line ${line} of ${path} ${problem}`)
    }
    const content = contents[line - 1] ?? ''
    if (/^\s*(?:[#;]|$)/.test(content)) continue
    const [, name = '', separator, rest = ''] = assignment.exec(content) ?? []
    const isSetting = knownNames.includes(name)
    if (isSetting || separator === '=') {
      const following = contents.slice(line)
      const found = readValue(rest, following, kind)
      if (found === null && isSetting)
        refuse(`needs one pair of quotes around the whole value of ${name}, and nothing after them`)
      // As a comment, such a password would leave the node open.
      if (found?.value === '' && /^#\S/.test(rest) && secretNames.some((secret) => secret === name))
        refuse(`gives ${name} a value that begins with #: put it in quotes`)
      // Another program may know what to do with its quotes.
      const { value, more } = found ?? { value: rest, more: 0 }
      if (following.slice(0, more).some((next) => knownNames.includes(assignment.exec(next)?.[1] ?? '')))
        refuse('begins a value that includes the next setting: correct the quotes, or the backslash at the end')
      variables[name] = value
      lines.set(name, line)
      assignments.push({ name, first: line, last: line + more })
      line += more
    } else {
      const meant = knownNames.find((known) => new RegExp(`\\b${known}\\b`).test(content))
      if (meant !== undefined) refuse(`does not set ${meant}: write ${meant}=VALUE, or # before a comment`)
      ignoredLines.push(line)
    }
  }
  return { path, variables, lines, assignments, ignoredLines }
}

interface Value {
  readonly value: string
  /** Number of lines after the first one that belong to the value. */
  readonly more: number
}

/** Null when the quotes do not enclose the whole value. */
function readValue(rest: string, following: readonly string[], kind: keyof typeof dialects): Value | null {
  const { plain, quoted, afterQuotes } = dialects[kind]
  if (/^["'`]/.test(rest)) {
    const [all, double, single, backticks = '', after = ''] = quotedValue.exec([rest, ...following].join('\n')) ?? []
    if (all === undefined || !afterQuotes.test(after)) return null
    const value = double === undefined ? (single ?? backticks) : quoted(double.replaceAll('\\\n', ''))
    return { value, more: all.split('\n').length - 1 }
  }
  let value = rest
  let more = 0
  while (value.endsWith('\\') && more < following.length) value = value.slice(0, -1) + following[more++]
  return { value: plain(value).trim(), more }
}
