// A file with one JSON text per line often arrives where one text is expected: it has the wrong content type, or
// `curl -d` has removed its line ends. The refusal then says how to send it.

import { maxJsonDepth } from '../../json/json.ts'
import { hasSeveralValues } from '../../json/scanner.ts'
import { Refusal } from '../http/problem.ts'

/** `what` is the thing on each line. `path` takes them, if it is another one. */
export function linesAdvice(what: string, path = ''): string {
  const place = path === '' ? '' : ` to ${path}`
  return `For one ${what} per line, send application/x-ndjson${place}; with curl, use \`--data-binary @file\`.`
}

/** Returns what `read` returns. When it refuses a text that holds several values, the refusal ends with the advice. */
export function readOne<Read>(text: Uint8Array, advice: string, read: () => Read): Read {
  return withAdvice(read, () => (hasSeveralValues(text, maxJsonDepth) ? advice : null))
}

/** Like `readOne`, for a line of a batch. The advice says why the line does not hold exactly one value. */
export function readBatchLine(line: Buffer, read: () => void): void {
  withAdvice(read, () => {
    if (hasSeveralValues(line, maxJsonDepth))
      return line.includes('\r')
        ? 'The lines end only with CR: end them with LF or CRLF.'
        : '`curl -d @file` removes line ends: use `--data-binary @file`.'
    const staysOpen = /[[{,]\s*$/.test(line.subarray(-20).toString())
    return staysOpen
      ? "It looks like pretty-printed JSON: write each item on one line, as `jq -c '.[]'` does for an array."
      : null
  })
}

function withAdvice<Read>(read: () => Read, findAdvice: () => string | null): Read {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    const advice = findAdvice()
    if (advice === null) throw error
    throw new Refusal(error.code, `${error.message} ${advice}`, error.more)
  }
}
