// Parses APP_HEADERS. The values are secrets, and a mistyped value can look like a name. So a problem names a header by
// its place in the list, unless it is one of the protocol's own.

import type { SettingProblems } from './problems.ts'

/** By name, in lower case. */
export type HeaderValues = Readonly<Record<string, string>>

/** The protocol or HTTP itself depends on these. */
const reserved =
  /^(?:(?:raft|webhook|content)-.*|accept|accept-encoding|traceparent|transfer-encoding|connection|keep-alive|upgrade|expect|te|trailer)$/

/** A comma separates two headers only before a name, so that a value may be a list. */
const commaBeforeName = /,(?=\s*[a-z][\w-]*\s*:(?!\/\/))/i

/** Takes one header on each line, or one line with commas. The result is valid only when no problem was added. */
export function readAppHeaders(text: string | undefined, problems: SettingProblems): HeaderValues {
  const parsed = parse(text ?? '')
  if ('headers' in parsed) return parsed.headers
  problems.add('APP_HEADERS', text, parsed.problem)
  return {}
}

function parse(text: string): { readonly headers: HeaderValues } | { readonly problem: string } {
  const lines = text.split(/[\r\n]+/).filter((line) => !/^\s*(#|$)/.test(line))
  const items = lines.length === 1 ? lines.flatMap((line) => line.split(commaBeforeName)) : lines
  const headers = new Map<string, string>()
  for (const [at, item] of items.entries()) {
    const [, given, value] = /^([\w-]+)\s*:\s*(.+?)\s*,?$/.exec(item.trim()) ?? []
    if (given === undefined || value === undefined)
      return { problem: `is invalid: write header ${at + 1} as NAME: VALUE, without quotes` }
    const name = given.toLowerCase()
    if (reserved.test(name)) return { problem: `cannot set ${name}, which belongs to the protocol: remove that header` }
    if (headers.has(name)) return { problem: `repeats a name in header ${at + 1}: give each header once` }
    if (/[^\t\x20-\x7e]/.test(value)) return { problem: `is invalid: use only ASCII in the value of header ${at + 1}` }
    if (name === 'host' && !/^([\w.-]+|\[[\da-f:.]+\])(:\d+)?$/i.test(value))
      return { problem: 'is invalid: give Host as a name such as shop.example, and put a comma before the next header' }
    headers.set(name, value)
  }
  return { headers: Object.fromEntries(headers) }
}
