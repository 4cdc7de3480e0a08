// Finds the imports of a source file, and its code without comments and strings. It has its own scanner, because the
// compiler offers no stable one.

export interface Import {
  readonly line: number
  readonly specifier: string
  /** Whether it is an `import type` or `export type`, which do not exist at run time. */
  readonly typeOnly: boolean
  /** Imported names that exist at run time. Null: the whole module, or only its side effects. */
  readonly names: readonly string[] | null
}

/**
 * The source with spaces instead of comments and, in `bare`, also instead of the content of strings. Length and lines
 * stay the same.
 */
interface Blanked {
  readonly code: string
  readonly bare: string
}

const clause = String.raw`(?:\*(?:\s+as\s+[\w$]+)?|\{[^}]*\}|[\w$]+(?:\s*,\s*(?:\{[^}]*\}|\*\s+as\s+[\w$]+))?)`
const staticImport = new RegExp(
  String.raw`\b(?:import|export)(\s+type\b(?!\s*(?:,|from\b)))?\s*(${clause})\s*from\s*(['"])([^'"\n]+)\3`,
  'g',
)
const effectImport = /\bimport\s*(['"])([^'"\n]+)\1/g
const dynamicImport = /\bimport\s*\(\s*(?:(['"`])([^'"`\n$]+)\1)?/g

/** A dynamic import of something that is not a literal has the specifier `?`. */
export function readImports(source: string): readonly Import[] {
  const { code, bare } = blank(source)
  const found: { readonly at: number; readonly import: Import }[] = []
  const add = (at: number, rest: Omit<Import, 'line'>) => {
    // If `bare` has a space here, the keyword is part of a string.
    if (bare[at] !== ' ') found.push({ at, import: { line: lineAt(source, at), ...rest } })
  }
  for (const match of code.matchAll(staticImport)) {
    const [, type, bound = '', , specifier = ''] = match
    add(match.index, { specifier, typeOnly: type !== undefined, names: valueNames(bound) })
  }
  for (const match of code.matchAll(effectImport))
    add(match.index, { specifier: match[2] ?? '', typeOnly: false, names: null })
  for (const match of code.matchAll(dynamicImport))
    add(match.index, { specifier: match[2] ?? '?', typeOnly: false, names: null })
  return found.sort((a, b) => a.at - b.at).map((each) => each.import)
}

/** The lines on which the pattern, which needs the flag g, matches code outside of comments and strings. */
export function linesWith(
  source: string,
  pattern: RegExp,
  /** `code` also searches the strings. */
  within: 'bare' | 'code' = 'bare',
): readonly { readonly line: number; readonly text: string }[] {
  return [...blank(source)[within].matchAll(pattern)].map((match) => ({
    line: lineAt(source, match.index),
    text: match[0],
  }))
}

/** The source with spaces instead of comments and of the content of strings. */
export function bareCode(source: string): string {
  return blank(source).bare
}

/** The lines that hold a comment, or a part of one. */
export function commentLines(source: string): readonly { readonly line: number; readonly text: string }[] {
  const code = blank(source).code.split('\n')
  return source.split('\n').flatMap((text, i) => (text === code[i] ? [] : [{ line: i + 1, text: text.trimEnd() }]))
}

function valueNames(bound: string): readonly string[] | null {
  const named = /^\{([^}]*)\}$/.exec(bound)?.[1]
  if (named === undefined) return null
  const names = named.split(',').map((each) => each.trim())
  return names
    .filter((name) => name !== '' && !name.startsWith('type '))
    .map((name) => name.split(/\s+as\s+/)[0] ?? name)
}

export function lineAt(source: string, at: number): number {
  return source.slice(0, at).split('\n').length
}

/** After this, a slash begins a regular expression, because there is no value to divide. */
const beforeRegex = /(?:^|[=(,:[!&|?{};+*%<>~^-]|\b(?:return|typeof|case|in|of))\s*$/
const regexLiteral = /\/(?![*/])(?:[^\\/[\n]|\\.|\[(?:[^\]\\\n]|\\.)*\])+\/[a-z]*/y
const stringLiteral = /'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*"/y
const comment = /\/\/[^\n]*|\/\*[\s\S]*?\*\//y
/** Code that cannot begin a comment or a literal, and cannot end a `${}`. */
const plainCode = /[^/'"`{}]+/y

/** Several checks ask for the same file. */
const scanned = new Map<string, Blanked>()

function blank(source: string): Blanked {
  const blanked = scanned.get(source) ?? scan(source)
  scanned.set(source, blanked)
  return blanked
}

function scan(source: string): Blanked {
  let code = ''
  let bare = ''
  /** The last characters of `bare`. A slice of `bare` itself would copy the whole text each time. */
  let recent = ''
  /** One number for each open template literal: the number of open braces in its current `${}`, or -1 in its text. */
  const templates: number[] = []
  let at = 0

  const take = (text: string, inCode: string, inBare: string) => {
    code += inCode
    bare += inBare
    recent = (recent + inBare).slice(-40)
    at += text.length
  }
  const match = (pattern: RegExp): string | null => {
    pattern.lastIndex = at
    return pattern.exec(source)?.[0] ?? null
  }

  while (at < source.length) {
    const char = source.charAt(at)
    const depth = templates.at(-1) ?? 0
    if (depth === -1) {
      if (char === '\\') take(source.slice(at, at + 2), source.slice(at, at + 2), spaces(source.slice(at, at + 2)))
      else if (char === '`') {
        templates.pop()
        take(char, char, char)
      } else if (source.startsWith('${', at)) {
        templates[templates.length - 1] = 0
        take('${', '${', '${')
      } else take(char, char, spaces(char))
      continue
    }
    const plain = match(plainCode)
    if (plain !== null) {
      take(plain, plain, plain)
      continue
    }
    const skipped = match(comment)
    if (skipped !== null) {
      take(skipped, spaces(skipped), spaces(skipped))
      continue
    }
    const literal = match(stringLiteral) ?? (char === '/' && beforeRegex.test(recent) ? match(regexLiteral) : null)
    if (literal !== null) {
      take(literal, literal, literal.charAt(0) + spaces(literal.slice(1, -1)) + literal.charAt(literal.length - 1))
      continue
    }
    if (char === '`') templates.push(-1)
    else if (templates.length > 0 && char === '{') templates[templates.length - 1] = depth + 1
    else if (templates.length > 0 && char === '}') templates[templates.length - 1] = depth - 1
    take(char, char, char)
  }
  return { code, bare }
}

function spaces(text: string): string {
  return text.replace(/[^\n]/g, ' ')
}
