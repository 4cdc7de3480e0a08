// Refuses a list of unknown length as the arguments of a call in src/, because a long one overflows the stack. A rest
// parameter may be passed on, since its items were arguments already. So may a list that is declared `as const`.

import type { Violation } from './rules.ts'
import { bareCode, lineAt, readImports } from './source.ts'

/** Lists whose bound only their type or their surroundings show, by file. */
const boundedLists: Readonly<Record<string, readonly string[]>> = {
  // Tuples.
  'src/js/bullmq/sidecar-queue.ts': ['splitLast(qualifiedName)'],
  'src/server/founding/search.ts': ['describe(this.#options, decision.for)'],
  'src/server/node/disk/snapshots.ts': ['gate.refusal('],
  'src/server/node/reads/reads.ts': ['this.#core.gate.refusal('],
  'src/server/node/writes/routing.ts': ['gate.refusal('],
  'src/server/peers/transport.ts': ['oldest'],
  'src/server/store/snapshot-rows.ts': ['head'],
  // The arguments of another call.
  'src/js/bullmq/backend.ts': ['all'],
  'src/js/machine/drafts/array-draft.ts': ['items', 'this.#front.slice(0, Math.min(lacking, maxArguments))'],
  'src/js/testing/twin.ts': ['args.length === 0 ? [now()] : args'],
  // The fields and items of a shape in the source.
  'src/server/store/shape.ts': ['names.map(', 'Object.values(fields)', 'shapes.map('],
}

interface Source {
  readonly path: string
  readonly source: string
}

interface Argument {
  readonly at: number
  readonly text: string
}

/** A pair of parentheses, with the texts between its commas. */
interface Parentheses {
  readonly start: number
  readonly end: number
  readonly parts: readonly Argument[]
}

const constantList = /^(export )?const (\w+) = \[[^\]]*\] as const/gm
/** The project has methods named `apply` too, which take no list of arguments. */
const listTaker = /(?:Reflect\.(apply|construct)|(\w*)\.apply)$/
const variadic = /^(?:push|unshift|splice|concat|max|min|assign|fromCharCode|fromCodePoint)$/

export function checkSpreads(sources: readonly Source[]): readonly Violation[] {
  const own = sources.filter(({ path }) => path.startsWith('src/'))
  const exported = new Set(own.flatMap(({ source }) => constantsOf(source, 'exported')))
  return own.flatMap(({ path, source }) => {
    const code = bareCode(source)
    const all = parenthesesOf(code)
    const lists = all.filter((one) => !declaresRest(code, one)).flatMap((call) => listsOf(code, call))
    if (lists.length === 0) return []
    const imported = readImports(source).flatMap(({ names }) => names ?? [])
    const constants = [...constantsOf(source, 'all'), ...imported.filter((name) => exported.has(name))]
    const functions = all.filter((one) => declaresRest(code, one))
    const isBounded = ({ at, text }: Argument) => {
      const name = text.replace(/^\((\w+) as \w+\)$/, '$1')
      if (constants.includes(name) || functions.some((one) => hasRestAt(code, one, name, at))) return true
      return boundedLists[path]?.some((known) => (known.endsWith('(') ? text.startsWith(known) : text === known))
    }
    const rule = 'a long list as arguments overflows the stack: use a loop, or a function of src/common/lists.ts'
    return lists.filter((list) => !isBounded(list)).map(({ at }) => ({ file: path, line: lineAt(source, at), rule }))
  })
}

function constantsOf(source: string, which: 'all' | 'exported'): readonly string[] {
  return [...source.matchAll(constantList)].flatMap(([text, isExported, name = '']) =>
    text.includes('...') || (which === 'exported' && !isExported) ? [] : name,
  )
}

function parenthesesOf(code: string): readonly Parentheses[] {
  const found: Parentheses[] = []
  const open: { readonly start: number; readonly parts: Argument[]; partAt: number }[] = []
  for (const { 0: mark, index } of code.matchAll(/[()[\]{},]/g)) {
    const inner = open.at(-1)
    if ('([{'.includes(mark)) open.push({ start: index, parts: [], partAt: index + 1 })
    else if (inner !== undefined) {
      const text = code.slice(inner.partAt, index).trimStart()
      if (text !== '') inner.parts.push({ at: index - text.length, text: text.trimEnd() })
      inner.partAt = index + 1
      if (mark !== ',') open.pop()
      if (mark === ')') found.push({ start: inner.start, end: index, parts: inner.parts })
    }
  }
  return found
}

/** A rest parameter has a type, or a body follows it. */
function declaresRest(code: string, { end, parts }: Parentheses): boolean {
  const rest = parts.find(({ text }) => text.startsWith('...'))
  return (
    rest !== undefined && (/^\.\.\.(\w+|\[.*\]):/s.test(rest.text) || /^ (=>|\{)/.test(code.slice(end + 1, end + 4)))
  )
}

/** The formatter indents the body of a function further than the line on which its parameters end. */
function hasRestAt(code: string, { end, parts }: Parentheses, name: string, at: number): boolean {
  if (at < end || !parts.some(({ text }) => /^\.\.\.(\w+)/.exec(text)?.[1] === name)) return false
  const [head = '', ...body] = code.slice(code.lastIndexOf('\n', end) + 1, at + 1).split('\n')
  return body.every((line) => line.trim() === '' || line.search(/\S/) > head.search(/\S/))
}

/** The lists whose items become arguments of the call. */
function listsOf(code: string, { start, parts }: Parentheses): readonly Argument[] {
  const [, reflection, method] = listTaker.exec(code.slice(Math.max(start - 30, 0), start)) ?? []
  if (reflection === 'apply') return parts.slice(2, 3)
  const isApply =
    method !== undefined && (variadic.test(method) || /^(this|null|undefined)$/.test(parts[0]?.text ?? ''))
  if (reflection === 'construct' || isApply) return parts.slice(1, 2)
  return parts.filter(({ text }) => text.startsWith('...')).map(({ at, text }) => ({ at, text: text.slice(3) }))
}
