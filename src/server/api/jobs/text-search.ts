// Finds a text as a person types it. Case, accents, runs of spaces and the escapes of JSON do not hide a match:
// `müller`, `muller` and `MUELLER` all find "M\u00fcller". A long text is searched in pieces, between which the caller
// can pause.

import { largestOf } from '../../../common/lists.ts'

/** Characters that are searched between two pauses. Even the worst case takes only about a millisecond. */
const pieceLength = 4096
/** Matches printable ASCII without backslashes, which needs no preparation for a search. Most job data is like this. */
const plainText = /^[ -[\]-~]*$/
const escaped: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' }
/** Letters whose accent Unicode does not separate. */
const baseLetters: Readonly<Record<string, string>> = { Ø: 'O', Ł: 'L', Đ: 'D', Æ: 'AE', Œ: 'OE', '’': "'" }

export class TextSearch {
  readonly #pattern: RegExp
  /** Each piece begins with this much of the one before, so that a match may cross their border. */
  readonly #overlap: number

  /** Creates a search for the typed text. Returns null for a blank text, which would match everything. */
  static of(typed: string): TextSearch | null {
    // The text may be copied from JSON, with its escapes.
    const forms = [typed, withoutEscapes(typed)].flatMap(foldings).map((form) => form.trim())
    return forms[0] === '' ? null : new TextSearch([...new Set(forms)].filter((form) => form !== ''))
  }

  private constructor(forms: readonly string[]) {
    this.#pattern = new RegExp(forms.map(patternOf).join('|'), 'i')
    this.#overlap = Math.min(64 + 8 * largestOf(forms.map(({ length }) => length)), pieceLength / 2)
  }

  /** Yields for each piece of the text whether it has a match. */
  *within(text: string, isJson: boolean): Generator<boolean, void, undefined> {
    let before = ''
    for (let start = 0; start < text.length;) {
      const end = endOfPiece(text, start)
      const own = text.slice(start, end)
      const piece = before + (isJson ? withoutEscapes(own) : own)
      // Unescape and search again, because a string or an error often holds nested JSON, such as a request body.
      yield this.#hasMatchIn(piece) || (piece.includes('\\') && this.#hasMatchIn(withoutEscapes(piece)))
      before = piece.slice(-this.#overlap)
      start = end
    }
  }

  #hasMatchIn(piece: string): boolean {
    return plainText.test(piece) ? this.#pattern.test(piece) : foldings(piece).some((form) => this.#pattern.test(form))
  }
}

/** Returns where the piece that begins at `start` ends, which is never inside a JSON escape. */
function endOfPiece(text: string, start: number): number {
  const end = start + pieceLength
  if (end >= text.length) return text.length
  const last = end - 5 + text.slice(end - 5, end).lastIndexOf('\\')
  if (last < end - 5) return end
  let first = last
  while (first > start && text[first - 1] === '\\') first--
  return (last - first) % 2 === 0 ? last : end
}

function withoutEscapes(text: string): string {
  if (!text.includes('\\')) return text
  return text.replace(/\\(?:u[\da-fA-F]{4}|["\\/bfnrt])/g, (found) => {
    const letter = found.charAt(1)
    return letter === 'u' ? String.fromCharCode(Number.parseInt(found.slice(2), 16)) : (escaped[letter] ?? letter)
  })
}

/** Returns the text in capitals without accents. A text with umlauts gets a second form, in which ü becomes UE. */
function foldings(text: string): readonly string[] {
  const capitals = text
    .normalize('NFKD')
    .toLowerCase()
    .toUpperCase()
    .replace(/[ØŁĐÆŒ’]/g, (letter) => baseLetters[letter] ?? letter)
  const forms = capitals.includes('\u0308') ? [capitals, capitals.replace(/(?<=[AOU])\u0308/g, 'E')] : [capitals]
  return forms.map((form) => form.replace(/[\u0300-\u036f]/g, ''))
}

/** Returns the pattern for a search text, so that `"id": 7` and `"id":7` find each other. */
function patternOf(form: string): string {
  return form.replace(/" ?:\s*|\s+|[\\^$.*+?()[\]{}|]/g, (found) => {
    if (found.startsWith('"')) return '" ?:\\s*'
    return found.trim() === '' ? '\\s+' : `\\${found}`
  })
}
