// A line of a batch with `lines=keyed`: KEY, a tab, TRACEPARENT, a tab, and the command. The two fields mean what the
// headers of a single command mean, so a command may be repeated in either way.

import { Refusal } from '../http/problem.ts'
import { type ProposalHeaders, parseIdempotencyKey, traceparentOf } from '../http/proposal-headers.ts'

const tab = 9
/** As Latin-1. */
const byteOrderMark = '\xef\xbb\xbf'

/** Returns where the command of the line begins. Throws Refusal. */
export function commandStartOf(line: Buffer, number: number): number {
  const start = line.indexOf(tab, line.indexOf(tab) + 1) + 1
  if (start > 0) return start
  throw new Refusal(
    'invalid-command',
    `Line ${number} has fewer than two tabs: with \`lines=keyed\`, send a key, a tab, a traceparent, a tab and the command.`,
  )
}

/** Reads what precedes the command of a line. An empty field is taken from `defaults`. Throws Refusal. */
export function readFields(fields: Buffer, number: number, defaults: ProposalHeaders): ProposalHeaders {
  const keyEnd = fields.indexOf(tab)
  // Each field is decoded separately, because a slice of a string would keep the whole string in memory.
  const key = fields.toString('latin1', 0, keyEnd)
  const traceparent = fields.toString('latin1', keyEnd + 1, fields.length - 1)
  if (key.startsWith(byteOrderMark))
    throw new Refusal('invalid-command', `Line ${number} begins with a byte order mark: save the text without one.`)
  return {
    key: key === '' ? defaults.key : parseIdempotencyKey(key, `The key of line ${number}`),
    traceparent: traceparent === '' ? defaults.traceparent : traceparentOf({ traceparent }),
  }
}
