// Hands the outcomes of steps and waits to the handler, in an order that is the same in every run.
//
// A handler can see which of two calls ends first:
//
//     const fastest = await Promise.race([step('post', askPost), step('courier', askCourier)])
//     await step('book', () => book(fastest))
//
// Suppose that the courier answers first. The next run finds both steps saved, and `post` would win because it is the
// first in the list. So each outcome gets a number when it ends, and three rules hold:
//
// 1. An outcome is saved with its number before the handler sees it. It also waits for the saves of all lower numbers,
//    because a save that is still on its way may arrive, and would come first in the next run.
// 2. Of the outcomes that the handler has asked for, the lowest number comes first. A number that it has not asked for
//    is skipped. That happens when a deployment removes a step, or when a saved step had other steps in its work.
// 3. Each turn of the event loop delivers one outcome, also in the first run. So the handler has reacted to one outcome
//    before it gets the next, however many promises lie between the call and the `race`.
//
// A step gets its number only when its work has ended. So a step in that work never waits for the step around it.

import { afterTurn } from '../../clock.ts'

interface Place {
  readonly number: number
  /** Null until the outcome is saved or read. */
  deliver: (() => void) | null
}

export class Order {
  #nextNumber: number
  /** By number. Records of release 0.5 all have the number 0, and keep the order of their calls. */
  readonly #line: Place[] = []
  #isScheduled = false

  constructor(highestSaved: number) {
    this.#nextNumber = highestSaved + 1
  }

  get nextNumber(): number {
    return this.#nextNumber
  }

  /** For an outcome that has just happened. `save` gets its number. */
  addNew<Value>(save: (number: number) => Promise<Value>): Promise<Value> {
    const number = this.#nextNumber++
    return this.add(number, save(number))
  }

  /** Settles like the outcome, when its turn has come. */
  add<Value>(number: number, outcome: Promise<Value>): Promise<Value> {
    const place: Place = { number, deliver: null }
    this.#line.splice(this.#line.findLastIndex((other) => other.number <= number) + 1, 0, place)
    return new Promise((resolve) => {
      const ready = () => {
        place.deliver = () => resolve(outcome)
        this.#schedule()
      }
      outcome.then(ready, ready)
    })
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#line[0]?.deliver) return
    this.#isScheduled = true
    afterTurn(() => {
      this.#isScheduled = false
      // The handler may have asked for a lower number meanwhile.
      if (this.#line[0]?.deliver) this.#line.shift()?.deliver?.()
      this.#schedule()
    })
  }
}
