// How long the runs of one worker wait for a missing call before their jobs are held.
//
// A run waits for a second, because a branch may await something else before it makes the call. But one forgotten
// version can hold thousands of jobs, and a second for each would fill all slots. So when a run has waited in vain,
// the next runs that stop at the same place in the handler are held almost immediately.

import { nowMs } from '../../clock.ts'
import { holdMs } from './hold.ts'

const fullMs = 1000
const shortMs = 5
const maxPlaces = 1000

/** Words with digits are left out, because names often contain an id or the number of a round. */
export function placeOf(reached: string, missing: string): string {
  return `${reached}\n${missing}`.replace(/[a-z\d]+/gi, (word) => (/\d/.test(word) ? '' : word))
}

export class Patience {
  /** For each place: the time until which runs hardly wait there, or that the missing call has once come. */
  readonly #places = new Map<string, number | 'passable'>()

  msAt(place: string): number {
    const known = this.#places.get(place)
    return typeof known === 'number' && nowMs() < known ? shortMs : fullMs
  }

  callHasCome(place: string): void {
    this.#set(place, 'passable')
  }

  waitedInVain(place: string, waitedMs: number): void {
    if (waitedMs === fullMs && this.#places.get(place) !== 'passable') this.#set(place, nowMs() + holdMs)
  }

  #set(place: string, known: number | 'passable'): void {
    if (this.#places.size >= maxPlaces) this.#places.clear()
    this.#places.set(place, known)
  }
}
