// Says where text stops being JSON, and why. The messages of JSON.parse differ between versions of Node, and many name
// no place.

/** What may come next. */
type Expected = 'a value' | 'a name in double quotes' | 'a colon' | 'a comma or the end of the list' | 'nothing more'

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
export function jsonMistake(text: string): string | null {
  /** The brackets that are open. */
  const open: string[] = []
  let expected: Expected = 'a value'
  let isFirst = false
  const space = /[ \t\r\n]*/y
  const scalar = /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w$.+-])/y
  for (let at = 0; ; ) {
    space.lastIndex = at
    space.exec(text)
    at = space.lastIndex
    const char = text[at]
    const closes = open.at(-1) === '{' ? '}' : ']'
    if (char === undefined && expected === 'nothing more') return null
    if (char === '"' && (expected === 'a value' || expected === 'a name in double quotes')) {
      const end = endOfString(text, at + 1)
      if (text[end] !== '"') return described(text, end, 'the end of the string')
      at = end + 1
      expected = expected === 'a value' ? after(open) : 'a colon'
    } else if (expected === 'a value' && (char === '{' || char === '[')) {
      open.push(char)
      expected = char === '{' ? 'a name in double quotes' : 'a value'
      isFirst = true
      at++
      continue
    } else if (expected === 'a colon' && char === ':') {
      expected = 'a value'
      at++
    } else if (expected === 'a comma or the end of the list' && char === ',') {
      expected = open.at(-1) === '{' ? 'a name in double quotes' : 'a value'
      at++
    } else if (char === closes && open.length > 0 && (isFirst || expected === 'a comma or the end of the list')) {
      open.pop()
      expected = after(open)
      at++
    } else {
      scalar.lastIndex = at
      if (expected !== 'a value' || !scalar.test(text)) {
        const isAfterComma = char === closes && open.length > 0 && text.slice(0, at).trimEnd().endsWith(',')
        return described(text, at, expected, isAfterComma ? 'remove the comma before it' : undefined)
      }
      at = scalar.lastIndex
      expected = after(open)
    }
    isFirst = false
  }
}

function after(open: readonly string[]): Expected {
  return open.length === 0 ? 'nothing more' : 'a comma or the end of the list'
}

/** Index of the closing quote, or of the first character that a string cannot have. */
function endOfString(text: string, start: number): number {
  const escaped = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y
  for (let at = start; ; ) {
    const char = text[at]
    if (char === '\\') {
      escaped.lastIndex = at
      if (!escaped.test(text)) return at
      at = escaped.lastIndex
    } else if (char === undefined || char === '"' || char < ' ') return at
    else at++
  }
}

function described(text: string, at: number, expected: string, hint?: string): string {
  const before = text.slice(0, at).split('\n')
  const line = before.length > 1 ? `line ${before.length}, ` : ''
  const place = `at ${line}character ${(before.at(-1)?.length ?? 0) + 1}`
  if (at >= text.length) return `${place}: it ends before ${expected}`
  const [found = ''] = /^(?:-?[\w$]{1,40}|\/[/*]|.)/su.exec(text.slice(at, at + 50)) ?? []
  const why = hint ?? hints[found]
  const where = expected === 'nothing more' ? 'after the end of the value' : `instead of ${expected}`
  return `${place}: found ${names[found] ?? found} ${where}${why === undefined ? '' : `; ${why}`}`
}
