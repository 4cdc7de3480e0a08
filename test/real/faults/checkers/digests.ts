// The nodes compare their stores and their applications themselves, and report no difference that does not exist.

import { type Event, eventsOf, type History } from '../history.ts'
import { type Checker, replacing, violation } from './checker.ts'
import { deviationsOf } from './symptoms.ts'

/** A true report blames an instance for an index between its first wrong result and its repair. */
export function falseReportsOf(history: History): readonly Event<'differs'>[] {
  const deviations = deviationsOf(history)
  return eventsOf(history, 'differs').filter(({ what }) => {
    const index = Number(/"index":(\d+)/.exec(what)?.[1])
    const blamed = /application of (n\d+)/.exec(what)?.[1]
    return !deviations.some(
      ({ first, repair }) => first.node === blamed && first.index <= index && index <= (repair?.index ?? Infinity),
    )
  })
}

export const digests: Checker = {
  name: 'digests',
  claim: 'The nodes compare their stores and applications, and raise no false alarm',
  count: (history) => eventsOf(history, 'compared', 'agreed').length,
  *check(history) {
    for (const event of falseReportsOf(history)) yield violation(`${event.node} reports: ${event.what}`, event)
  },
  // A run without a comparison has nothing to damage, so it does not pass.
  damage: {
    what: 'one comparison finds a difference',
    apply: (history) =>
      replacing(history, eventsOf(history, 'compared', 'differs').at(-1), ({ node, atMs }) => [
        { type: 'differs' as const, node, atMs, what: 'The stores differ' },
      ]),
  },
}
