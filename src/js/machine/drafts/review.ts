// Checks the changes of a command before they are committed. Invariant: the state stays a tree that a snapshot can
// hold.
//
// The check runs only when the command has returned, because a swap passes through a second reference. It copies each
// new object, so that a variable outside the state cannot change the state later.

import { flawOfProperties, flaws, maxDepth, type PathStep, StateError } from '../flaws.ts'
import { guard } from '../guards.ts'
import { copyLeaf, describe, isLeafKind, isObject, type Kind, kindOf } from '../values.ts'
import { emptyOf, fill } from './copy.ts'
import type { Checker, Draft } from './draft.ts'

/** A checked copy of a whole state. Throws StateError, whose message begins with `cannot`. */
export function admitState(state: object, cannot: string): object {
  return new Review(cannot, { draftBehind: () => undefined }).admitNew(state)
}

export interface Faces {
  /** Undefined for an object that the command has made. */
  draftBehind(value: object): Draft | undefined
}

export class Review implements Checker {
  readonly #cannot: string
  readonly #faces: Faces
  readonly #path: PathStep[] = []
  readonly #changed: Draft[] = []
  /** The drafts that the command has written somewhere, with those places. */
  #moved: Map<Draft, readonly PathStep[]> | null = null
  #made: Set<object> | null = null

  constructor(cannot: string, faces: Faces) {
    this.#cannot = cannot
    this.#faces = faces
  }

  /** The changed drafts that are part of the new state, each after those inside it. Throws StateError. */
  changesBelow(root: Draft): readonly Draft[] {
    this.#place(root)
    this.#moved?.forEach((path, draft) => {
      if (isAtOrigin(draft)) throw new StateError(this.#cannot, draft.path, flaws.sameAs(path))
    })
    return this.#changed
  }

  admit(value: unknown, step: PathStep): unknown {
    if (!isObject(value) && typeof value !== 'function' && typeof value !== 'symbol') return value
    this.#path.push(step)
    if (!isObject(value)) this.fail(flaws.unfit(value))
    if (this.#path.length > maxDepth) this.fail(flaws.tooDeep)
    const draft = this.#faces.draftBehind(value)
    const stored = draft === undefined ? this.admitNew(value) : this.#admitMoved(draft)
    this.#path.pop()
    return stored
  }

  admitKey(key: unknown): void {
    if (Object(key) === key || typeof key === 'symbol')
      this.fail(`has ${describe(key)} as a key or as a member of a Set. Use an id instead`)
  }

  fail(flaw: string): never {
    throw new StateError(this.#cannot, this.#path, flaw)
  }

  admitNew(value: object): object {
    this.#made ??= new Set()
    if (this.#made.size === this.#made.add(value).size) this.fail(flaws.elsewhere)
    const kind = kindOf(value) ?? this.fail(flaws.unfit(value))
    const flaw = flawOfProperties(value, kind)
    if (flaw !== null) this.fail(flaw)
    if (isLeafKind(kind)) return guard(copyLeaf(value, kind))
    if (Array.isArray(value)) for (let at = 0; at < value.length; at++) if (!(at in value)) this.fail(flaws.hole(at))
    const stored = emptyOf(kind)
    fill(stored, value, kind, (child, key) => {
      this.admitKey(key)
      return this.admit(child, kind === 'Map' ? { key } : (key as PathStep))
    })
    return guard(stored)
  }

  #admitMoved(draft: Draft): object {
    draft.refuseLateUse()
    const depth = this.#path.length
    if (depth > depthOf(draft) && depth + heightOf(draft.base) > maxDepth) this.fail(flaws.tooDeep)
    this.#place(draft)
    this.#moved = (this.#moved ?? new Map()).set(draft, [...this.#path])
    return draft.base
  }

  #place(draft: Draft): void {
    if (draft.isPlaced) this.fail(flaws.sameAs(this.#moved?.get(draft) ?? draft.path))
    draft.isPlaced = true
    if (!draft.isChanged) return
    draft.check(this)
    for (const child of draft.changedChildren) {
      this.#path.push(draft.stepTo(child.origin.key))
      this.#place(child)
      this.#path.pop()
    }
    this.#changed.push(draft)
  }
}

/** Whether its parent still holds the draft, and is part of the new state. */
function isAtOrigin({ origin: { parent, key } }: Draft): boolean {
  return parent?.keeps(key) === true && (parent.isPlaced || isAtOrigin(parent))
}

function depthOf({ origin: { parent } }: Draft): number {
  return parent === null ? 0 : 1 + depthOf(parent)
}

/** The levels of objects inside this one. */
function heightOf(value: object): number {
  const kind = kindOf(value) as Kind
  if (isLeafKind(kind)) return 0
  let height = 0
  for (const child of kind === 'Map' ? (value as Map<unknown, unknown>).values() : Object.values(value))
    if (isObject(child)) height = Math.max(height, 1 + heightOf(child))
  return height
}
