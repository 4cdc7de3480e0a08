// Saves the counts of failed calls for the next process of this node. Calls must fail for ten seconds before the status
// shows it. If a restart reset the counts, the status would say that all is well for the next ten seconds.

import type { NodeOptions } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import type { SavedTallies, Symptoms } from '../shared/symptoms.ts'

type Uses = Pick<NodeOptions, 'clock' | 'caches'>

const cacheName = 'failing-calls'
const saveEveryMs = 1000
/** When the clock has gone back further than this, the age of the saved counts is unknown. */
const maxStepBackMs = 10_000

export class SymptomKeeper implements Duty {
  readonly runsOn = 'every node'
  readonly #options: Uses
  readonly #symptoms: Symptoms
  #isStored = false
  #checkedMs = Number.NEGATIVE_INFINITY
  #isSaving = false

  constructor(options: Uses, symptoms: Symptoms) {
    this.#options = options
    this.#symptoms = symptoms
    const { clock, caches } = options
    const found = caches?.found(cacheName) as { unixMs: number; tallies: SavedTallies } | null
    if (!found) return
    this.#isStored = true
    const ageMs = clock.unixMs() - found.unixMs
    if (ageMs >= -maxStepBackMs) symptoms.restore(found.tallies, Math.max(ageMs, 0))
  }

  /** A node whose calls succeed writes nothing. */
  tick(nowMs: number): void {
    const { clock, caches } = this.#options
    if (!caches || this.#isSaving || nowMs - this.#checkedMs < saveEveryMs) return
    this.#checkedMs = nowMs
    const tallies = this.#symptoms.save(nowMs)
    if (tallies === null && !this.#isStored) return
    this.#isStored = tallies !== null
    this.#isSaving = true
    void caches.save(cacheName, tallies && { unixMs: clock.unixMs(), tallies }).then(() => {
      this.#isSaving = false
    })
  }
}
