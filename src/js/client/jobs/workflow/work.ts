// Runs the work of a step, so that calls from within that work can find their step.

import { AsyncLocalStorage } from 'node:async_hooks'
import type { TransactionChange } from '../../changes.ts'
import type { StepContext } from '../context.ts'
import { FinishChanges } from '../outcomes.ts'
import { Scope } from './errors.ts'
import type { Owner } from './owner.ts'

const current = new AsyncLocalStorage<StepWork>()

export class StepWork extends Scope {
  readonly name: string
  readonly changes = new FinishChanges()
  readonly #owner: Owner
  #isRunning = true

  constructor(owner: Owner, name: string, isLastTry: boolean) {
    super(isLastTry)
    this.#owner = owner
    this.name = name
  }

  /** The work of this attempt from which the call comes. */
  static current(owner: Owner): StepWork | undefined {
    const work = current.getStore()
    return work !== undefined && work.#owner === owner && work.#isRunning ? work : undefined
  }

  async run(act: (context: StepContext) => unknown): Promise<unknown> {
    const { signal } = this.#owner
    const onFinish = (...changes: readonly TransactionChange[]) => {
      if (!this.#isRunning && !signal.aborted)
        throw new TypeError('Cannot add changes to a step that is finished: call onFinish before its work returns')
      this.changes.add(changes)
    }
    try {
      return await current.run(this, act, { signal, onFinish })
    } finally {
      this.#isRunning = false
    }
  }
}
