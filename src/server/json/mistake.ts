// Says where text stops being JSON, and why. The messages of JSON.parse differ between versions of Node, and many name
// no place.

import { type ScanStop, stopOf, textEnd } from './scanner.ts'

const hints: Readonly<Record<string, string>> = {
  "'": 'JSON has only double quotes',
  NaN: 'send null instead',
  Infinity: 'send null instead',
  '-Infinity': 'send null instead',
  undefined: 'send null instead',
  None: 'send null instead',
  True: 'write true',
  False: 'write false',
  '//': 'JSON has no comments',
  '/*': 'JSON has no comments',
  '\ufeff': 'save the text without a byte order mark',
}
const names: Readonly<Record<string, string>> = { '\ufeff': 'a byte order mark', '\n': 'a line break', '\t': 'a tab' }

/** `at line 2, character 7: found NaN instead of a value; send null instead`. Null when the text is JSON. */
export function jsonMistake(bytes: Buffer): string | null {
  const stop = stopOf(textEnd(bytes, Number.POSITIVE_INFINITY))
  if (stop === null) return null
  const { expected } = stop
  const text = bytes.toString()
  const at = bytes.toString('utf8', 0, stop.at).length
  const isAfterValue = expected === 'a comma or the end of the list' || expected === 'nothing more'
  // People read `01` or `nullx` as one wrong value, and not as a value with something after it.
  if (isAfterValue && isOfScalar(text[at - 1]) && isOfScalar(text[at])) {
    let start = at
    while (isOfScalar(text[start - 1])) start--
    return described(text, start, 'a value')
  }
  const closes =
    (expected === 'a value' && text[at] === ']') || (expected === 'a name in double quotes' && text[at] === '}')
  const isAfterComma = closes && text.slice(0, at).trimEnd().endsWith(',')
  return described(text, at, expected, isAfterComma ? 'remove the comma before it' : undefined)
}

function isOfScalar(character = ''): boolean {
  return /[\w$.+-]/.test(character)
}

function described(text: string, at: number, expected: ScanStop['expected'], hint?: string): string {
  const before = text.slice(0, at).split('\n')
  const line = before.length > 1 ? `line ${before.length}, ` : ''
  const place = `at ${line}character ${(before.at(-1)?.length ?? 0) + 1}`
  if (at >= text.length) return `${place}: it ends before ${expected}`
  const [found = ''] = /^(?:-?[\w$]{1,40}|\/[/*]|.)/su.exec(text.slice(at, at + 50)) ?? []
  const why = hint ?? hints[found]
  const where = expected === 'nothing more' ? 'after the end of the value' : `instead of ${expected}`
  return `${place}: found ${names[found] ?? found} ${where}${why === undefined ? '' : `; ${why}`}`
}
