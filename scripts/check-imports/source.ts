// Finds the imports of a source file, and its code without comments and strings. It uses Babel's parser, because the
// compiler offers no stable one.

import { parse } from '@babel/parser'
import type { Comment, ExportNamedDeclaration, ImportDeclaration, Node } from '@babel/types'

export interface Import {
  readonly line: number
  readonly specifier: string
  /** Whether it is an `import type` or `export type`, which do not exist at run time. */
  readonly typeOnly: boolean
  /** Imported names that exist at run time. Null: the whole module, or only its side effects. */
  readonly names: readonly string[] | null
}

interface Parsed {
  readonly comments: readonly Comment[]
  /** Every node of the syntax tree, each before its children. */
  readonly nodes: readonly Node[]
}

interface Line {
  readonly line: number
  readonly text: string
}

/** A dynamic import of something that is not a literal has the specifier `?`. */
export function readImports(source: string): readonly Import[] {
  return parsed(source).nodes.flatMap((node) => {
    const imported = importOf(node)
    return imported === null ? [] : { line: lineOf(node), ...imported }
  })
}

/** The lines on which the pattern, which needs the flag g, matches code outside of comments and strings. */
export function linesWith(
  source: string,
  pattern: RegExp,
  /** `code` also searches the strings. */
  within: 'bare' | 'code' = 'bare',
): readonly Line[] {
  // Most files have no match at all, so they need not be searched for their comments and strings.
  if (source.search(pattern) === -1) return []
  const { comments, nodes } = parsed(source)
  const code = blanked(source, [...comments.map(spanOf), ...(within === 'bare' ? nodes.flatMap(textIn) : [])])
  return [...code.matchAll(pattern)].map(({ 0: text, index }) => ({
    line: code.slice(0, index).split('\n').length,
    text,
  }))
}

/** The lines that hold a comment, or a part of one. */
export function commentLines(source: string): readonly Line[] {
  const code = blanked(source, parsed(source).comments.map(spanOf)).split('\n')
  return source.split('\n').flatMap((text, i) => (text === code[i] ? [] : [{ line: i + 1, text: text.trimEnd() }]))
}

/** Parsing takes most of the time, and several checks ask for the same file in a row. */
let last: { readonly source: string; readonly parsed: Parsed } | undefined

/** Throws if the source has a syntax error. */
export function parsed(source: string): Parsed {
  if (last?.source === source) return last.parsed
  const { program, comments } = parse(source, {
    sourceType: 'module',
    plugins: ['typescript', 'jsx', 'decorators-legacy'],
    createImportExpressions: true,
    attachComment: false,
    // Mistakes such as a name that is declared twice are left to the compiler.
    errorRecovery: true,
  })
  const nodes: Node[] = []
  collect(program, nodes)
  last = { source, parsed: { comments: comments ?? [], nodes } }
  return last.parsed
}

function collect(value: unknown, nodes: Node[]): void {
  if (typeof value !== 'object' || value === null) return
  if (Array.isArray(value)) for (const item of value) collect(item, nodes)
  else if ('type' in value) {
    nodes.push(value as Node)
    for (const child of Object.values(value)) collect(child, nodes)
  }
}

export function lineOf(node: Node): number {
  return node.loc?.start.line ?? 0
}

type Span = readonly [start: number, end: number]

export function spanOf({ start, end }: Node | Comment): Span {
  return [start ?? 0, end ?? 0]
}

function importOf(node: Node): Omit<Import, 'line'> | null {
  switch (node.type) {
    case 'ImportDeclaration':
      return { specifier: node.source.value, typeOnly: node.importKind === 'type', names: importedNames(node) }
    case 'ExportNamedDeclaration':
      if (!node.source) return null
      return { specifier: node.source.value, typeOnly: node.exportKind === 'type', names: exportedNames(node) }
    case 'ExportAllDeclaration':
      return { specifier: node.source.value, typeOnly: node.exportKind === 'type', names: null }
    case 'ImportExpression':
      return { specifier: literalOf(node.source) ?? '?', typeOnly: false, names: null }
    case 'TSImportType':
      return { specifier: node.source.value, typeOnly: false, names: null }
    default:
      return null
  }
}

function importedNames({ specifiers }: ImportDeclaration): Import['names'] {
  if (specifiers.length === 0 || !specifiers.every((each) => each.type === 'ImportSpecifier')) return null
  return specifiers
    .filter(({ importKind }) => importKind !== 'type')
    .map(({ imported }) => (imported.type === 'Identifier' ? imported.name : imported.value))
}

function exportedNames({ specifiers }: ExportNamedDeclaration): Import['names'] {
  if (!specifiers.every((each) => each.type === 'ExportSpecifier')) return null
  return specifiers
    .filter(({ exportKind }) => exportKind !== 'type')
    .map(({ local }) => ('name' in local ? local.name : local.value))
}

function literalOf(node: Node): string | undefined {
  if (node.type === 'StringLiteral') return node.value
  return node.type === 'TemplateLiteral' && node.expressions.length === 0 ? node.quasis[0]?.value.raw : undefined
}

/** The text within a literal, without its quotes. */
function textIn(node: Node): readonly Span[] {
  const [start, end] = spanOf(node)
  if (['StringLiteral', 'DirectiveLiteral', 'RegExpLiteral'].includes(node.type)) return [[start + 1, end - 1]]
  return node.type === 'TemplateElement' || node.type === 'JSXText' ? [[start, end]] : []
}

/** The source with spaces in these spans. Length and lines stay the same. */
function blanked(source: string, spans: readonly Span[]): string {
  let code = ''
  for (const [start, end] of spans.toSorted(([a], [b]) => a - b))
    code += source.slice(code.length, start) + source.slice(start, end).replace(/[^\n]/g, ' ')
  return code + source.slice(code.length)
}
