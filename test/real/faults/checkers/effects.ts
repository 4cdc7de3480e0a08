// An effect is a key that a job or a step sets with its finish. The run reads all effects at its end.

import { type Event, eventsOf, type History } from '../history.ts'
import { type Fact, groupBy, replacing, type Violation, violation } from './checker.ts'

export class Effects {
  readonly #byName: ReadonlyMap<string, readonly Event<'effect'>[]>

  constructor(history: History) {
    this.#byName = groupBy(eventsOf(history, 'effect'), ({ name }) => name)
  }

  get(name: string): Event<'effect'> | undefined {
    return this.#byName.get(name)?.[0]
  }

  *expectOnce(name: string, cause: Fact): Generator<Violation> {
    const all = this.#byName.get(name) ?? []
    if (all.length === 0) yield violation(`The effect ${name} never happened`, cause)
    if (all.length > 1 || all[0]?.isRewritten) yield violation(`The effect ${name} happened twice`, cause, ...all)
  }
}

/** The history in which one effect with such a name happens twice. */
export function doubling(history: History, pattern: RegExp): History | null {
  return replacing(
    history,
    eventsOf(history, 'effect').find(({ name }) => pattern.test(name)),
    (effect) => [effect, effect],
  )
}
