// A file with one JSON text per line often arrives where one text is expected: it has the wrong content type, or
// `curl -d` has removed its line ends. The refusal then says how to send it.

import { maxJsonDepth } from '../../json/json.ts'
import { hasSeveralValues } from '../../json/scanner.ts'
import { Refusal } from '../http/problem.ts'

export const lineEndsAdvice = '`curl -d @file` removes line ends: use `--data-binary @file`.'

/** `what` is the thing on each line. `path` takes them, if it is another one. */
export function linesAdvice(what: string, path = ''): string {
  const place = path === '' ? '' : ` to ${path}`
  return `For one ${what} per line, send application/x-ndjson${place}; with curl, use \`--data-binary @file\`.`
}

/** Returns what `read` returns. When it refuses a text that holds several values, the refusal ends with the advice. */
export function readOne<Read>(text: Uint8Array, advice: string, read: () => Read): Read {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof Refusal) || !hasSeveralValues(text, maxJsonDepth)) throw error
    throw new Refusal(error.code, `${error.message} ${advice}`, error.more)
  }
}
