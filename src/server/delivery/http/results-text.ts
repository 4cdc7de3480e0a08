// Cuts the answer of the application into the JSON text of each result. A parsed number may lose digits
// (1234567890123456789, 1.10, 1e400), so clients get the text that the application sent.

import { maxAnswerDepth } from '../../json/json.ts'
import { listEnd, spaceEnd, valueEnd } from '../../json/scanner.ts'
import { JsonSource } from '../../json/source.ts'

const [openBrace, openBracket] = Buffer.from('{[')

/**
 * Texts of the elements of the array `results` in a JSON object. If the name is repeated, its last value counts. Null
 * when there is no such array, and when the text is not JSON or nests too deep.
 */
export function textsOfResults(json: string): readonly string[] | null {
  const bytes = Buffer.from(json)
  const source = new JsonSource(bytes, json)
  const first = spaceEnd(bytes, 0)
  if (bytes[first] !== openBrace) return null
  let texts: string[] | null = null
  const readResult = (start: number) => {
    const end = valueEnd(bytes, start, maxAnswerDepth - 2)
    if (end >= 0) texts?.push(source.slice(start, end))
    return end
  }
  const end = listEnd(bytes, first, (start, nameStart) => {
    const isResults = source.stringAt(nameStart) === 'results'
    if (isResults) texts = bytes[start] === openBracket ? [] : null
    return isResults && texts !== null ? listEnd(bytes, start, readResult) : valueEnd(bytes, start, maxAnswerDepth - 1)
  })
  return end >= 0 && spaceEnd(bytes, end) === bytes.length ? texts : null
}
