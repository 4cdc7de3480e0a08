// A draft lies over one object of the state, its base, for one command. The command sees the draft's face, which
// behaves like the base with the command's changes. The base changes only at the commit, so a failed command has
// nothing to undo.

import { inspect } from 'node:util'
import { type PathStep, pathText } from '../flaws.ts'
import type { Extent, Mutation } from '../hash/state-hash.ts'
import { type DraftOwner, throwLateUse } from '../late-use.ts'
import { isObject, type Kind } from '../values.ts'
import { copy, draftKey } from './copy.ts'

/** The drafts of one command. */
export interface DraftScope {
  readonly isOver: boolean
  readonly owner: DraftOwner | undefined
  hasDraftOf(base: object): boolean
  /** Always returns the same draft for one object, so that `===` and `indexOf` work. */
  draftOf(base: object, parent: Draft, key: unknown): Draft
}

/** Where the base was before the command. */
export interface Origin {
  readonly scope: DraftScope
  /** Null for the whole state. */
  readonly parent: Draft | null
  readonly key: unknown
}

/** Checks what a command has written. Each method throws when a snapshot could not hold it. */
export interface Checker {
  /** Returns what the state will store for this value. */
  admit(value: unknown, step: PathStep): unknown
  admitKey(key: unknown): void
  fail(flaw: string): never
}

/** `console.log` looks past a Proxy, and would show its empty target. */
const printable = {
  [inspect.custom]() {
    return copy(this)
  },
}
export const objectTarget: object = Object.create(printable)
export const arrayTarget: object = Object.setPrototypeOf([], printable)

export abstract class Draft<Base extends object = object> implements Mutation {
  abstract readonly face: object
  readonly base: Base
  readonly kind: Kind
  readonly origin: Origin
  /** Whether the command has written to it, or to something inside it. */
  isChanged = false
  /** Whether the check has found it in the new state. */
  isPlaced = false
  #changedChildren: Draft[] | null = null

  constructor(base: Base, kind: Kind, origin: Origin) {
    this.base = base
    this.kind = kind
    this.origin = origin
  }

  /** Whether the value that the base has at this key is still there. */
  abstract keeps(key: unknown): boolean
  /** Replaces each written value by what the state will store. */
  abstract check(checker: Checker): void
  abstract extent(): Extent
  abstract commit(): void

  /** The step from this container to the value that its base has at this key. */
  stepTo(key: unknown): PathStep {
    return key as PathStep
  }

  /** The path at which the command has found it. */
  get path(): readonly PathStep[] {
    const { parent, key } = this.origin
    return parent === null ? [] : [...parent.path, parent.stepTo(key)]
  }

  /** The changed drafts inside it that are still at their places. */
  get changedChildren(): readonly Draft[] {
    return this.#changedChildren?.filter(({ origin }) => this.keeps(origin.key)) ?? []
  }

  refuseLateUse(): void {
    if (!this.origin.scope.isOver) return
    throwLateUse(this.origin.scope.owner, `use ${pathText(this.path)}`, 'Keep a copy() of it instead')
  }

  markChanged(): void {
    this.refuseLateUse()
    if (this.isChanged) return
    this.isChanged = true
    const { parent } = this.origin
    if (parent === null) return
    if (parent.#changedChildren === null) parent.#changedChildren = [this]
    else parent.#changedChildren.push(this)
    parent.markChanged()
  }

  /** What the command sees of a value in the base. */
  protected faceOf(value: unknown, key: unknown): unknown {
    return isObject(value) ? this.origin.scope.draftOf(value, this, key).face : value
  }

  protected refuse(attempt: string, remedy = 'A snapshot could not keep that'): never {
    throw new TypeError(`Cannot ${attempt} ${pathText(this.path)}. ${remedy}.`)
  }

  // A draft is the handler of its own Proxy. These traps are the same for all kinds.

  getPrototypeOf(): object | null {
    return Object.getPrototypeOf(this.base)
  }

  setPrototypeOf(): boolean {
    return this.refuse('change the prototype of')
  }

  preventExtensions(): boolean {
    return this.refuse('freeze or seal')
  }

  defineProperty(): boolean {
    return this.refuse('define a property of', 'Assign the value instead')
  }
}

/** Turns functions of a draft into methods of its face. */
export function methodsOf<Own extends Draft>(
  functions: Readonly<Record<string | symbol, (draft: Own, ...args: never[]) => unknown>>,
): ReadonlyMap<string | symbol, unknown> {
  return new Map(
    Reflect.ownKeys(functions).map((name) => {
      const run = functions[name]
      function method(this: { [draftKey]: Own }, ...args: never[]): unknown {
        return run?.(this[draftKey], ...args)
      }
      return [name, method]
    }),
  )
}
