// Random handlers as data, each before and after one edit, and the effects that each of the two must have.

import type { Random } from '../../../random.ts'

export interface Action {
  readonly kind: 'step' | 'sleep' | 'children'
  readonly name: string
  /** The work of the step has its effect, and then fails finally. */
  readonly fails?: boolean
}

/** `try { …parts } catch { step(undo) }` */
export interface Block {
  readonly kind: 'try'
  readonly parts: Part[]
  readonly undo: string
}

export type Part =
  Action | Block | { readonly kind: 'together'; readonly branches: readonly Block[]; readonly isLoose: boolean }

export interface Program {
  readonly before: Block
  readonly after: Block
  readonly edit:
    | { readonly kind: 'add' | 'remove'; readonly name: string }
    | { readonly kind: 'swap'; readonly first: Action; readonly second: Action }
}

const shipping: Part[] = [
  { kind: 'step', name: 'ship' },
  { kind: 'sleep', name: 'delivery' },
]

/** Without a hold, the edit would refund an order that has shipped. */
export const order: Program = {
  before: { kind: 'try', parts: shipping, undo: 'refund' },
  after: { kind: 'try', parts: [{ kind: 'step', name: 'check-stock', fails: true }, ...shipping], undo: 'refund' },
  edit: { kind: 'add', name: 'check-stock' },
}

export function randomProgram(random: Random): Program {
  const lists: Part[][] = []
  // A worker hardly waits at a name at which it has held another job, and it ignores digits.
  const newName = () => Array.from({ length: 8 }, () => random.pick([...'abcdefghijklmnopqrstuvwxyz'])).join('')
  const step = (): Action => ({ kind: 'step', name: newName(), fails: random.chance(0.2) })
  function action(): Action {
    return random.chance(0.55) ? step() : { kind: random.pick(['sleep', 'sleep', 'children']), name: newName() }
  }
  function block(part: () => Part): Block {
    const parts = Array.from({ length: 2 + random.integer(2) }, part)
    lists.push(parts)
    return { kind: 'try', parts, undo: newName() }
  }
  const root = block(() => {
    if (random.chance(0.3))
      return { kind: 'together', branches: [block(action), block(action)], isLoose: random.chance(0.5) }
    return random.chance(0.3) ? block(action) : action()
  })
  const parts = random.pick(lists)
  const at = random.integer(parts.length)
  function withParts(...inserted: Action[]): Block {
    parts.splice(at, 0, ...inserted)
    const copy = structuredClone(root)
    parts.splice(at, inserted.length)
    return copy
  }
  const kind = random.pick(['add', 'remove', 'swap'] as const)
  if (kind === 'swap') {
    const [first, second] = [step(), step()]
    return { before: withParts(first, second), after: withParts(second, first), edit: { kind, first, second } }
  }
  const extra = action()
  const [before, after] = kind === 'add' ? [root, withParts(extra)] : [withParts(extra), root]
  return { before, after, edit: { kind, name: extra.name } }
}

/** Finds the path of a job that may have run both before and after the edit, under one version. */
export async function repaired({ before, after, edit }: Program, saved: (name: string) => Promise<boolean>) {
  if (edit.kind !== 'swap') return (await saved(edit.name)) === (edit.kind === 'add') ? after : before
  // If both steps are saved, their order matters only when one has failed. That one was the last.
  return (await saved(edit.second.name)) && (edit.first.fails || !(await saved(edit.first.name))) ? after : before
}

/**
 * Whether the job may be held at this step, because it could belong to the handling of another branch's failure.
 * That needs a failure among loose branches, which run as tasks of the handler and not with `together`.
 */
export function mayOverlap(root: Block, step: string): boolean {
  const loose = root.parts.flatMap((part) => (part.kind === 'together' && part.isLoose ? [part.branches] : []))
  const first = loose.findIndex((branches) => branches.some(({ parts }) => parts.some(fails)))
  const hasStep = ({ parts, undo }: Block) =>
    undo === step || parts.some((part) => 'name' in part && part.name === step)
  return first >= 0 && loose.slice(first).flat().some(hasStep)
}

const fails = (part: Part) => part.kind === 'step' && part.fails === true

/** Follows the advice of such a hold. */
export function withoutLooseBranches(root: Block): Block {
  return { ...root, parts: root.parts.map((part) => (part.kind === 'together' ? { ...part, isLoose: false } : part)) }
}

/** The names of the effects, each with those that must precede it. */
export function pathOf(root: Block): ReadonlyMap<string, readonly string[]> {
  const path = new Map<string, readonly string[]>()
  function visit(part: Part, earlier: readonly string[]): readonly string[] {
    if (part.kind === 'sleep') return earlier
    if (part.kind === 'together') return part.branches.flatMap((branch) => visit(branch, earlier))
    if (part.kind !== 'try') {
      path.set(part.name, earlier)
      return [...earlier, part.name]
    }
    for (const inner of part.parts) {
      earlier = visit(inner, earlier)
      if (fails(inner)) return visit({ kind: 'step', name: part.undo }, earlier)
    }
    return earlier
  }
  visit(root, [])
  return path
}
