// Tells from which branch of `together` a call comes. An error can leave a branch only through its `together`, so the
// calls of other branches cannot follow from it.

import { AsyncLocalStorage } from 'node:async_hooks'

const current = new AsyncLocalStorage<Branch>()

/** A function that `together` runs. The handler and the work of each step also count as a branch, without a parent. */
export class Branch {
  /** Whether this code has got a step's error that is not saved, so that a later run may take another path. */
  hasUnsavedError = false
  readonly #parent: Branch | undefined

  constructor(parent?: Branch) {
    this.#parent = parent
  }

  /** The innermost branch within this one from which the current call comes. */
  get calling(): Branch {
    const branch = current.getStore()
    return branch?.isWithin(this) ? branch : this
  }

  isWithin(other: Branch): boolean {
    return this === other || (this.#parent?.isWithin(other) ?? false)
  }

  run(act: () => unknown): unknown {
    return current.run(this, act)
  }
}
