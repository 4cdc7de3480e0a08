// How long the runs of one worker wait for a missing call before their jobs are held.
//
// A run waits for a second, because a branch may await something else before it makes the call. But one forgotten
// version can hold thousands of jobs, and a second for each would fill all slots. So when a run has waited in vain,
// the next runs that stop at the same place in the handler are held almost immediately. Names that differ between
// jobs make each place a new one, so after a few vain waits, that applies to unknown places too.

import { nowMs } from '../../clock.ts'
import { holdMs } from './hold.ts'

const fullMs = 1000
const shortMs = 5
const maxVainWaits = 3
const maxPlaces = 1000

/** Words with digits are left out, because names often contain an id or the number of a round. */
export function placeOf(reached: string, missing: string): string {
  return `${reached}\n${missing}`.replace(/[a-z\d]+/gi, (word) => (/\d/.test(word) ? '' : word))
}

export class Patience {
  /** For each place: when a run has waited there in vain, or that the missing call has come since. */
  readonly #places = new Map<string, number | 'passable'>()
  /** When the newest long waits have ended in vain, the newest first. */
  #vainMs: readonly number[] = []

  msAt(place: string): number {
    const known = this.#places.get(place)
    if (known === 'passable') return fullMs
    const sinceMs = Math.max(known ?? -holdMs, this.#vainMs[maxVainWaits - 1] ?? -holdMs)
    return nowMs() - sinceMs < holdMs ? shortMs : fullMs
  }

  callHasCome(place: string): void {
    this.#set(place, 'passable')
  }

  waitedInVain(place: string, waitedMs: number): void {
    if (waitedMs <= shortMs) return
    this.#vainMs = [nowMs(), ...this.#vainMs].slice(0, maxVainWaits)
    this.#set(place, nowMs())
  }

  #set(place: string, known: number | 'passable'): void {
    if (this.#places.size >= maxPlaces) this.#places.clear()
    this.#places.set(place, known)
  }
}
