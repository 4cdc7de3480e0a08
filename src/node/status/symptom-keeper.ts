// Saves the counts of failed calls for the next process of this node. Calls must fail for ten seconds before the status
// shows it. If a restart reset the counts, the status would say that all is well for the next ten seconds.

import type { NodeOptions } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { Symptoms } from '../shared/symptoms.ts'

type Uses = Pick<NodeOptions, 'clock' | 'symptomStore'>

const saveEveryMs = 1000
/** When the clock has gone back further than this, the age of the saved counts is unknown. */
const maxStepBackMs = 10_000

export class SymptomKeeper implements Duty {
  readonly runsOn = 'every node'
  readonly #options: Uses
  readonly #symptoms: Symptoms
  #isStored = false
  #checkedMs = Number.NEGATIVE_INFINITY
  #saving: Promise<void> | null = null

  constructor(options: Uses, symptoms: Symptoms) {
    this.#options = options
    this.#symptoms = symptoms
    const { clock, symptomStore } = options
    if (!symptomStore?.found) return
    this.#isStored = true
    const ageMs = clock.unixMs() - symptomStore.found.unixMs
    if (ageMs >= -maxStepBackMs) symptoms.restore(symptomStore.found.tallies, Math.max(ageMs, 0))
  }

  /** A node whose calls succeed writes nothing. */
  tick(nowMs: number): void {
    const { clock, symptomStore } = this.#options
    if (!symptomStore || this.#saving !== null || nowMs - this.#checkedMs < saveEveryMs) return
    this.#checkedMs = nowMs
    const tallies = this.#symptoms.save(nowMs)
    if (tallies === null && !this.#isStored) return
    this.#isStored = tallies !== null
    this.#saving = symptomStore.save(tallies && { unixMs: clock.unixMs(), tallies }).then(() => {
      this.#saving = null
    })
  }

  /** Resolves when no save is in progress. */
  async settled(): Promise<void> {
    await this.#saving
  }
}
