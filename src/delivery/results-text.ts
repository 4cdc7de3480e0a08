// Cuts the answer of the application into the JSON text of each result. A parsed number may lose digits
// (1234567890123456789, 1.10, 1e400), so clients get the text that the application sent.

const quote = 0x22
const comma = 0x2c
const colon = 0x3a
const openBracket = 0x5b
const backslash = 0x5c
const closeBracket = 0x5d
const openBrace = 0x7b
const closeBrace = 0x7d

/**
 * Texts of the elements of the array `results` in a JSON object. The text must be valid JSON. If the name is repeated,
 * its last value counts. Null when there is no such array.
 */
export function textsOfResults(json: string): readonly string[] | null {
  let texts: string[] | null = null
  let depth = 0
  /** Where the last string in the outer object begins. It is the name of a value when a colon follows. */
  let nameStart = 0
  let nameEnd = 0
  let isWanted = false
  /** Where the current element begins. */
  let start = 0
  const add = (end: number) => {
    const text = json.slice(start, end).trim()
    // Only an empty array has an empty element.
    if (text !== '') texts?.push(text)
    start = end + 1
  }
  for (let i = 0; i < json.length; i++) {
    switch (json.charCodeAt(i)) {
      case quote: {
        const end = endOfString(json, i)
        if (depth === 1) {
          nameStart = i
          nameEnd = end + 1
        }
        i = end
        break
      }
      case colon:
        if (depth !== 1) break
        isWanted = JSON.parse(json.slice(nameStart, nameEnd)) === 'results'
        if (isWanted) texts = null
        break
      case openBrace:
      case openBracket:
        if (++depth === 2 && isWanted) {
          texts = json.charCodeAt(i) === openBracket ? [] : null
          start = i + 1
        }
        break
      case comma:
        if (depth === 2 && isWanted) add(i)
        break
      case closeBrace:
      case closeBracket:
        if (depth-- === 2 && isWanted) add(i)
        break
    }
  }
  return texts
}

/** Index of the quote that ends the string which begins at `start`. */
function endOfString(json: string, start: number): number {
  let end = json.indexOf('"', start + 1)
  while (isEscaped(json, end)) end = json.indexOf('"', end + 1)
  return end
}

function isEscaped(json: string, index: number): boolean {
  let first = index
  while (json.charCodeAt(first - 1) === backslash) first--
  return (index - first) % 2 === 1
}
