// Refuses a list of unknown length as the arguments of a call in src/, because a long one overflows the stack. A rest
// parameter may be passed on, since its items were arguments already. So may a list that is declared `as const`.

import type { Node } from '@babel/types'
import type { Violation } from './rules.ts'
import { lineOf, parsed, readImports, spanOf } from './source.ts'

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

const constantList = /^(export )?const (\w+) = \[[^\]]*\] as const/gm
/** The project has methods named `apply` too, which take no list of arguments. */
const listTaker = /(?:Reflect\.(apply|construct)|(\w*)\.apply)$/
const variadic = /^(?:push|unshift|splice|concat|max|min|assign|fromCharCode|fromCodePoint)$/

/** The names of the constant lists that src/ exports. */
export function exportedLists(sources: readonly Source[]): ReadonlySet<string> {
  const own = sources.filter(({ path }) => path.startsWith('src/'))
  return new Set(own.flatMap(({ source }) => constantsOf(source, 'exported')))
}

export function checkSpreads({ path, source }: Source, exported: ReadonlySet<string>): readonly Violation[] {
  if (!path.startsWith('src/')) return []
  const { nodes } = parsed(source)
  const textOf = (node: Node) => source.slice(...spanOf(node))
  const lists = nodes.flatMap((node) => listsOf(node, textOf))
  if (lists.length === 0) return []
  const imported = readImports(source).flatMap(({ names }) => names ?? [])
  const constants = [...constantsOf(source, 'all'), ...imported.filter((name) => exported.has(name))]
  const isBounded = (list: Node) => {
    const text = textOf(list.type === 'TSAsExpression' ? list.expression : list)
    if (constants.includes(text) || nodes.some((node) => hasRest(node, text) && contains(node, list))) return true
    return boundedLists[path]?.some((known) => (known.endsWith('(') ? text.startsWith(known) : text === known))
  }
  const rule = 'a long list as arguments overflows the stack: use a loop, or a function of src/common/lists.ts'
  return lists.filter((list) => !isBounded(list)).map((list) => ({ file: path, line: lineOf(list), rule }))
}

function constantsOf(source: string, which: 'all' | 'exported'): readonly string[] {
  return [...source.matchAll(constantList)].flatMap(([text, isExported, name = '']) =>
    text.includes('...') || (which === 'exported' && !isExported) ? [] : name,
  )
}

/** Whether the node is a function with a rest parameter of this name. */
function hasRest(node: Node, name: string): boolean {
  const rest = 'params' in node ? node.params.at(-1) : undefined
  return rest?.type === 'RestElement' && rest.argument.type === 'Identifier' && rest.argument.name === name
}

function contains(outer: Node, inner: Node): boolean {
  const [[start, end], [at]] = [spanOf(outer), spanOf(inner)]
  return start <= at && at < end
}

/** The lists whose items become arguments, if the node is a call. */
function listsOf(node: Node, textOf: (node: Node) => string): readonly Node[] {
  if (node.type !== 'CallExpression' && node.type !== 'OptionalCallExpression' && node.type !== 'NewExpression')
    return []
  const { callee, arguments: parts } = node
  const [, reflection, method] = listTaker.exec(textOf(callee).slice(-30)) ?? []
  if (reflection === 'apply') return parts.slice(2, 3)
  const hasReceiver = parts[0] !== undefined && /^(this|null|undefined)$/.test(textOf(parts[0]))
  if (reflection === 'construct' || (method !== undefined && (variadic.test(method) || hasReceiver)))
    return parts.slice(1, 2)
  return parts.flatMap((part) => (part.type === 'SpreadElement' ? part.argument : []))
}
