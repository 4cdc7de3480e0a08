// A repair ends the wrong results of an instance, and a retry of many jobs finishes each of them once. The checkers of
// the commands and of the recovery judge deployments and skips.

import { eventsOf } from '../history.ts'
import { type Checker, replacing, violation } from './checker.ts'
import { doubling, Effects } from './effects.ts'
import { deviationsOf } from './symptoms.ts'

export const operators: Checker = {
  name: 'operators',
  claim: 'A repair ends wrong results, and a retry finishes each failed job once',
  appliesTo: (history) => eventsOf(history, 'repaired', 'retried').length > 0,
  count: (history) => eventsOf(history, 'repaired', 'retried').length,
  *check(history) {
    for (const { first, repair } of deviationsOf(history))
      if (repair === undefined) yield violation(`No repair has ended the wrong results of ${first.node}`, first)
    if (eventsOf(history, 'settled').length === 0) return
    const effects = new Effects(history)
    for (const retry of eventsOf(history, 'retried'))
      for (let i = 0; i < retry.count; i++) yield* effects.expectOnce(`${retry.batch}-${i}`, retry)
  },
  damage: {
    what: 'a retried job is finished twice, or the last result is wrong',
    apply: (history) =>
      doubling(history, /^import-/) ??
      replacing(history, eventsOf(history, 'applied').at(-1), (last) => [{ ...last, isWrong: true }]),
  },
}
