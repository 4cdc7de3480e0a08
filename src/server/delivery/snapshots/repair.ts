// The application's side of a repair (node/application/repairs.ts). Invariant: its state is in a file before the state
// of another instance replaces it.

import { messageOf } from '../../base/errors.ts'
import type { InstanceRules } from '../../node/ports.ts'
import type { RepairProgress } from '../../node/shared/application-views.ts'
import type { ApplicationHooks } from '../hooks.ts'

/** Keeps the states that repairs have replaced. */
export interface ReplacedStates {
  /**
   * Makes the state durable, and resolves with the path of its file. If this repair already has a file, `state` is not
   * called: after a crash, the application may have the new state.
   */
  save(repairIndex: number, state: () => Promise<AsyncIterable<Uint8Array>>): Promise<string>
}

/** Saves the state that the entry at this index is about to replace. Resolves with the path of the file. */
export function saveReplacedState(index: number, hooks: ApplicationHooks, states: ReplacedStates): Promise<string> {
  return states.save(index, async () => {
    const state = await hooks.snapshot()
    if (state === null) throw new Error('the application has no snapshot hooks')
    return state.body
  })
}

const maxRestores = 3

export class Repair {
  /** How far the newest repair has come. */
  progress: RepairProgress | null = null
  #failedRestores = 0

  /** Null when no repair runs, or when it waits for its snapshot. */
  nextStep({ repair }: InstanceRules): { readonly index: number; readonly step: 'save' | 'restore' } | null {
    if (repair === null) return null
    const { index, hasSnapshot } = repair
    if (this.progress?.index !== index) return { index, step: 'save' }
    return this.progress.step === 'waiting' && hasSnapshot ? { index, step: 'restore' } : null
  }

  async save(index: number, hooks: ApplicationHooks, states: ReplacedStates): Promise<void> {
    this.#failedRestores = 0
    try {
      const path = await saveReplacedState(index, hooks, states)
      this.progress = { index, step: 'waiting', detail: path }
    } catch (error) {
      this.progress = { index, step: 'failed', detail: `its state could not be saved: ${messageOf(error)}` }
    }
  }

  /** The application gets no commands during the attempts, so they must end. */
  restoreFailed(reason: string): void {
    if (this.progress === null || ++this.#failedRestores < maxRestores) return
    this.progress = { ...this.progress, step: 'failed', detail: `the state could not be restored: ${reason}` }
  }

  restored(): void {
    if (this.progress !== null) this.progress = { ...this.progress, step: 'done' }
  }
}
