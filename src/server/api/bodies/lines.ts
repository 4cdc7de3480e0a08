// The body of a batch, with one JSON text per line. A long one is read over several turns of the event loop.

import { setImmediate as nextTurn } from 'node:timers/promises'
import { Refusal } from '../http/problem.ts'
import { commandTooLarge } from './body.ts'
import { readBatchLine } from './several-values.ts'

export const maxLines = 10_000
/** Each line appends `/` and its number to the key of the batch. */
export const maxBatchKeyLength = 255 - '/10000'.length
export const maxBatchBodyBytes = 16 * 1024 * 1024
/** About half a millisecond of work. */
const linesPerTurn = 250
const bytesPerTurn = 64 * 1024
const carriageReturn = 13
const lineFeed = 10

/**
 * Calls `use` with the JSON text of each line, and its number from 1. If a line has a prefix, `textStartOf` says where
 * it ends. The prefix does not count towards `maxTextBytes`. Throws Refusal, or what the two functions throw.
 */
export async function readLines(
  body: Buffer,
  maxTextBytes: number,
  use: (text: Buffer, number: number, prefix: Buffer | null) => void,
  textStartOf?: (line: Buffer, number: number) => number,
): Promise<void> {
  if (body.length === 0) throw new Refusal('invalid-command', 'The body is empty: send one JSON text per line.')
  let turnStart = 0
  for (let start = 0, number = 1; start < body.length; number++) {
    const next = body.indexOf(lineFeed, start)
    const end = next === -1 ? body.length : next
    const line = body.subarray(start, body[end - 1] === carriageReturn ? Math.max(start, end - 1) : end)
    if (line.length === 0 && number > 1 && isBlank(body.subarray(start))) return
    if (number > maxLines) throw tooLarge(`more than ${maxLines} lines`)
    if (line.length === 0) throw new Refusal('invalid-command', `Line ${number} is empty: send one JSON text per line.`)
    const prefix = textStartOf === undefined ? null : line.subarray(0, textStartOf(line, number))
    const text = prefix === null ? line : line.subarray(prefix.length)
    readBatchLine(text, () => {
      if (text.length > maxTextBytes) throw commandTooLarge(`Line ${number}`, maxTextBytes)
      use(text, number, prefix)
    })
    start = end + 1
    if (number % linesPerTurn === 0 || start - turnStart >= bytesPerTurn) {
      turnStart = start
      await nextTurn()
    }
  }
}

function isBlank(rest: Buffer): boolean {
  return rest.every((byte) => byte === carriageReturn || byte === lineFeed)
}

export function tooLarge(what: string): Refusal {
  return new Refusal('batch-too-large', `The batch has ${what}: send it in parts.`)
}
